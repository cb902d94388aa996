import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';

import { PublishRefusedError, RetryLaterException, StanHealthIndicator } from '../../../lib/index.js';
import type { StanContext } from '../../../lib/index.js';
import { settled } from '../../support/fake-clock.js';
import { ackWaitMs, startService, useFakeTimeAndLog } from '../../support/fake-service.js';
import { latch } from '../../support/wait.js';

const { lines } = useFakeTimeAndLog();
const fail = () => Promise.reject(new Error('no database'));
const hang = () => new Promise(() => undefined);

describe('failing events', () => {
  it('are a stall after three ack waits without a success, named with their duration and last error', async () => {
    let isBroken = true;
    const { server, deliver, keepDelivering } = await startService(() => (isBroken ? fail() : undefined));
    await keepDelivering([1, 2, 3], 2);
    expect(server.problems()).toEqual([]);

    vi.advanceTimersByTime(ackWaitMs);
    await deliver([1, 2, 3], 3);
    const stall =
      /^"ticket" in .* has been stalled for 1m 30s: event 1 \(and 2 more\) keeps failing.*all 3 slots.*Error: no database/;
    expect(server.problems()).toEqual([expect.stringMatching(stall)]);
    expect((await new StanHealthIndicator({ server }).check()).stan.status).toBe('degraded');

    vi.advanceTimersByTime(ackWaitMs);
    isBroken = false;
    await deliver([1], 4);
    expect(server.problems()).toEqual([]);
    vi.advanceTimersByTime(ackWaitMs);
    expect(lines.filter((line) => line.includes('stall'))).toEqual([
      expect.stringMatching(stall),
      expect.stringMatching(/^the stall of "ticket" in .* has ended$/),
    ]);
  });

  it('are a stall if each fails only once here, and nothing succeeds', async () => {
    const { server, deliver } = await startService(fail);
    for (const sequence of [1, 2, 3]) {
      await deliver([sequence]);
      vi.advanceTimersByTime(ackWaitMs);
    }
    expect(server.problems()).toEqual([expect.stringContaining('stalled for 1m 30s: event 3 keeps failing')]);
  });

  it('are not a stall once another member has them', async () => {
    const { server, keepDelivering } = await startService(fail);
    await keepDelivering([1], 3);
    expect(server.problems()).toHaveLength(1);
    vi.advanceTimersByTime(ackWaitMs * 2);
    expect(server.problems()).toEqual([]);
  });

  it('are not a stall while other events succeed, even if they fill the window', async () => {
    const { server, deliver, keepDelivering } = await startService((id) => (id <= 3 ? fail() : undefined));
    await keepDelivering([1, 2, 3], 6, (round) => deliver([10 + round]));
    expect(server.problems()).toEqual([]);
  });

  it('are a stall if they block a lane, even while other lanes move', async () => {
    const lane = (id: number) => (id <= 2 ? 'blocked' : 'free');
    const { server, deliver, keepDelivering } = await startService((id) => (id === 1 ? fail() : undefined), {
      lane,
      singleActive: false,
    });
    await keepDelivering([1, 2], 3, (round) => deliver([10 + round]));
    expect(server.problems()).toEqual([expect.stringContaining('event 1 keeps failing, and blocks the later events')]);
  });
});

describe('deferred events', () => {
  const defer = () => Promise.reject(new RetryLaterException(3_600_000));

  it.each([
    ['are not a stall in a queue group', 'orders', 0],
    ['are a stall without a queue group, whose window they fill', false, 1],
  ] as const)('whose delay the server keeps %s', async (_title, queueGroup, problemCount) => {
    const nakWithDelay = async (id: number) => {
      await Promise.resolve();
      Object.assign(messages.get(id)!, { retryAfter: () => true });
      return defer();
    };
    const { server, messages, deliver } = await startService(nakWithDelay, { queueGroup }, { canExtendAckWait: true });
    await deliver([1, 2, 3]);
    vi.advanceTimersByTime(ackWaitMs * 10);
    expect(server.problems()).toHaveLength(problemCount);
  });

  it('are a stall only when they take every slot', async () => {
    const { server, deliver } = await startService(defer);
    await deliver([1, 2]);
    vi.advanceTimersByTime(ackWaitMs * 10);
    expect(server.problems()).toEqual([]);
    await deliver([3]);
    vi.advanceTimersByTime(ackWaitMs * 3);
    expect(server.problems()).toEqual([expect.stringContaining('event 1 is deferred, and all 3 slots')]);
  });
});

