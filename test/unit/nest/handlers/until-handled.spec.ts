import { Readable, Writable } from 'node:stream';
import { runInNewContext } from 'node:vm';
import { UseInterceptors } from '@nestjs/common';
import { RetryLaterException, StanBatch } from 'nestjs-stan';
import { map, of } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { settled } from '../../../support/fake-clock.js';
import { eventually, latch, nextTurn } from '../../../support/wait.js';

const envelope = { intercept: (_context, next) => next.handle().pipe(map((data) => ({ data }))) };
const failure = new Error('the disk is full');

/** Has the effect of an app's `unhandledRejection` listener: the process survives, and the handler never sees the error. */
const leaveUnhandled = (promise: Promise<unknown>) => void Promise.prototype.then.call(promise, undefined, String);

describe.each([
  ['alone', []],
  ['behind an interceptor that wraps its result', [UseInterceptors(envelope)]],
])('a handler %s', (_, decorators) => {
  /** `outcomes` gets `handled`, or the error of the run. */
  async function run(handle, options = {}) {
    const { server, driver } = await startFakeApp({ controllers: [listenerFor('due', options, handle, decorators)] });
    const outcomes: unknown[] = [];
    server.on('handled', () => outcomes.push('handled'));
    server.on('handlerError', ({ error }) => outcomes.push(error));
    const message = driver.subscriptionOf('due').deliver({ data: '{}' });
    await settled();
    const expectOutcome = async (outcome: unknown) => {
      await eventually(() => outcomes.length > 0);
      expect([outcomes, message.acks]).toEqual([[outcome], outcome === 'handled' ? 1 : 0]);
    };
    return { outcomes, message, expectOutcome };
  }

  it.each([
    ['an Error', failure, (error) => error],
    ['a promise of a RetryLaterException', new RetryLaterException(1_000), async (error) => error],
    ['an observable of an Error', failure, (error) => of(error)],
    ["another realm's TypeError", runInNewContext('new TypeError("no")'), (error) => error],
  ])('fails if it returns %s', async (_name, error, wrap) => {
    await (await run(() => wrap(error))).expectOutcome(error);
  });

  it.each([[{ error: failure }], [[failure]]])(
    'succeeds if it returns a result that contains an error',
    async (result) => {
      await (await run(() => result)).expectOutcome('handled');
    },
  );

  it.each(['handled', failure])('waits for all promises of a returned array: %s', async (outcome) => {
    const slow = latch();
    const first = () => (outcome === failure ? Promise.reject(failure) : Promise.resolve());
    const { outcomes, expectOutcome } = await run(() => [first(), slow.promise, 3]);
    expect(outcomes).toEqual([]);
    slow.open();
    await expectOutcome(outcome);
  });

  it('does not send the lazy queries of a returned array', async () => {
    const then = vi.fn();
    await (await run(() => [{ then }, Promise.resolve()])).expectOutcome('handled');
    expect(then).not.toHaveBeenCalled();
  });

  it.each([
    ['finishes', true, undefined],
    ['fails', true, failure],
    ['is unpiped', false, undefined],
    ['fails before it is unpiped', false, failure],
  ])('waits until a returned writable %s', async (_name, end, error) => {
    const mayWrite = latch();
    const write = (_row, _encoding, done) => void mayWrite.promise.then(() => done(error));
    const file = new Writable({ write, highWaterMark: 1 });
    const { outcomes, expectOutcome } = await run(() => Readable.from(['a', 'b', 'c']).pipe(file, { end }));
    expect(outcomes).toEqual([]);
    mayWrite.open();
    await expectOutcome(error ?? 'handled');
    expect(file.listenerCount('unpipe')).toBe(0);
  });

  it.each(['handled', failure])('waits for an add() that it has not awaited: %s', async (outcome) => {
    const mayWrite = latch();
    const batch = new StanBatch(() => mayWrite.promise.then(() => (outcome === failure ? Promise.reject(failure) : 0)));
    const { outcomes, expectOutcome } = await run((data, context) => void batch.add(data, context));
    expect(outcomes).toEqual([]);
    mayWrite.open();
    await expectOutcome(outcome);
  });

  it.each([
    ['fails if it has ignored', () => undefined, failure],
    ['fails if it has only called then() on', (added) => leaveUnhandled(added.then(String).then(String)), failure],
    ['fails if it has only called finally() on', (added) => leaveUnhandled(added.finally(String)), failure],
    [
      'succeeds if it catches at the end of a chain on',
      (added) => added.then(String).finally(String).catch(String),
      'handled',
    ],
    ['succeeds if it later catches', (added) => added.catch(() => undefined), 'handled'],
    [
      'succeeds if it later awaits and catches',
      async (added) => {
        await Promise.allSettled([added]);
      },
      'handled',
    ],
  ])('%s an add() that failed before it returned', async (_name, use, outcome) => {
    const hasWritten = latch();
    const batch = new StanBatch(() => (hasWritten.open(), Promise.reject(failure)));
    const { expectOutcome } = await run(async (data, context) => {
      const added = batch.add(data, context);
      await hasWritten.promise.then(nextTurn);
      await use(added);
    });
    await expectOutcome(outcome);
  });

  it('fails if it has ignored an add() that was rejected at once', async () => {
    const batch = new StanBatch(() => undefined, { inbox: { id: 'header' } });
    const { expectOutcome } = await run((data, context) => void batch.add(data, context));
    await expectOutcome(expect.objectContaining({ code: 'STAN_INVALID_OPTION' }));
  });

  it('succeeds if it has caught the error of an add()', async () => {
    const batch = new StanBatch(() => Promise.reject(failure));
    await (await run((data, context) => batch.add(data, context).catch(() => undefined))).expectOutcome('handled');
  });

  it('does not wait for an add() with manual acks', async () => {
    const mayWrite = latch();
    const batch = new StanBatch(() => mayWrite.promise);
    const { outcomes, message } = await run((data, context) => void batch.add(data, context), { ackMode: 'manual' });
    await eventually(() => outcomes.length === 1);
    expect(message.acks).toBe(0);
    mayWrite.open();
  });
});
