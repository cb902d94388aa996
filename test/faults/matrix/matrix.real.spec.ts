// @module-tag starts-first
// Each role meets each fault of each dependency, on real servers. By default a fixed selection runs, with short timeouts.
// `MATRIX=<regular expression>` selects cells by title, with default options unless `MATRIX_TIMEOUTS=short` is set.
import pLimit from 'p-limit';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { brokers, describeBrokers } from '../../support/brokers.js';
import { describeWithMongo } from '../../support/mongodb/use-mongodb.js';
import { startPostgres } from '../../support/postgres/use-postgres.js';
import { startRealServer } from '../../support/real-server.js';
import { CellRun, dependencies, expectedCause, faults, isBroker, roles } from './cell.js';
import type { Cell, Outcome, Servers, Timeouts } from './cell.js';
import { startMongo } from './dependencies.js';

const gateSelection = [
  'consumer, stan, accepts and closes',
  'consumer, jetstream, silent',
  'publisher, jetstream, down at the start',
  'inbox, postgres, read-only',
  'inbox, mongodb, silent',
  'relay, postgres, silent',
  'batch, postgres, pool exhausted',
];

/** Three ack waits are 90 s. */
const defaults: Timeouts = { options: {}, detectionMs: 130_000, holdMs: 100_000, recoveryMs: 120_000 };
const short: Timeouts = {
  options: {
    subscription: { ackWaitMs: 3_000 },
    pingIntervalMs: 2_000,
    maxPingsOut: 2,
    reconnect: { firstConnectTimeoutMs: 5_000 },
  },
  detectionMs: 40_000,
  holdMs: 12_000,
  recoveryMs: 120_000,
};

const { MATRIX: wanted, MATRIX_TIMEOUTS: wantedTimeouts } = process.env;
const timeouts = wanted === undefined || wantedTimeouts === 'short' ? short : defaults;
const toTitle = ({ role, dependency, fault }: Cell) => `${role}, ${dependency}, ${fault}`;

function applies(cell: Cell): boolean {
  const { role, dependency, fault } = cell;
  if (!isBroker(cell)) return role !== 'consumer' && role !== 'publisher';
  // Brokers have no pool. A stream that rejects events stalls only the relay: a publisher's caller gets the error.
  if (fault === 'read-only') return dependency === 'jetstream' && role === 'relay';
  return fault !== 'pool exhausted';
}

const cells = faults
  .flatMap((fault) => roles.flatMap((role) => dependencies.map((dependency) => ({ role, dependency, fault }))))
  .filter(applies)
  .filter((cell) =>
    wanted === undefined ? gateSelection.includes(toTitle(cell)) : new RegExp(wanted).test(toTitle(cell)),
  );

/** At most half of them fill a pool of ten on Postgres, which allows 100 connections. */
const cellsAtOnce = 12;

function declareMatrix(): void {
  const outcomes = new Map<Cell, Promise<Outcome>>();
  const cleanups: (() => unknown)[] = [];

  beforeAll(async () => {
    const [stan, jetstream, postgres, mongo] = await Promise.all([
      startRealServer(),
      startRealServer({ kind: 'jetstream' }),
      startPostgres(),
      startMongo(),
    ]);
    cleanups.push(() => Promise.all([stan.close(), jetstream.close(), postgres.stop(), mongo.close()]));
    const servers: Servers = { stan, jetstream, postgresUrl: postgres.url, mongo };
    // The cells mostly wait, so they run side by side, and each test only checks the outcome of one.
    const limit = pLimit(cellsAtOnce);
    for (const cell of cells) {
      const outcome = limit(() => new CellRun(cell, servers, timeouts).run());
      outcome.catch(() => undefined);
      outcomes.set(cell, outcome);
    }
  }, 120_000);

  afterAll(async () => {
    const results = await Promise.allSettled(outcomes.values());
    for (const cleanUp of cleanups) await cleanUp();
    process.stdout.write(`\n${formatTable(results)}\n`);
  }, 600_000);

  it.for(cells.map((cell) => [toTitle(cell), cell] as const))('%s', { timeout: 900_000 }, async ([, cell]) => {
    const outcome = await outcomes.get(cell)!;
    const { alarm, lastHealth, rates } = outcome;
    const details = `${JSON.stringify({ ...outcome, log: undefined })}\n${outcome.log.slice(-6).join('\n')}`;

    expect(outcome.lost.length, `nothing acked or committed is lost: ${details}`).toBe(0);
    expect(outcome.repeatedEffects, `each event takes effect once: ${details}`).toBe(0);
    expect(outcome.wasUpAtTheEnd, `health is up exactly when work gets done: ${details}`).toBe(outcome.wasWorking);
    if (cell.fault === 'slow') expect(alarm, `a slow dependency is no stall: ${details}`).toBeUndefined();
    else if (!outcome.wasWorking) expect(lastHealth, `health names the cause: ${details}`).toMatch(expectedCause(cell));
    expect(outcome.recoveryMs, `the service recovers by itself: ${details}`).toBeDefined();
    expect(rates.connections, `connections are bounded: ${details}`).toBeLessThan(30);
    expect(rates.logLines, `log lines are bounded: ${details}`).toBeLessThan(30);
    expect(rates.cpuMs, `the service does not spin: ${details}`).toBeLessThan(300);
  });
}

function formatTable(results: readonly PromiseSettledResult<Outcome>[]): string {
  const seconds = (ms: number | undefined, otherwise: string) =>
    ms === undefined ? otherwise : (ms / 1_000).toFixed(1);
  const rows = results.map((result, index) => {
    const title = toTitle(cells[index]!);
    if (result.status === 'rejected') return [title, 'failed'];
    const { alarm, recoveryMs, rates } = result.value;
    const bounds = [rates.connections, rates.logLines, rates.cpuMs].map((rate) => rate.toFixed(1));
    return [title, seconds(alarm?.afterMs, 'stays up'), seconds(recoveryMs, 'never'), ...bounds];
  });
  const heading = ['cell', 'health changes (s)', 'recovers (s)', 'connections/s', 'log lines/s', 'CPU ms/s'];
  return [heading, heading.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n');
}

describeBrokers(
  'fault matrix',
  () => describeWithMongo('role, dependency, fault', declareMatrix),
  brokers.filter(({ name }) => name === 'real'),
);
