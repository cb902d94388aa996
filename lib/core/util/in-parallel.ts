import pLimit from 'p-limit';

/**
 * Maps items with limited concurrency, keeping their order. After a failure it starts no more work, waits for the
 * running calls, and rejects with the first error.
 */
export async function inParallel<Item, Result>(
  items: readonly Item[],
  concurrency: number,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const failures: unknown[] = [];
  await pLimit(concurrency).map(items, async (item, index) => {
    try {
      if (failures.length === 0) results[index] = await work(item);
    } catch (error) {
      failures.push(error);
    }
  });
  if (failures.length > 0) throw failures[0];
  return results;
}

/** Hundreds of concurrent subscribe requests would exceed the server's request timeout. */
export const subscribeConcurrency = 16;
