import type { StanEventStore } from 'nestjs-stan';
import { expect } from 'vitest';

const dayMs = 86_400_000;

/** Checks that services with different retentions can share one inbox. `open` returns a new store on the same tables. */
export async function checkSharedInbox(open: (retentionMs?: number) => Promise<StanEventStore>): Promise<void> {
  const [clicks, orders, billing] = [await open(dayMs), await open(30 * dayMs), await open()];
  const retired = await open(dayMs);
  const ages = [0, 2, 40];
  const record = (store: StanEventStore, consumer: string, days: number) =>
    store.transaction((tx) => store.recordInbox(tx, consumer, `${days} days old`, Date.now() - days * dayMs));
  const prune = async (store: StanEventStore, consumers?: string[]) => {
    while ((await store.prune(Date.now() - store.retentionMs, consumers)) > 0);
  };
  /** The ids that the consumer still has. Rolls back, and uses a store that prunes nothing. */
  const findKept = async (consumer: string, ids = ages.map((days) => `${days} days old`)) => {
    const kept: number[] = [];
    const reading = retired.transaction(async (tx) => {
      for (const id of ids) if (!(await retired.recordInbox(tx, consumer, id, 0))) kept.push(parseInt(id, 10));
      throw new Error('rolled back');
    });
    await expect(reading).rejects.toThrow('rolled back');
    return kept;
  };

  expect(billing.retentionMs).toBe(Infinity);
  const services = { clicks, orders, billing, retired, idle: retired, 'billing#runs': billing };
  for (const [consumer, store] of Object.entries(services))
    for (const days of ages) await record(store, consumer, days);
  await prune(clicks);
  await prune(orders, ['idle']);
  expect(await billing.pruneRuns!(Date.now() - 30 * dayMs, ['billing#runs'])).toBe(1);
  const kept = {};
  for (const consumer of Object.keys(services)) kept[consumer] = await findKept(consumer);
  expect(kept).toEqual({
    clicks: [0],
    orders: [0, 2],
    billing: ages,
    retired: ages,
    idle: [0, 2],
    'billing#runs': [0, 2],
  });

  // 1.x reads this record, and then keeps the ids of other services for that long.
  const centuryMs = 36_500 * dayMs;
  expect(await findKept('_retention', [`${centuryMs}/0`])).toEqual([centuryMs]);

  await record(clicks, 'clicks', 2);
  await prune(clicks);
  expect(await findKept('clicks')).toEqual([0]);
}
