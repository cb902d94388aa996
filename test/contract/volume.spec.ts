// @module-tag slow
// @module-tag gate-on-stan
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

contract('large volumes', (t) => {
  it('A7 stores 100 000 concurrently emitted events exactly once and in order', async () => {
    const subject = fresh('burst');
    const ids = upTo(100_000);
    const client = await t.client({ publishTimeoutMs: 60_000 });
    const receipts = await Promise.all(ids.map((id) => client.emitAsync(subject, id)));
    expect(receipts.filter(({ attempts }) => attempts !== 1)).toEqual([]);
    expect(new Set(receipts.map(({ guid }) => guid)).size).toBe(ids.length);
    expect(await t.broker.facts.storedCount(subject)).toBe(ids.length);
    const stored = await (await t.rawClient()).readAll(subject, ids.length);
    expect(stored.map((message) => Number(message.getRawData().toString()))).toEqual(ids);
  }, 300_000);

  it('delivers each of 5 000 events exactly once across 50 members of a queue group', async () => {
    const subject = fresh('orders');
    const queueGroup = fresh('workers');
    const perMember = upTo(50).map(() => [] as number[]);
    await Promise.all(
      perMember.map((mine) =>
        t.app({
          controllers: [listenerFor(subject, { queueGroup, startAt: 'first' }, (id: number) => void mine.push(id))],
        }),
      ),
    );
    await emitAll(await t.client(), subject, upTo(5_000));

    await eventually(() => expect(perMember.flat()).toHaveLength(5_000), { what: '5 000 events', timeoutMs: 30_000 });
    expect([...perMember.flat()].sort((a, b) => a - b)).toEqual(upTo(5_000));
  });
});
