import type { StanEventStore } from 'nestjs-stan';
import { expect } from 'vitest';

const dayMs = 86_400_000;

/** Checks that services with different retentions can share one inbox. `open` returns a new store on the same tables. */
export async function checkSharedInbox(open: (retentionMs: number) => Promise<StanEventStore>): Promise<void> {
  const [clicks, orders, billing] = [await open(dayMs), await open(30 * dayMs), await open(90 * dayMs)];
  const retired = await open(dayMs);
  const record = (store: StanEventStore, consumer: string, days: number) =>
    store.transaction((tx) => store.recordInbox(tx, consumer, `${days} days old`, Date.now() - days * dayMs));
  const prune = async (...stores: StanEventStore[]) => {
    for (const store of stores) while ((await store.prune(Date.now() - store.retentionMs)) > 0);
  };
  /** The ages of the ids that the consumer still has. Rolls back, and uses a store that prunes nothing. */
  const findKept = async (consumer: string, ages: number[]) => {
    const kept: number[] = [];
    const reading = retired.transaction(async (tx) => {
      for (const days of ages) if (!(await retired.recordInbox(tx, consumer, `${days} days old`, 0))) kept.push(days);
      throw new Error('rolled back');
    });
    await expect(reading).rejects.toThrow('rolled back');
    return kept;
  };

  for (const days of [2, 40]) await record(orders, 'orders', days);
  for (const days of [0, 2]) await record(clicks, 'clicks', days);
  await prune(clicks);
  expect(await findKept('clicks', [0, 2])).toEqual([0]);
  expect(await findKept('orders', [2, 40])).toEqual([2]);

  await prune(billing);
  const ages = [2, 40, 100];
  const services = { clicks, orders, billing, retired };
  for (const [consumer, store] of Object.entries(services))
    for (const days of ages) await record(store, consumer, days);
  await prune(clicks, orders);
  const kept = [];
  for (const consumer of Object.keys(services)) kept.push(await findKept(consumer, ages));
  expect(kept).toEqual([[], [2], [2, 40], [2, 40]]);
}
