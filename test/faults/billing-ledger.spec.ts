// @module-tag gate-on-jetstream
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { rounds } from '../support/scope.js';
import { eventually, quietFor } from '../support/wait.js';

/** `TEST_ROUNDS=5` repeats the four faults five times, with freezes that outlast every time limit. */
const isLong = rounds > 1;
const freezeMs = isLong ? 12_000 : 1_500;
const perSecond = 10;
const timeouts = { timeoutMs: 120_000, intervalMs: 200 };

interface Run {
  readonly id: string;
  readonly kind: string;
  readonly atMs: number;
}

describe('a schedule, a backoff and a rate limit together', () => {
  const postgres = usePostgres();
  const query = async (text: string) => (await postgres.pool.query(text)).rows;

  async function runWithFaults(t: Contract) {
    const [schema, service] = [postgres.schema(), fresh('billing')];
    await query(`CREATE SCHEMA ${schema}; CREATE TABLE ${schema}.jobs (due_at text);
      CREATE TABLE ${schema}.charges (id text, outcome text);
      CREATE TABLE ${schema}.quota (key text PRIMARY KEY, points integer NOT NULL DEFAULT 0, expire bigint)`);
    const { url, clusterId } = t.broker;
    const runs: Run[] = [];
    const start = () =>
      startInstance({ url, clusterId, broker: t.name, service, databaseUrl: postgres.url, schema, perSecond }, runs);
    const instances = await Promise.all([start(), start()]);
    // A backlog, so that the limit is reached.
    const client = await t.client();
    const backlog = Array.from({ length: 5 * perSecond }, (_, index) => `backlog/${index}`);
    await Promise.all(backlog.map((id) => client.emitAsync(`${service}.charge`, { kind: 'good' }, { id })));
    await client.close();

    const listJobs = async () => (await query(`TABLE ${schema}.jobs`)).map((row) => String(row.due_at));
    const untilNextJob = async () => {
      const now = new Date(Date.now() + (isLong ? 4_000 : 0)).toISOString();
      await eventually(async () => (await listJobs()).some((dueAt) => dueAt > now), { ...timeouts, what: 'a job' });
    };
    /** From each fault of the broker until the next job has run. */
    const outages: [number, number][] = [];
    const duringOutage = async (inject: () => Promise<void>) => {
      const fromMs = Date.now();
      await inject();
      const now = new Date().toISOString();
      await eventually(async () => (await listJobs()).some((dueAt) => dueAt > now), { ...timeouts, what: 'a job' });
      outages.push([fromMs - 1_000, Date.now()]);
    };
    for (let round = 0; round < rounds; round += 1) {
      const [victim, other] = [round % 2, 1 - (round % 2)];
      await untilNextJob();
      instances[victim]!.kill('SIGKILL');
      await once(instances[victim]!, 'close');
      instances[victim] = await start();
      await untilNextJob();
      instances[other]!.kill('SIGSTOP');
      await quietFor(freezeMs);
      instances[other]!.kill('SIGCONT');
      await untilNextJob();
      await duringOutage(() => t.broker.restart());
      await duringOutage(async () => {
        await t.broker.freeze();
        await quietFor(freezeMs);
        t.broker.thaw();
      });
    }

    const end = new Date().toISOString();
    const messages = await (
      await t.rawClient()
    ).readAll(`${service}.job`, await t.broker.facts.storedCount(`${service}.job`));
    const stored = messages
      .map((message) => String(JSON.parse(String(message.getData())).dueAt))
      .filter((dueAt) => dueAt <= end);
    const expected = [
      ...backlog,
      ...new Set(stored.flatMap((dueAt) => ['good', 'flaky', 'bad'].map((kind) => `${dueAt}/${kind}`))),
    ];
    const charges = await eventually(
      async () => {
        const rows: { id: string; outcome: string }[] = await query(`TABLE ${schema}.charges`);
        const ids = new Set(rows.map(({ id }) => id));
        expect(expected.filter((id) => !ids.has(id))).toEqual([]);
        return rows;
      },
      { ...timeouts, what: 'an outcome for every charge' },
    );
    const wanted = new Set(expected);
    return {
      stored,
      outages,
      charges,
      jobs: await listJobs(),
      runs,
      settledRuns: runs.filter(({ id }) => wanted.has(id)),
    };
  }

  contract(
    'two instances',
    (t) => {
      const title = 'store each due time once and settle each charge once, despite kills and freezes';
      it(title, { timeout: 300_000 * rounds }, async ({ annotate }) => {
        const { stored, outages, charges, jobs, runs, settledRuns } = await runWithFaults(t);
        const missed = findMissed(stored);
        const errors = {
          storedTwice: countRepeats(stored),
          jobsAppliedTwice: countRepeats(jobs),
          chargesAppliedTwice: countRepeats(charges.map(({ id }) => id)),
          compensatedWrongly: charges.filter(({ id, outcome }) => (outcome === 'compensated') !== id.endsWith('/bad'))
            .length,
        };
        const ledger = {
          dueTimes: stored.length,
          // Only the latest missed time is made up. A busy machine can skip a second too, so this is not asserted.
          missedInBrokerOutage: missed.filter((ms) => outages.some(([fromMs, toMs]) => fromMs <= ms && ms <= toMs))
            .length,
          missedInAll: missed.length,
          eventsByRuns: countEventsByRuns(settledRuns),
          highestRate: countBusiestWindow(runs, 1_000),
          ...errors,
        };
        await annotate(JSON.stringify(ledger));
        if (isLong) process.stderr.write(`${t.name}: ${JSON.stringify(ledger)}\n`);
        expect(errors).toEqual({ storedTwice: 0, jobsAppliedTwice: 0, chargesAppliedTwice: 0, compensatedWrongly: 0 });
        // Runs start a little after their point was taken, so a short window may hold more than its share.
        expect(countBusiestWindow(runs, 3_000)).toBeLessThanOrEqual(4 * perSecond);
      });
    },
    { clock: 'real', withoutEmbedded: true },
  );
});

function countRepeats(values: readonly string[]): number {
  return values.length - new Set(values).size;
}

function findMissed(stored: readonly string[]): number[] {
  const times = new Set(stored.map((dueAt) => Date.parse(dueAt)));
  const firstMs = Math.min(...times);
  const all = Array.from({ length: (Math.max(...times) - firstMs) / 1_000 }, (_, index) => firstMs + index * 1_000);
  return all.filter((ms) => !times.has(ms));
}

function countBusiestWindow(runs: readonly Run[], windowMs: number): number {
  return Math.max(
    ...runs.map((first) => runs.filter(({ atMs }) => atMs >= first.atMs && atMs < first.atMs + windowMs).length),
  );
}

/** For example `{ 'bad, 3 runs': 20 }`. */
function countEventsByRuns(runs: readonly Run[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const [id, kind] of new Map(runs.map((run) => [run.id, run.kind]))) {
    const key = `${kind}, ${runs.filter((run) => run.id === id).length} runs`;
    counts[key] = (counts[key] ?? 0) + 1;
  }
  return counts;
}

async function startInstance(settings: object, runs: Run[]) {
  const program = await bundleProgram(join(import.meta.dirname, '..', 'support', 'processes', 'billing-member.mjs'));
  const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  await new Promise<void>((resolve, reject) => {
    child.once('close', (code) => reject(new Error(`the instance has ended with ${String(code)}`)));
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (line === '"ready"') resolve();
      else runs.push(JSON.parse(line));
    });
  });
  return child;
}
