// A suspension is simulated: the wall clock jumps, and the test deletes the lock as the server would have.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { createDeadLetterBytes } from '../support/dead-letters.js';
import { startRealServer } from '../support/real-server.js';
import { eventually, latch } from '../support/wait.js';

const queue = 'orders:dead';
const lockName = 'nestjs-stan-dead-letters-orders_dead';

beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'] }));
afterEach(() => void vi.useRealTimers());
const moveClock = (ms = 16_000) => void vi.setSystemTime(Date.now() + ms);

async function createQueue(count = 2) {
  const server = await startRealServer({ kind: 'jetstream' });
  const operator = await connect({ servers: server.url });
  cleanUpAfterTest(() => operator.close());
  const manager = await jetstreamManager(operator);
  await manager.streams.add({ name: 'dead', subjects: [queue] });
  await manager.streams.add({ name: 'events', subjects: ['ticket:created'] });
  const add = (sequence: number) => manager.jetstream().publish(queue, createDeadLetterBytes({ sequence }));
  await Promise.all(Array.from({ length: count }, (_, index) => add(index + 1)));
  const logged: string[] = [];
  const createAdmin = (options = {}) => {
    const admin = new StanAdmin({
      servers: server.url,
      driver: jetstream(),
      log: (line) => logged.push(line),
      ...options,
    });
    cleanUpAfterTest(() => admin.close());
    return admin;
  };

  /** Starts a replay that stays in its editor until `finish()`. */
  async function startReplay(sequence: number, request = {}) {
    const [isEditing, edited] = [latch(), latch<Buffer>()];
    const edit = () => (isEditing.open(), edited.promise);
    const admin = createAdmin();
    const result = admin.deadLetters.replay({ queue, sequences: [sequence], target: 'subject', edit, ...request });
    result.catch(() => undefined);
    const finish = () => (edited.open(Buffer.from('{}')), result);
    cleanUpAfterTest(() => edited.open(Buffer.from('{}')));
    await isEditing.wait();
    return { admin, result, finish };
  }

  return {
    operator,
    add,
    createAdmin,
    startReplay,
    expireLock: () => manager.consumers.delete('dead', lockName),
    hasLock: async () => (await manager.consumers.list('dead').next()).some(({ name }) => name === lockName),
    countSent: async () => (await manager.streams.info('events')).state.messages,
    untilWaiting: () => eventually(() => logged.some((line) => line.includes('waiting for it'))),
  };
}

describe('a suspended replay on JetStream', () => {
  it('skips the entry that another command has replayed meanwhile', async () => {
    const { startReplay, expireLock, countSent, hasLock } = await createQueue();
    const suspended = await startReplay(1);
    moveClock();
    await expireLock();
    await (await startReplay(1)).finish();
    const warnings = ['another command took over the lock and finished 1 of the dead letters'];
    expect(await suspended.finish()).toMatchObject({ done: 0, remaining: 0, warnings });
    expect([await countSent(), await hasLock()]).toEqual([1, false]);
  });

  it.each(['has expired', 'has not expired'])('succeeds without a rival if its lock %s', async (state) => {
    const { startReplay, expireLock, countSent, hasLock, operator } = await createQueue();
    const suspended = await startReplay(1);
    moveClock();
    if (state === 'has expired') await expireLock();
    const creates = operator.subscribe(`$JS.API.CONSUMER.CREATE.dead.${lockName}.>`);
    await operator.flush();
    expect(await suspended.finish()).toMatchObject({ done: 1, warnings: [] });
    expect([await countSent(), await hasLock(), creates.getReceived()]).toEqual([1, false, 1]);
  });

  it('waits for a rival that is still running, and then sends the rest', async () => {
    const { startReplay, expireLock, countSent, untilWaiting } = await createQueue();
    const suspended = await startReplay(1);
    moveClock();
    await expireLock();
    const rival = await startReplay(2);
    void suspended.finish();
    await untilWaiting();
    expect(await countSent()).toBe(0);
    await rival.finish();
    expect(await suspended.result).toMatchObject({ done: 1, warnings: [] });
  });

  it("reports what is left, and keeps the rival's lock, if it is aborted and closed while it waits", async () => {
    const { startReplay, expireLock, hasLock, untilWaiting } = await createQueue();
    const stop = new AbortController();
    const suspended = await startReplay(1, { signal: stop.signal });
    moveClock();
    await expireLock();
    await startReplay(2);
    void suspended.finish();
    await untilWaiting();
    stop.abort();
    await suspended.admin.close();
    expect(await suspended.result).toMatchObject({ done: 0, remaining: 1 });
    expect(await hasLock()).toBe(true);
  });

  it("keeps the rival's lock if it has lost its own in the last batch", async () => {
    const { startReplay, expireLock, hasLock } = await createQueue();
    const suspended = await startReplay(1, { onProgress: (done: number) => done === 1 && moveClock() });
    await expireLock();
    await startReplay(2);
    expect(await suspended.finish()).toMatchObject({ done: 1 });
    expect(await hasLock()).toBe(true);
  });
});

