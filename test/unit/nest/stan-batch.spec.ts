import { AsyncLocalStorage } from 'node:async_hooks';
import { InvalidOptionError, StanBatch } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { defer } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { upTo } from '../../support/contract.js';
import { eventually, nextTurn } from '../../support/wait.js';

const context = {} as StanContext;

function addAll(batch: StanBatch<number>, items: readonly number[]) {
  return Promise.allSettled(items.map((item) => batch.add(item, context)));
}

describe('StanBatch', () => {
  it('writes a lone item on the next tick', async () => {
    const writes: number[][] = [];
    const added = new StanBatch<number>((items) => void writes.push(items)).add(1, context);
    expect(writes).toEqual([]);
    await nextTurn();
    expect(writes).toEqual([[1]]);
    await added;
  });

  it('writes at most `size` items, oldest first, in at most `concurrency` writes', async () => {
    const writes: { items: number[]; finish: () => void }[] = [];
    const write = (items: number[]) => new Promise<void>((finish) => writes.push({ items, finish }));
    const batch = new StanBatch(write, { size: 3, concurrency: 2 });
    const resolved: number[] = [];
    const added = upTo(8).map((item) => batch.add(item, context).then(() => resolved.push(item)));
    for (let turn = 0; turn < 5; turn += 1) await nextTurn();
    expect(writes.map(({ items }) => items)).toEqual([
      [0, 1, 2],
      [3, 4, 5],
    ]);
    expect(resolved).toEqual([]);

    writes[1]!.finish();
    await eventually(() => writes.length === 3);
    expect(writes[2]!.items).toEqual([6, 7]);
    expect(resolved).toEqual([3, 4, 5]);
    for (const { finish } of writes) finish();
    await Promise.all(added);
  });

  it.each([[[0]], [[99]], [[17, 18, 64]], [upTo(100)]])('rejects only the items that fail alone: %#', async (bad) => {
    const written: number[] = [];
    const errors = new Map<number, Error>();
    const batch = new StanBatch<number>((items) => {
      const error = new Error(`${items.length} items`);
      if (items.length === 1) errors.set(items[0]!, error);
      if (items.some((item) => bad.includes(item))) throw error;
      written.push(...items);
    });
    const outcomes = await addAll(batch, upTo(100));
    expect(written.sort((a, b) => a - b)).toEqual(upTo(100).filter((item) => !bad.includes(item)));
    for (const [item, outcome] of outcomes.entries()) {
      expect(outcome.status).toBe(bad.includes(item) ? 'rejected' : 'fulfilled');
      if (outcome.status === 'rejected') expect(outcome.reason).toBe(errors.get(item));
    }
  });

  it('gives a repeated write plain items as they were added, and their handlers what the last write has set', async () => {
    const createSale = (amount: number) => ({
      amount,
      lines: [{ amount }],
      at: new Date(0),
      tags: new Set(['a']),
      id: 0,
    });
    const stored: unknown[] = [];
    let writes = 0;
    const batch = new StanBatch<ReturnType<typeof createSale>>((sales) => {
      writes += 1;
      for (const sale of sales) {
        for (const part of [sale, ...sale.lines]) part.amount *= 100;
        sale.at.setTime(sale.at.getTime() + 1);
        sale.tags.add(`write ${writes}`);
        sale.id = writes;
      }
      if (sales.some(({ amount }) => amount === 0)) throw new Error('no amount');
      stored.push(...sales);
    });
    const sales = [5, 0].map(createSale);
    await Promise.allSettled(sales.map((sale) => batch.add(sale, context)));
    const tags = new Set(['a', 'write 2']);
    expect(stored).toEqual([{ amount: 500, lines: [{ amount: 500 }], at: new Date(1), tags, id: 2 }]);
    expect(sales[0].id).toBe(2);
  });

  it('gives a repeated write the same object if it is unchanged, and does not reset one that the app has changed', async () => {
    const [unchanged, cached] = [{ count: 1 }, { count: 1 }];
    const writes: object[][] = [];
    const batch = new StanBatch<object>((items) => {
      if (writes.push(items) > 1) return;
      cached.count += 1;
      throw new Error('the first write fails');
    });
    await Promise.all([unchanged, cached].map((item) => batch.add(item, context)));
    expect(writes[1][0]).toBe(unchanged);
    expect(cached).toEqual({ count: 2 });
  });

  it('writes the halves of a failed write before newer items, within `concurrency`', async () => {
    const writes: number[][] = [];
    const running = { now: 0, max: 0 };
    const write = async (items: number[]) => {
      writes.push(items);
      running.max = Math.max(running.max, (running.now += 1));
      await nextTurn();
      running.now -= 1;
      if (items.length > 1 && items.includes(0)) throw new Error('deadlock');
    };
    await addAll(new StanBatch(write, { size: 4, concurrency: 1 }), upTo(5));
    expect(writes).toEqual([upTo(4), [0, 1], [0], [1], [2, 3], [4]]);
    expect(running.max).toBe(1);
  });

  it('is not affected by a write that empties its array and rejects with undefined', async () => {
    const batch = new StanBatch<number>((items) =>
      // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- what is under test
      items.splice(0).includes(1) ? Promise.reject(undefined) : Promise.resolve(),
    );
    expect((await addAll(batch, upTo(3))).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  });

  it('subscribes to an observable that the write returns', async () => {
    const written: number[] = [];
    await addAll(new StanBatch<number>((items) => defer(async () => written.push(...items))), [1, 2]);
    expect(written).toEqual([1, 2]);
  });

  it('writes outside the async context of its callers, who keep theirs', async () => {
    const tenant = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const write = () => {
      seen.push(tenant.getStore());
      tenant.enterWith('set by a write');
    };
    const batch = tenant.run('creator', () => new StanBatch<string>(write, { size: 1, concurrency: 1 }));
    const after = ['a', 'b', 'c'].map((name) =>
      tenant.run(name, async () => {
        await batch.add(name, context);
        return tenant.getStore();
      }),
    );
    expect(await Promise.all(after)).toEqual(['a', 'b', 'c']);
    expect(seen).toEqual([undefined, undefined, undefined]);
    tenant.disable();
  });

  it.each([
    [{ size: 0 }, 'size'],
    [{ size: 1_001 }, 'size'],
    [{ concurrency: 0 }, 'concurrency'],
    [{ sizes: 10 }, 'sizes'],
    [{ inbox: true }, 'inbox'],
    [{ inbox: {} }, 'inbox.id'],
    [{ inbox: { id: 'header', consumers: 'a' } }, 'inbox.consumers'],
  ])('rejects the options %j', (options, option) => {
    expect(() => new StanBatch(() => undefined, options as never)).toThrow(
      expect.objectContaining({ code: 'STAN_INVALID_OPTION', option }),
    );
  });

  it('rejects a write that is not a function, and an inbox without the context', async () => {
    expect(() => new StanBatch({ size: 10 } as never)).toThrow(InvalidOptionError);
    const batch = new StanBatch(() => undefined, { inbox: { id: 'header' } });
    await expect(batch.add(1, undefined as never)).rejects.toThrow("expected the handler's @Ctx() argument");
  });
});
