// @module-tag gate-on-jetstream
import { durableQueue } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';

class Conflict extends Error {}

/** Like Postgres: the gate repeats the transaction. */
class ReportsConflicts extends MemoryEventStore {
  override isConflict(error: unknown): boolean {
    return error instanceof Conflict;
  }
}

/** Like MongoDB: the store calls the work again. */
class RepeatsWork extends MemoryEventStore {
  override transaction(work) {
    return super.transaction(work).catch(() => super.transaction(work));
  }
}

const inbox = { id: 'header' } as const;
const version = { stream: 'order', key: ({ id }) => id, version: (order) => order.version, waitMs: 0 };
const retry = { attempts: 2, delayMs: 0 };

contract('a handler that changes its payload and runs again', (t) => {
  it.each([
    ['a conflict with inbox', ReportsConflicts, { inbox }],
    ['a conflict with version, also if the event was parked', ReportsConflicts, { version }],
    ["a store's own repetition with inbox", RepeatsWork, { inbox }],
    ["a store's own repetition with version, also if the event was parked", RepeatsWork, { version }],
    ['a failure with lane', MemoryEventStore, { lane: ({ id }) => id, singleActive: false, retry }],
    ['a failure with inbox', MemoryEventStore, { inbox, retry }],
  ])('gets the published payload after %s', async (_, Store, options) => {
    const subject = fresh('orders');
    const seen: string[] = [];
    const hasRun = new Set<number>();
    const handle = (order: { version: number; lines: string[] }) => {
      const lines = order.lines.splice(0);
      if (hasRun.has(order.version)) return void seen.push(lines.join());
      hasRun.add(order.version);
      throw new Conflict();
    };
    let decodeCount = 0;
    const deserialize = async (bytes: Uint8Array) => ((decodeCount += 1), JSON.parse(Buffer.from(bytes).toString()));
    await t.app({
      controllers: [listenerFor(subject, options, handle)],
      server: { store: new Store(), subscription: durableQueue(subject), deserializer: { deserialize } },
    });
    const client = await t.client();
    for (const number of [1, 0])
      await client.emitAsync(subject, { id: 'a', version: number, lines: ['pen', 'ink'] }, { id: `a-${number}` });
    await t.eventually(() => seen.length === 2);
    expect(seen).toEqual(['pen,ink', 'pen,ink']);
    // Once for each run, and once to park the early event.
    expect(decodeCount).toBeLessThanOrEqual('version' in options ? 5 : 4);
  });
});
