import { describe, expect, it, vi } from 'vitest';
import { readMarker } from '../../../../lib/admin/dead-letters/dead-letter-entry.js';
import { DeadLetterIndexes } from '../../../../lib/admin/dead-letters/dead-letter-index.js';
import { DeadLetterQueue } from '../../../../lib/admin/dead-letters/dead-letter-queue.js';
import { currentUser } from '../../../../lib/admin/shared/context.js';
import { ServiceDirectory } from '../../../../lib/admin/shared/service-directory.js';
import { encodeDoneMarker, encodePayload } from '../../../../lib/core/dead-letters/dead-letter.js';
import { DuplicateClientIdError } from '../../../../lib/core/errors/connection.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';
import { createMemorySession } from '../../../support/memory-session.js';

const all = { all: true };
/** A batch has one subject, so replaying these to their subjects takes three batches. */
const threeSubjects = [{ subject: 'a' }, { subject: 'b' }, { subject: 'c' }];
const toSubjects = { all: true, target: 'subject' };
const large = { payload: encodePayload(Buffer.alloc(20_000, 'x')) };

/** The queue `dead`, which was still missing when it was resolved. */
function createQueue(deadLetters: object[] = threeSubjects, options = {}) {
  const { hasOwnClientId = false, isJetStream = false, timeMs = Infinity, indexedEntries = 500, groups } = options;
  const memory = createMemorySession();
  const { session, store, read } = memory;
  session.isJetStream = isJetStream;
  deadLetters.forEach((fields, index) => store('dead', createDeadLetterBytes({ sequence: index + 1, ...fields })));
  const directory = { read: async () => new ServiceDirectory() };
  const context = { session, directory, hasOwnClientId, lockMutexes: new Map(), limits: { timeMs, indexedEntries } };
  const deadline = { isOver: false, waitFor: (work: Promise<void>) => work.then(() => !deadline.isOver) };
  const indexes = new DeadLetterIndexes(indexedEntries);
  const queue = new DeadLetterQueue(context, indexes, { subject: 'dead', groups, channel: 'missing' }, deadline);
  const marker = { version: 1, kind: 'done', action: 'dropped', at: '2026-01-01T00:00:00.000Z', by: 'bob' } as const;
  return {
    ...memory,
    deadline,
    indexes,
    lock: vi.spyOn(session, 'withClientId'),
    replay: (request: object) => queue.replay(request, Infinity),
    drop: (request: object, maxEntries = Infinity) => queue.drop(request, maxEntries),
    dropElsewhere: (sequence: number) => store('dead', encodeDoneMarker({ ...marker, sequence })),
    readMarkers: () => read('dead').flatMap(({ data }) => readMarker(data) ?? []),
    /** A STAN follower may report outdated counters. */
    freezeCounters: async () =>
      vi.spyOn(memory.source, 'channel').mockResolvedValue(await memory.source.channel('dead')),
  };
}

