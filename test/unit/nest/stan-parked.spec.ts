import { StanParked } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';

async function parkTicket17() {
  const store = new MemoryEventStore();
  const event = {
    consumer: 'orders',
    stream: 'ticket',
    key: '17',
    version: 1,
    handler: 'updated',
    subject: 'ticket',
    sequence: 1,
    timestampNs: 0,
    headerText: '',
    payload: Buffer.from('{}'),
    parkedAtMs: 0,
    attempts: 0,
    notBeforeMs: 0,
  };
  await store.transaction((tx) => store.park(tx, { ...event, lastError: undefined }, 0));
  return new StanParked(store, 'orders');
}

describe('StanParked', () => {
  it.each([[{ $ne: '' }], [['17']], [null], [1.5], [2 ** 53], ['a\0'], ['\ud800']])(
    'rejects the key or stream %j',
    async (value) => {
      const parked = await parkTicket17();
      const bad = value as string;
      const calls = [
        () => parked.list({ key: bad }),
        () => parked.list({ stream: bad }),
        () => parked.retry('ticket', bad),
        () => parked.retry(bad, '17'),
        () => parked.skip('ticket', bad, 1),
        () => parked.skip(bad, '17', 1),
      ];
      for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
      expect(await parked.list()).toHaveLength(1);
    },
  );

  it('reads an integer key as its digits', async () => {
    const parked = await parkTicket17();
    expect(await parked.list({ key: 17 as never })).toHaveLength(1);
    await parked.skip('ticket', 17 as never, 1);
    expect(await parked.list()).toEqual([]);
  });

  it('takes a limit from a query string, and rejects one that is not a count', async () => {
    const parked = await parkTicket17();
    expect(await parked.list({ limit: '5' as never })).toHaveLength(1);
    expect(await parked.list({ limit: 0 })).toEqual([]);
    for (const limit of [-1, 1.5, 'all', { $gt: 0 }])
      await expect(parked.list({ limit: limit as never })).rejects.toMatchObject({ option: 'limit' });
  });
});
