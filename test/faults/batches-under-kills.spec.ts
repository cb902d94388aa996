// @module-tag gate-on-stan
// @module-tag starts-first
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract, emitAll, upTo } from '../support/contract.js';
import type { Effects } from '../support/effects.js';
import { effectsInMongo, effectsInPostgres } from '../support/effects.js';
import { fresh } from '../support/fresh.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { rounds } from '../support/scope.js';
import { eventually } from '../support/wait.js';

const eventsPerFault = 300;
const timeouts = { timeoutMs: 240_000, intervalMs: 100 };
const timeout = 300_000 * rounds;

const killBeforeAck = { step: 'commit', signal: 'SIGKILL' };
const faults = [{ step: 'insert', signal: 'SIGKILL' }, killBeforeAck, { step: 'insert', signal: 'SIGTERM' }];
const onServers = { clock: 'real', withoutEmbedded: true } as const;

describe('Postgres', () => {
  const postgres = usePostgres();
  contract(
    'a batched service that is killed',
    (t) => {
      writesOnce(t, () => effectsInPostgres(postgres));

      it('repeats effects without an inbox, which shows that the ledger detects them', async () => {
        const ledger = await run(t, await effectsInPostgres(postgres), [killBeforeAck], false);
        expect(ledger.lost).toBe(0);
        expect(ledger.repeated).toBeGreaterThan(0);
      });
    },
    onServers,
  );
});

describeWithMongo('MongoDB', () => {
  const mongo = useMongo();
  contract('a batched service that is killed', (t) => writesOnce(t, () => effectsInMongo(mongo)), onServers);
});

function writesOnce(t: Contract, open: () => Promise<Effects>): void {
  it('neither loses nor repeats an effect', { timeout }, async ({ annotate }) => {
    const ledger = await run(
      t,
      await open(),
      upTo(rounds).flatMap(() => faults),
      true,
    );
    await annotate(JSON.stringify(ledger));
    expect(ledger).toMatchObject({ lost: 0, repeated: 0 });
  });
}

/** Ends a member in the middle of a batch once per fault. With an inbox, every tenth event is published twice. */
async function run(t: Contract, effects: Effects, plan: readonly { signal: string }[], hasInbox: boolean) {
  const [subject, group] = [fresh('views'), fresh('stats')];
  const { url, clusterId } = t.broker;
  const settings = { url, clusterId, broker: t.name, subject, group, database: effects.database, hasInbox };
  const client = await t.client();
  if (rounds > 1) await startMember({ ...settings, clientId: `${group}-steady` });
  let events = 0;

  for (const fault of plan) {
    const member = await startMember({ ...settings, clientId: group });
    await member.arm(fault);
    // Another member may get all of the events.
    do {
      const ids = upTo(eventsPerFault).map((index) => ({ id: `e${events + index}` }));
      events += eventsPerFault;
      await emitAll(client, subject, [...ids, ...ids.filter((_, index) => hasInbox && index % 10 === 0)]);
    } while (!(await eventually(member.hasExited, { timeoutMs: 10_000 }).catch(() => false)));
    expect(member.signal()).toBe(fault.signal);
  }

  await startMember({ ...settings, clientId: group });
  const isDrained = async () =>
    (await effects.histories()).length === events && (await t.broker.facts.pendingCount(subject)) === 0;
  await eventually(isDrained, { ...timeouts, what: 'every event to be written and acked' });
  const histories = await effects.histories();
  const rows = histories.flat().length;
  return { faults: plan.length, events, rows, lost: events - histories.length, repeated: rows - histories.length };
}

async function startMember(settings: object) {
  const program = await bundleProgram(join(import.meta.dirname, '..', 'support', 'processes', 'batch-member.mjs'));
  const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ['pipe', 'pipe', 'inherit'] });
  let isClosed = false;
  const closed = once(child, 'close').then(() => (isClosed = true));
  cleanUpAfterTest(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  let output = '';
  child.stdout.on('data', (text: Buffer) => (output += String(text)));
  child.stdin.on('error', () => undefined);
  const hasExited = () => isClosed;
  const untilPrinted = async (word: string) => {
    await eventually(() => output.includes(word) || hasExited(), { ...timeouts, intervalMs: 20, what: `"${word}"` });
    expect(output).toContain(word);
  };
  await untilPrinted('ready');
  return {
    hasExited,
    signal: () => child.signalCode,
    arm: (fault: object) => {
      child.stdin.write(`${JSON.stringify(fault)}\n`);
      return untilPrinted('armed');
    },
  };
}
