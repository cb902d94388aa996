// @module-tag slow
import { describe, expect, it } from 'vitest';
import { DeadLetterIndex, DeadLetterIndexes } from '../../../../lib/admin/dead-letters/dead-letter-index.js';
import { groupEntries } from '../../../../lib/admin/dead-letters/groups.js';
import { selectEntries } from '../../../../lib/admin/dead-letters/select-entries.js';
import { encodeDoneMarker } from '../../../../lib/core/dead-letters/dead-letter.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';

/** An index of a channel in memory, whose driver counts the messages that it delivers. */
function createQueue(maxEntries = Infinity) {
  let messages: { sequence: number; timestampNs: number; data: Buffer }[] = [];
  let nowNs = 0;
  const stats = { delivered: 0 };
  const listeners = new Set<(event: object) => void>();
  const driver = {
    on: (listener) => {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    subscribe: async ({ startAt }, onMessage) => {
      const from = startAt === 'lastReceived' ? messages.at(-1)!.sequence : (startAt.sequence ?? 0);
      const sent = messages.filter(({ sequence }) => sequence >= from);
      stats.delivered += sent.length;
      for (const message of sent) onMessage(message);
      return { close: () => Promise.resolve() };
    },
  };
  const index = new DeadLetterIndex('dead', maxEntries);
  return {
    index,
    driver,
    stats,
    emit: (type: string) => listeners.forEach((listener) => listener({ type })),
    add: (...added: Buffer[]) => {
      for (const data of added)
        messages.push({ sequence: (messages.at(-1)?.sequence ?? 0) + 1, timestampNs: (nowNs += 1e6), data });
    },
    remove: (isRemoved: (sequence: number) => boolean) =>
      (messages = messages.filter(({ sequence }) => !isRemoved(sequence))),
    refresh: async (lastStoredAt?: string) => {
      await index.refresh(driver, {
        lastStoredAt,
        events: messages.length,
        bytes: messages.reduce((sum, { data }) => sum + data.length, 0),
        firstSequence: messages[0]?.sequence ?? 0,
        lastSequence: messages.at(-1)?.sequence ?? 0,
      });
      return index.entries.map(({ sequence, done }) => (done === undefined ? sequence : `${sequence} ${done.action}`));
    },
  };
}

const failed = (message = 'no seat', stack = '') => createDeadLetterBytes({ error: { name: 'Error', message, stack } });
const repeat = (count: number) => Array.from({ length: count }, () => failed());
const marker = (sequence: number, action: 'dropped' | 'replayed' = 'dropped') =>
  encodeDoneMarker({ version: 1, kind: 'done', sequence, action, at: 'noon', by: 'a@b' });

describe('DeadLetterIndex', () => {
  it('applies the latest marker of each entry, and ignores markers of unknown entries', async () => {
    const { add, refresh, index } = createQueue();
    add(failed(), Buffer.from('foreign'), marker(2), marker(2, 'replayed'), marker(99));
    expect(await refresh()).toEqual([1, '2 replayed']);
    expect(index.openCount).toBe(1);
  });

  it('indexes only the first dead letter and the wanted ones at the first use of a queue, and all at the next', async () => {
    const { add, driver } = createQueue();
    add(Buffer.from('foreign'), ...repeat(4), marker(3), marker(4));
    const indexes = new DeadLetterIndexes(Infinity);
    const read = async () => {
      const index = indexes.getPartial('dead', (sequence) => sequence === 4);
      await index.refresh(driver, undefined);
      return index.entries.map(({ sequence, done }) => (done === undefined ? sequence : `${sequence} done`));
    };
    expect(await read()).toEqual([1, 2, '4 done']);
    expect(await read()).toEqual([1, 2, '3 done', '4 done', 5]);
  });

  it('reads only new messages, and nothing if the channel is unchanged', async () => {
    const { add, refresh, stats } = createQueue();
    add(...repeat(100));
    await refresh();
    stats.delivered = 0;
    await refresh();
    expect(stats.delivered).toBe(0);
    add(failed());
    expect(await refresh()).toHaveLength(101);
    expect(stats.delivered).toBeLessThanOrEqual(3);
  });

  it('reads new markers after invalidate(), even if the counters are out of date', async () => {
    const { add, index, driver } = createQueue();
    const counters = { events: 1, bytes: 1, firstSequence: 1, lastSequence: 1 };
    add(failed());
    await index.refresh(driver, counters);
    add(marker(1));
    index.invalidate();
    await index.refresh(driver, counters);
    expect(index.openCount).toBe(0);
  });

  it('drops expired entries', async () => {
    const { add, remove, refresh } = createQueue();
    add(...repeat(3));
    await refresh();
    remove((sequence) => sequence < 3);
    expect(await refresh()).toEqual([3]);
  });

  it.each([1, 2, 4])('is rebuilt when the channel is recreated with %d messages', async (count) => {
    const { add, remove, refresh } = createQueue();
    add(failed(), marker(1));
    await refresh();
    remove(() => true);
    add(...repeat(count));
    expect(await refresh()).toEqual([1, 2, 3, 4].slice(0, count));
  });

  describe('is rebuilt when the channel is recreated with the same counters', () => {
    async function recreate(lastStoredAt?: string) {
      const queue = createQueue();
      queue.add(failed(), failed(), marker(1));
      await queue.refresh(lastStoredAt);
      queue.remove(() => true);
      queue.add(failed(), failed(), marker(2));
      return queue;
    }

    it.each(['transportLost', 'sessionLost'])('after %s', async (type) => {
      const { emit, refresh } = await recreate();
      emit(type);
      expect(await refresh()).toEqual([1, '2 dropped']);
    });

    it('if the time of its last event differs', async () => {
      const { refresh } = await recreate('12:00');
      expect(await refresh('13:00')).toEqual([1, '2 dropped']);
    });

    it('after an entry could not be loaded', async () => {
      const { index, driver, refresh } = await recreate();
      await index.load(driver, index.entries).next();
      expect(await refresh()).toEqual([1, '2 dropped']);
    });
  });

  it('leaves out new entries while it is full, and reads them once there is room', async () => {
    const { add, refresh, index } = createQueue(2);
    add(...repeat(4));
    expect([await refresh(), index.isFull]).toEqual([[1, 2], true]);
    add(marker(1), marker(2), marker(3));
    expect([await refresh(), index.isFull]).toEqual([['3 dropped', 4], false]);
  });

  it('loads entries in order, and forgets one that the server has deleted', async () => {
    const { add, remove, refresh, index, driver } = createQueue();
    add(failed('a'), failed('b'), failed('c'));
    await refresh();
    remove((sequence) => sequence === 2);
    const loaded: unknown[] = [];
    for await (const { deadLetter } of index.load(driver, index.entries)) loaded.push(deadLetter?.error.message);
    expect(loaded).toEqual(['a', 'c']);
    expect(index.openCount).toBe(2);
  });
});

describe('groups', () => {
  async function getSizes(messages: Buffer[]) {
    const { add, refresh, index } = createQueue();
    add(...messages);
    await refresh();
    return [...groupEntries(index.entries)].map(([id, { length }]) => (id === 'other' ? `other ${length}` : length));
  }

  it('ignore words with a digit or an @, and the message of an error that has a cause', async () => {
    const cause = 'Error\n    Caused by: error: value too long';
    const messages = [failed('no seat 7 for a@b'), failed('no seat 12 for c@d'), failed('sold out')];
    expect(await getSizes([...messages, ...['ann', 'bob', 'eve'].map((name) => failed(name, cause))])).toEqual([
      3, 2, 1,
    ]);
  });

  const causes = Array.from({ length: 203 }, (_, index) =>
    failed(`${'x'.repeat(index % 100)} ${'y'.repeat(index / 100)}`),
  );

  it('that later dead letters push into "other" are left out of an action on it', async () => {
    const { add, refresh, index } = createQueue();
    add(...causes, ...repeat(2));
    await refresh();
    const selected = selectEntries(index.entries, { group: 'other', upTo: causes.length });
    expect(selected.map(({ sequence }) => sequence)).toEqual([201, 202, 203]);
  });

  it('beyond the first 200 are merged', async () => {
    const sizes = await getSizes(causes);
    expect(sizes).toHaveLength(201);
    expect(sizes.at(-1)).toBe('other 3');
  });
});