it('a handler in manual mode that never acks is a stall', async () => {
  const contexts: StanContext[] = [];
  const { server, keepDelivering } = await startService((_id, context) => contexts.push(context), {
    ackMode: 'manual',
  });
  await keepDelivering([1], 3);
  expect(server.problems()).toEqual([expect.stringMatching(/event 1 .*context\.ack\(\)/)]);
  contexts.at(-1)?.ack();
  expect(server.problems()).toEqual([]);
});

it('a dead letter that was refused is a problem only until another instance must have its event', async () => {
  const options = { deadLetter: { subject: 'dead' }, maxDeliveries: 1 };
  const { server, driver, deliver } = await startService(fail, options);
  const cause = new PublishRefusedError('dead', 'maximum bytes exceeded');
  driver.publish = (_subject, _data, done) => queueMicrotask(() => done({ outcome: 'refused', cause }, ''));
  await deliver([1]);
  expect(server.problems()).toEqual([expect.stringContaining('dead letters cannot be stored')]);
  vi.advanceTimersByTime(ackWaitMs * 2);
  expect(server.problems()).toEqual([]);
});

describe('a handler that hangs', () => {
  const deadLetter = { subject: 'dead' };

  it.each(['afterHandler', 'onDelivery'] as const)(
    'is a stall even while other events succeed (%s)',
    async (ackMode) => {
      const { server, deliver } = await startService((id) => (id === 1 ? hang() : undefined), { ackMode });
      await deliver([1]);
      vi.advanceTimersByTime(ackWaitMs * 3 - 1);
      await deliver([2]);
      expect(server.problems()).toEqual([]);
      vi.advanceTimersByTime(1);
      expect(server.problems()).toEqual([
        expect.stringContaining('for 1m 30s: event 1 has not returned from the handler'),
      ]);
    },
  );

  it.each(['returns', 'throws'])(
    'frees its lane and slot on request, and has no effect if it later %s',
    async (end) => {
      const released = latch();
      const handled: number[] = [];
      const handle = async (id: number, context: StanContext) => {
        if (id !== 1) return void handled.push(id);
        await released.promise;
        context.ack();
        if (end === 'throws') throw new Error('late');
      };
      const service = await startService(handle, {
        deadLetter,
        concurrency: 1,
        lane: () => 'same',
        singleActive: false,
      });
      const { server, messages } = service;
      const events: string[] = [];
      for (const type of ['deadLettered', 'handlerError'] as const) server.on(type, () => void events.push(type));
      await service.keepDelivering([1, 2], 3);
      expect(server.problems()).toEqual([
        expect.stringContaining('dead-letters add ticket --service orders --sequence 1'),
      ]);

      service.requestDeadLetter(1);
      vi.advanceTimersByTime(5_000);
      released.open();
      await settled();
      expect([server.load()[0]?.running, server.problems()]).toEqual([0, []]);
      expect([events, handled, messages.get(1)?.acks]).toEqual([['deadLettered'], [2], 1]);
    },
  );

  it('is no stall with extendAckWait, and its signal aborts when it is given up on request', async () => {
    const signals: AbortSignal[] = [];
    const handle = (_id: number, { signal }: StanContext) => (signals.push(signal), hang());
    const { server, deliver, requestDeadLetter } = await startService(handle, { deadLetter }, { allowsLongRuns: true });
    await deliver([1]);
    vi.advanceTimersByTime(ackWaitMs * 10);
    expect([server.problems(), signals[0]?.aborted]).toEqual([[], false]);
    requestDeadLetter(1);
    vi.advanceTimersByTime(5_000);
    expect(signals[0]?.reason).toMatchObject({ code: 'STAN_UNFINISHED_HANDLER' });
  });

  it('has its signal aborted after drainTimeoutMs, not at the start of the shutdown', async () => {
    const signals: AbortSignal[] = [];
    const { server, deliver } = await startService((_id, { signal }) => (signals.push(signal), once(signal, 'abort')));
    await deliver([1]);
    const closing = server.close();
    expect(signals[0]?.aborted).toBe(false);
    await closing;
    expect(signals[0]?.reason).toMatchObject({ code: 'STAN_DRAIN_TIMEOUT' });
  });

  it('delays pause() by at most the ack wait, since it may be the caller', async () => {
    const { server, deliver } = await startService(() => server.pause({ subject: 'ticket' }));
    await deliver([1]);
    await vi.advanceTimersByTimeAsync(ackWaitMs - 1);
    expect(server.load()[0]?.running).toBe(1);
    await vi.advanceTimersByTimeAsync(1);
    await settled();
    expect(server.subscriptions()).toMatchObject([{ running: 0, state: 'paused' }]);
  });

  it('keeps running despite a request until it has taken three ack waits', async () => {
    const { server, deliver, requestDeadLetter } = await startService(hang, { deadLetter });
    await deliver([1]);
    requestDeadLetter(1);
    vi.advanceTimersByTime(ackWaitMs * 2);
    expect(server.load()[0]?.running).toBe(1);
  });
});