describe('the lock of a replay or drop', () => {
  const held = new DuplicateClientIdError('lock');
  const waiting = { hasOwnClientId: true };

  it('is awaited on STAN by a caller with its own client id', async () => {
    const { drop, lock } = createQueue(threeSubjects, waiting);
    lock.mockRejectedValueOnce(held).mockRejectedValueOnce(held);
    expect(await drop(all)).toMatchObject({ done: 3, warnings: [] });
  });

  it.each([{}, { ...waiting, isJetStream: true }])('is not awaited with %j', async (options) => {
    const { drop, lock } = createQueue(threeSubjects, options);
    lock.mockRejectedValueOnce(held);
    await expect(drop(all)).rejects.toMatchObject({ code: 'STAN_LOCKED' });
  });

  it.each(['deadline', 'signal'])('is no longer awaited after the %s', async (reason) => {
    const { drop, lock, deadline } = createQueue(threeSubjects, waiting);
    lock.mockRejectedValueOnce(held);
    deadline.isOver = reason === 'deadline';
    const result = await drop({ ...all, signal: reason === 'signal' ? AbortSignal.abort() : undefined });
    expect(result).toEqual({ done: 0, remaining: 1, steps: [], warnings: [expect.stringContaining('is changing')] });
  });

  it('is not blamed for other errors', async () => {
    const { replay } = createQueue(threeSubjects, waiting);
    const signal = AbortSignal.abort();
    await expect(replay({ sequences: [9], signal })).rejects.toMatchObject({ code: 'STAN_NOT_FOUND' });
    const error = Object.assign(new Error('from the editor'), { code: 'STAN_LOCKED' });
    await expect(replay({ sequences: [1], signal, edit: () => Promise.reject(error) })).rejects.toBe(error);
  });

  it.each([
    ['is blamed for a timeout if the wait took most of the time', { ...waiting, timeMs: 0 }, {}, 'for the lock'],
    ['is not blamed for a timeout after a short wait', waiting, {}, 'being indexed'],
    ['is not blamed for a timeout if the caller does not wait', { timeMs: 0 }, {}, 'being indexed'],
    ['is not blamed for the timeout of a dry run', { ...waiting, timeMs: 0 }, { dryRun: true }, 'being indexed'],
  ])('%s', async (_title, options, request, warning) => {
    const { drop, deadline } = createQueue(threeSubjects, options);
    deadline.isOver = true;
    const warnings = [expect.stringContaining(warning)];
    expect(await drop({ ...all, ...request })).toEqual({ done: 0, remaining: 1, steps: [], warnings });
  });
});

describe('the selection of a replay or drop', () => {
  it.each([
    [3, all, {}],
    [3, { group: 'other', upTo: 1 }, {}],
    [3, { sequences: [1] }, { groups: ['orders'] }],
    [0, { sequences: [1] }, {}],
  ])('keeps %d entries indexed for %j in a queue with %j', async (count, request, options) => {
    const { drop, indexes } = createQueue(threeSubjects, options);
    await drop(request);
    expect(indexes.get('dead').entries).toHaveLength(count);
  });

  it("omits a finished entry even if the channel's counters are outdated", async () => {
    const { drop, dropElsewhere, freezeCounters } = createQueue();
    await freezeCounters();
    await drop({ ...all, dryRun: true });
    dropElsewhere(2);
    expect((await drop(all)).steps).toMatchObject([{ sequence: 1 }, { sequence: 3 }]);
  });

  it('warns if the index is full', async () => {
    const { drop } = createQueue(threeSubjects, { indexedEntries: 2 });
    const warnings = ['only the oldest 2 open dead letters were considered'];
    expect(await drop(all)).toMatchObject({ done: 2, warnings });
  });
});

