// @module-tag gate-on-stan
import { once } from 'node:events';
import { UseInterceptors } from '@nestjs/common';
import type { CallHandler, ExecutionContext, NestInterceptor } from '@nestjs/common';
import type { StanContext, StanSubscriptionOptions } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { NEVER, catchError, from, map, of, take, throwError, timeout } from 'rxjs';
import type { Observable } from 'rxjs';
import { expect, it } from 'vitest';

import { contract, listenerFor } from '../support/contract.js';
import type { Handle } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually, latch, quietFor } from '../support/wait.js';

/** An interceptor that delegates to the given function. */
function around(change: (run: Observable<unknown>) => Observable<unknown>): MethodDecorator {
  class Interceptor implements NestInterceptor {
    intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
      return change(next.handle());
    }
  }
  return UseInterceptors(Interceptor);
}

contract('a run whose interceptor finishes before the handler', (t) => {
  /** Publishes an event to a handler behind an interceptor. */
  const handle = async (decorator: MethodDecorator, run: Handle, options: StanSubscriptionOptions = {}) => {
    const subject = fresh('orders');
    const all = { startAt: 'first', retry: { attempts: 3, delayMs: 1, jitter: 0 }, ...options } as const;
    const controllers = [listenerFor(subject, all, run, [decorator])];
    const { server } = await t.app({ controllers, server: { store: new MemoryEventStore() } });
    const seen = { errors: [] as unknown[], handled: 0 };
    server.on('handlerError', ({ error }) => seen.errors.push(error));
    server.on('handled', () => (seen.handled += 1));
    await (await t.client()).emitAsync(subject, 1, { id: 'one' });
    return seen;
  };

  it('is retried only after the handler has finished', async () => {
    const [ends, steps] = [latch(), [] as string[]];
    const seen = await handle(around(timeout(5)), async () => {
      steps.push('begins');
      if (steps.length === 1) await ends.promise;
      steps.push('ends');
    });
    await eventually(() => steps.length === 1);
    await quietFor(50);
    expect(steps).toEqual(['begins']);
    ends.open();
    await eventually(() => seen.handled === 1);
    expect(steps).toEqual(['begins', 'ends', 'begins', 'ends']);
    expect(seen.errors).toMatchObject([{ name: 'TimeoutError' }]);
  });

  it('completes only after the handler has finished, if the interceptor emits a value', async () => {
    const ends = latch();
    const withFallback = around((run) => run.pipe(timeout({ each: 5, with: () => of('in time') })));
    const seen = await handle(withFallback, () => ends.promise);
    await quietFor(50);
    expect(seen.handled).toBe(0);
    ends.open();
    await eventually(() => seen.handled === 1);
  });

  it('stops waiting for a hanging handler one ack wait after the interceptor has finished', async () => {
    let runs = 0;
    const run = () => {
      runs += 1;
      return runs === 1 ? new Promise(() => undefined) : undefined;
    };
    const seen = await handle(around(timeout(5)), run, { ackWaitMs: 1_000 });
    await t.eventually(() => seen.handled === 1);
    expect(runs).toBe(2);
  });

  it("fails regardless of the interceptor's result if the handler may still write to its transaction", async () => {
    let runs = 0;
    const run = () => {
      runs += 1;
      return runs === 1 ? new Promise(() => undefined) : undefined;
    };
    const withFallback = around((all) => all.pipe(timeout({ each: 5, with: () => of('in time') })));
    const seen = await handle(withFallback, run, { ackWaitMs: 1_000, inbox: { id: 'header' } });
    await t.eventually(() => seen.handled === 1);
    expect(runs).toBe(2);
    expect(seen.errors).toMatchObject([{ code: 'STAN_UNFINISHED_HANDLER', waitedMs: 1_000 }]);
  });

  it('aborts the signal of the handler, fails with the error of the interceptor, and is retried', async () => {
    const reasons: unknown[] = [];
    const run = async (_data, { signal }: StanContext) => {
      if (reasons.length > 0) return;
      await once(signal, 'abort');
      reasons.push(signal.reason);
    };
    const seen = await handle(around(timeout(5)), run, { timeoutMs: 600_000 });
    await eventually(() => seen.handled === 1);
    expect(reasons).toMatchObject([{ code: 'STAN_UNFINISHED_HANDLER', cause: seen.errors[0] }]);
    expect(seen.errors).toMatchObject([{ name: 'TimeoutError' }]);
  });

  it('with timeoutMs waits for the handler until its timeout aborts it, if the interceptor emits a value', async () => {
    const run = (_data, { signal }: StanContext) => once(signal, 'abort');
    const withFallback = around((all) => all.pipe(timeout({ each: 5, with: () => of('in time') })));
    const seen = await handle(withFallback, run, { timeoutMs: 100 });
    await eventually(() => seen.errors.length > 0);
    expect(seen.errors[0]).toMatchObject({ code: 'STAN_HANDLER_TIMEOUT' });
  });

  it.each<[string, MethodDecorator, Handle]>([
    ['has failed', around(timeout(5)), () => NEVER],
    ['has unsubscribed', around(take(1)), () => from([1, 2, 3])],
  ])('ends immediately if the handler returned an observable whose subscriber %s', async (_what, decorator, run) => {
    const seen = await handle(decorator, run);
    await eventually(() => seen.handled + seen.errors.length > 0);
  });
});

contract('an error that an interceptor replaces', (t) => {
  it.each<[string, (error: unknown) => unknown]>([
    ['a string', () => 'sorry'],
    ['another error', () => new Error('sorry')],
  ])('keeps its classification when it is replaced by %s', async (_what, transform) => {
    const { NonRetriableException } = await import('nestjs-stan');
    const subject = fresh('orders');
    const decorator = around((run) =>
      run.pipe(
        map(String),
        catchError((error) => throwError(() => transform(error))),
      ),
    );
    const fail = () => {
      throw new NonRetriableException('sold out');
    };
    const { server } = await t.app({
      controllers: [listenerFor(subject, { startAt: 'first', retry: { attempts: 3 } }, fail, [decorator])],
    });
    const next: string[] = [];
    server.on('handlerError', (event) => next.push(event.next));
    await (await t.client()).emitAsync(subject, 1);
    await eventually(() => next.length > 0);
    expect(next).toEqual(['givenUp']);
  });
});
