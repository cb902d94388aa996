import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, emitAll } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { eventually } from '../support/wait.js';

const backoffMs = [1_000, 1_000];
const attempts = backoffMs.length + 1;
const eventCount = 120;
/** Three keys with a concurrency of two. */
const maxRunning = 6;
const timeouts = { timeoutMs: 120_000, intervalMs: 50 };

contract(
  'two instances with backoffMs, perKey and a rate limit',
  (t) => {
    const title =
      'run each failing event as often as its list says through a deploy, and more only if a kill interrupts it';
    it(title, async ({ annotate }) => {
      const service = fresh('hooks');
      const load = () => loadInstance({ url: t.broker.url, service, backoffMs });
      // All are loaded first, so that the faults fall into the backlog however slowly a process starts.
      const all = await Promise.all([load(), load(), load(), load(), load()]);
      const listRuns = () => all.flatMap(({ runs }) => runs);
      const start = (index: number) => all[index]?.child.stdin.write('start');
      const events = Array.from({ length: eventCount }, (_, id) => ({ id, customer: `customer-${id % 3}` }));
      await emitAll(await t.client(), `${service}.due`, events);

      start(0);
      start(1);
      const interrupted: number[] = [];
      for (const [index, signal] of (['SIGTERM', 'SIGTERM', 'SIGKILL', 'SIGKILL'] as const).entries()) {
        const { child, runs } = all[index]!;
        await eventually(() => listRuns().length >= 40 * (index + 1), timeouts);
        child.kill(signal);
        await once(child, 'close');
        if (signal === 'SIGKILL') interrupted.push(...runs.slice(-maxRunning * 3));
        start(index + 2);
      }

      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      const slowly = { ...timeouts, intervalMs: 500 };
      const deadLetters = await eventually(async () => {
        const { items } = await admin.deadLetters.list({ service, limit: eventCount * 2 });
        return new Set(items.map(({ eventSequence }) => eventSequence)).size === eventCount && items;
      }, slowly);
      await eventually(async () => expect((await admin.retries.list({ service })).items).toEqual([]), slowly);

      const counts = events.map(({ id }) => ({ id, runs: listRuns().filter((run) => run === id).length }));
      const extra = counts.filter(({ runs }) => runs > attempts);
      await annotate(JSON.stringify({ eventCount, attempts, exact: eventCount - extra.length, extra }));
      expect(counts.filter(({ runs }) => runs < attempts)).toEqual([]);
      expect(extra.filter(({ id, runs }) => runs > attempts + interrupted.filter((one) => one === id).length)).toEqual(
        [],
      );
      expect(new Set(deadLetters.map(({ deliveries }) => deliveries))).toEqual(new Set([attempts]));
    });
  },
  { clock: 'real', needs: ['nack'], withoutEmbedded: true },
);

async function loadInstance(settings: object) {
  const program = await bundleProgram(join(import.meta.dirname, '..', 'support', 'processes', 'webhook-member.mjs'));
  const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  const runs: number[] = [];
  await new Promise<void>((resolve, reject) => {
    child.once('close', (code) => reject(new Error(`the instance has ended with ${String(code)}`)));
    createInterface({ input: child.stdout }).on('line', (line) =>
      line === '"ready"' ? resolve() : runs.push(Number(line)),
    );
  });
  return { child, runs };
}