describe('an event that may have crashed earlier processes', () => {
  const warnings = () => lines.filter((line) => line.includes('if the process crashes'));

  it('is logged before its first run here, from its third delivery on', async () => {
    const loggedBeforeRun: number[] = [];
    const { deliver } = await startService(() => {
      loggedBeforeRun.push(warnings().length);
      return fail();
    });
    await deliver([1], 1);
    await deliver([2], 2);
    await deliver([1, 2], 3);
    expect(loggedBeforeRun).toEqual([0, 1, 1, 1]);
    expect(warnings()).toEqual([expect.stringContaining('starting event 2 of "ticket", which was delivered 2 times')]);
  });

  it.each([
    ['the handler queues events', { concurrency: 1 }, []],
    ['a new event has come first, as in a deploy', {}, [1]],
  ])('is named without a warning if %s', async (_reason, options, first) => {
    const { deliver } = await startService(() => undefined, options);
    await deliver(first);
    await deliver([2], 2);
    expect(warnings()).toEqual([]);
    expect(lines).toContainEqual(expect.stringContaining('starting event 2 of "ticket", which was delivered 2 times'));
  });

  it('gets one warning, with the harmless cause first, if a backlog would look the same', async () => {
    const { deliver } = await startService(() => undefined, { concurrency: 1 });
    await deliver([1, 2, 3], 4);
    expect(lines.filter((line) => line.includes('crash'))).toEqual([expect.stringMatching(/event 1 .*backlog.*crash/)]);
    expect(lines.filter((line) => line.includes('starting event'))).toHaveLength(3);
  });

  it('is logged for at most one window of events', async () => {
    const { deliver } = await startService(() => undefined);
    await deliver([1, 2, 3, 4, 5], 2);
    expect(warnings()).toHaveLength(3);
  });
});

it('a handler that hangs logs the line that the manual shows', async () => {
  const { deliver } = await startService(hang, { deadLetter: { subject: 'orders:dead' } });
  await deliver([17]);
  vi.advanceTimersByTime(ackWaitMs * 3);
  const page = readFileSync(new URL('../../../docs/operations/observability.md', import.meta.url), 'utf8');
  const [line] = lines.filter((line) => line.includes('stalled'));
  const asOnPage = line.replace(/ in .* has been/, ' in Orders.charge has been').replaceAll('ticket', 'order:placed');
  expect(page.replaceAll('\n', ' ')).toContain(asOnPage);
});