it.each([
  ['are timeouts', false],
  ['are messages of the queue', true],
])('a replay creates its lock only once if the replies to its renewals %s', async (_title, getsMessage) => {
  const { startReplay, operator, add } = await createQueue();
  const creates = operator.subscribe(`$JS.API.CONSUMER.CREATE.dead.${lockName}.>`);
  const renewals = operator.subscribe(`$JS.API.CONSUMER.MSG.NEXT.dead.${lockName}`);
  await operator.flush();
  const replay = await startReplay(1);
  if (getsMessage) await add(3);
  moveClock(5_000);
  await eventually(() => renewals.getReceived() >= 4);
  moveClock(5_000);
  await replay.finish();
  await operator.flush();
  expect(creates.getReceived()).toBe(1);
});

it.each([
  ['has not expired', false],
  ['has expired', true],
])('a silent replay reads the queue again only if its lock has expired: it %s', async (_title, isExpired) => {
  const { startReplay, expireLock, operator } = await createQueue();
  const suspended = await startReplay(1);
  moveClock();
  if (isExpired) await expireLock();
  const creates = operator.subscribe('$JS.API.CONSUMER.CREATE.dead.>');
  await operator.flush();
  await suspended.finish();
  await operator.flush();
  expect(creates.getReceived() > 1).toBe(isExpired);
});

it('a drop that has read the queue again still warns that its index was full', async () => {
  const { createAdmin, expireLock } = await createQueue(550);
  // The lock is gone long before the second batch ends.
  let expiring: Promise<unknown> | undefined;
  const onProgress = (done: number) => {
    expiring ??= expireLock();
    if (done === 500) moveClock();
  };
  const admin = createAdmin({ limits: { indexedEntries: 540 } });
  const { warnings } = await admin.deadLetters.drop({ queue, all: true, onProgress });
  await expiring;
  expect(warnings).toEqual([expect.stringContaining('only the oldest 540')]);
});

it.each([
  ['at the end of a batch', (shutDown: () => void) => shutDown()],
  ['between two batches', (shutDown: () => void) => setImmediate(shutDown)],
  ['while it takes its lock again', (shutDown: () => void) => (moveClock(), setImmediate(shutDown))],
])('a drop that is aborted and closed %s reports its work, and releases its lock', async (_title, schedule) => {
  const { createAdmin } = await createQueue(550);
  const [admin, stop] = [createAdmin(), new AbortController()];
  const shutDown = () => (stop.abort(), void admin.close());
  const onProgress = (done: number) => {
    if (done === 250) schedule(shutDown);
  };
  const { done } = await admin.deadLetters.drop({ queue, all: true, signal: stop.signal, onProgress });
  await admin.close();
  expect([250, 500]).toContain(done);
  expect(await createAdmin().deadLetters.drop({ queue, all: true })).toMatchObject({ done: 550 - done });
});