describe('a replay or drop', () => {
  it('marks, reports and logs only the entries within its limit', async () => {
    const { drop, logged, readMarkers } = createQueue();
    const progress: string[] = [];
    const onProgress = (done: number, total: number) => progress.push(`${done}/${total}`);
    expect(await drop({ ...all, onProgress }, 2)).toMatchObject({ done: 2, remaining: 1 });
    expect(readMarkers()).toMatchObject([1, 2].map((sequence) => ({ sequence, by: currentUser() })));
    expect(progress).toEqual(['0/3', '1/3', '2/3']);
    expect(logged).toEqual(['group "orders": dropped 2 dead letters']);
  });

  it.each([
    ['drop', 'would drop'],
    ['replay', 'would receive'],
  ])('takes no lock, stores nothing and reports no progress in a dry run of %s', async (action, verb) => {
    const queue = createQueue();
    const onProgress = vi.fn();
    expect(await queue[action]({ ...all, dryRun: true, onProgress })).toMatchObject({ done: 3, remaining: 0 });
    expect([queue.lock.mock.calls, queue.readMarkers(), onProgress.mock.calls]).toEqual([[], [], []]);
    expect(queue.logged).toEqual([`group "orders": ${verb} 3 dead letters`]);
  });

  it('logs no group if the events go to their subject', async () => {
    const { replay, logged } = createQueue([{ subject: 'a' }]);
    const step = { queue: 'dead', sequence: 1, action: 'replayed', to: 'a', bytes: 2 };
    expect((await replay(toSubjects)).steps).toEqual([step]);
    expect(logged).toEqual([]);
  });

  it('sends nothing if its signal is already aborted', async () => {
    const { replay } = createQueue();
    expect(await replay({ ...all, signal: AbortSignal.abort() })).toMatchObject({ done: 0, remaining: 3 });
  });

  it.each(['deadline', 'signal'])('starts no batch after the %s', async (reason) => {
    const { replay, deadline } = createQueue();
    const controller = new AbortController();
    const stop = () => (reason === 'signal' ? controller.abort() : (deadline.isOver = true));
    const onProgress = (done: number) => done === 1 && stop();
    const result = await replay({ ...toSubjects, signal: controller.signal, onProgress });
    expect(result).toMatchObject({ done: 1, remaining: 2 });
  });

  it('lets no event overtake one that is too large', async () => {
    const { replay } = createQueue([{}, large, {}]);
    await expect(replay(toSubjects)).rejects.toThrow('stopped at dead letter 2, after 1 of 3');
  });

  it('logs the finished entries if a publish fails', async () => {
    const { drop, session, logged } = createQueue();
    const publish = vi.spyOn(await session.connect(), 'publish');
    publish.mockResolvedValueOnce().mockRejectedValue(new Error('full'));
    await expect(drop(all)).rejects.toMatchObject({ code: 'STAN_UNAVAILABLE', cause: { message: 'full' } });
    expect(logged).toEqual(['group "orders": dropped 1 dead letter']);
  });

  it('does not count an entry as remaining if it expires before it is loaded', async () => {
    const { replay, read } = createQueue();
    const onProgress = (done: number) => done === 0 && read('dead').shift();
    expect(await replay({ ...all, onProgress })).toMatchObject({ done: 2, remaining: 0 });
  });
});

describe('a replay that reconnects', () => {
  /** After the first entry, the connection is lost and another command drops the second. */
  async function replayWithRival(queue: ReturnType<typeof createQueue>, request = {}) {
    const interrupt = vi.fn().mockImplementationOnce(() => {
      queue.reconnect();
      queue.dropElsewhere(2);
    });
    return queue.replay({ ...toSubjects, ...request, onProgress: (done: number) => done === 1 && interrupt() });
  }

  it('skips the entries that another command has finished on STAN', async () => {
    const queue = createQueue();
    expect(await replayWithRival(queue)).toMatchObject({
      steps: [{ sequence: 1 }, { sequence: 3 }],
      remaining: 0,
      warnings: ['another command took over the lock and finished 1 of the dead letters'],
    });
    expect(queue.read('b')).toEqual([]);
  });

  it("reads the new markers even if the channel's version is unchanged", async () => {
    const queue = createQueue();
    vi.spyOn(queue.source, 'channel').mockResolvedValue({ events: 3, lastStoredAt: 'unchanged' });
    expect(await replayWithRival(queue)).toMatchObject({ done: 2 });
  });

  it('still repeats an entry that was finished before it began', async () => {
    const queue = createQueue();
    queue.dropElsewhere(3);
    expect((await replayWithRival(queue, { ifDone: 'repeat' })).steps).toMatchObject([
      { sequence: 1 },
      { sequence: 3 },
    ]);
  });

  it('reports no negative remainder if a full index has evicted the finished entries', async () => {
    const { replay, reconnect, store } = createQueue(threeSubjects, { indexedEntries: 3 });
    const onProgress = (done: number) => {
      if (done !== 1) return;
      store('dead', createDeadLetterBytes({}));
      reconnect();
    };
    expect(await replay({ ...toSubjects, onProgress })).toMatchObject({ done: 3, remaining: 0 });
  });

  it('does not read the queue again on JetStream, whose lock outlives a connection', async () => {
    const queue = createQueue(threeSubjects, { isJetStream: true });
    expect(await replayWithRival(queue)).toMatchObject({ done: 3, warnings: [] });
  });
});
