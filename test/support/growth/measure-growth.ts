import { queryObjects, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe } from 'vitest';
import type { BrokerRow, TestBroker } from '../brokers.js';
import { brokers } from '../brokers.js';
import { cleanUpAfterTest } from '../cleanup.js';
import { upTo } from '../contract.js';
import { call } from '../dashboard.js';
import type { UsedPostgres } from '../postgres/use-postgres.js';
import { rounds } from '../scope.js';
import { quietFor, withDeadline } from '../wait.js';
import type { Row } from './rows.js';
import { GrowthService } from './service.js';

/** How much 10 N runs may add to the state after N runs, whatever N is. */
const caps = {
  /** Live objects and functions per row, which includes every listener, pending promise and unreferenced timer. */
  objects: 100,
  /** Includes compiled code, which is why it is so high. */
  heapKb: 2_000,
  bufferKb: 300,
  /** Timers and sockets that keep the process alive. */
  handles: 8,
  /** NATS subscriptions, by the server's count. */
  subscriptions: 8,
};

type Usage = Record<keyof typeof caps, number>;

const measures = Object.keys(caps) as (keyof Usage)[];

/** A one-time cost, such as the first periodic check, may fall into any period. A leak shows in all of them. */
const maxPeriods = 4;

/** An embedded broker would keep the events in the measured process. */
export function describeRealBrokers(title: string, suite: (broker: BrokerRow) => void): void {
  for (const broker of brokers.filter(({ name }) => !name.startsWith('embedded'))) {
    const declare = (): void => suite(broker);
    if (broker.missing === undefined || process.env['CI'] === 'true') describe(`${title} on ${broker.title}`, declare);
    else describe.skip(`${title} on ${broker.title} (skipped: ${broker.missing})`, declare);
  }
}

/**
 * Runs the rows side by side in a new service, N and then 10 N times, and prints the growth.
 * @returns a line for each measure that keeps growing by more than its cap
 */
export async function measureGrowth(kind: BrokerRow, postgres: UsedPostgres, rows: readonly Row[]): Promise<string[]> {
  const broker = await kind.start({ persistent: false });
  cleanUpAfterTest(() => broker.close());
  const service = new GrowthService(broker);
  // Its periodic sampling would only add noise to the other rows.
  const hasDashboard = rows.some(({ isRoute }) => isRoute);
  await service.start(postgres, new Map(rows.map((row) => [toSubject(row), row])), hasDashboard);
  let lastId = 0;
  for (const row of rows) await row.prepare?.(service, toSubject(row), (lastId += 1));
  const repeat = async (row: Row, count: number): Promise<void> => {
    let left = count;
    const work = async (): Promise<void> => {
      while ((left -= 1) >= 0)
        await withDeadline(row.run(service, toSubject(row), (lastId += 1)), { what: row.name, timeoutMs: 90_000 });
    };
    await Promise.all(upTo(row.parallel ?? 1).map(work));
  };
  const runAll = async (factor: number): Promise<Usage> => {
    await Promise.all(rows.map((row) => repeat(row, row.n * rounds * factor)));
    return readUsage(broker);
  };
  const limits = { ...caps, objects: caps.objects * rows.length };
  for (const { n, keeps = 0, keepsTimer = false } of rows) {
    limits.objects += Math.ceil(n * rounds * 10 * keeps);
    if (keepsTimer) limits.handles += n * rounds * 10;
  }
  const title = rows.map(({ name, n }) => `${name} × ${n * rounds * 10}`).join(', ');
  let growing = measures;
  let before = await runAll(1);
  for (let period = 0; period < maxPeriods && growing.length > 0; period += 1) {
    const after = await runAll(10);
    const growth = measures.map((name) => `${after[name] - before[name]} ${name}`);
    process.stdout.write(`growth | ${kind.name} | ${title} | ${growth.join(' | ')}\n`);
    growing = growing.filter((name) => !(after[name] - before[name] <= limits[name]));
    before = after;
  }
  return growing.map((name) => `${name} grew by more than ${limits[name]} in each period`);
}

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

async function readUsage({ monitoringUrl }: TestBroker): Promise<Usage> {
  // The last acks are still on their way.
  await quietFor(500);
  const { body } = (await call({ url: new URL(monitoringUrl).origin }, 'varz')) as {
    body: Pick<Usage, 'subscriptions'>;
  };
  // Node keeps the timings of up to 250 calls of fetch().
  performance.clearResourceTimings();
  const objects = queryObjects(Object, { format: 'count' });
  // That has collected the garbage, but its buffers count until the next collection.
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  const [heapKb, bufferKb] = [Math.round(heapUsed / 1e3), Math.round(arrayBuffers / 1e3)];
  return {
    objects,
    heapKb,
    bufferKb,
    handles: process.getActiveResourcesInfo().length,
    subscriptions: body.subscriptions,
  };
}

function toSubject({ name }: Row): string {
  return name.replaceAll(/\W+/g, '-');
}
