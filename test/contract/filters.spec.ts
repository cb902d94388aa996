// @module-tag gate-on-jetstream
import type { ArgumentsHost, ExceptionFilter } from '@nestjs/common';
import { Catch, HttpException, UseFilters } from '@nestjs/common';
import type { HandlerErrorEvent } from 'nestjs-stan';
import { EMPTY, firstValueFrom, of, throwError } from 'rxjs';
import { expect, it } from 'vitest';

import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';

const cause = new Error('the seat is taken');

/** A catch-all filter that delegates to the given function. */
function filterThat(respond: (exception: unknown, host: ArgumentsHost) => unknown): ExceptionFilter {
  @Catch()
  class Filter implements ExceptionFilter {
    catch(exception: unknown, host: ArgumentsHost): unknown {
      return respond(exception, host);
    }
  }
  return new Filter();
}

/** A typical filter written for HTTP. */
function respondOverHttp(exception: unknown, host: ArgumentsHost): void {
  const response = host.switchToHttp().getResponse<{ status(code: number): { json(body: unknown): void } }>();
  const status = exception instanceof HttpException ? exception.getStatus() : 500;
  response.status(status).json({ status });
}

contract('an exception filter', (t) => {
  /** Starts a service whose handler fails once per event, and resolves with the outcome of the first event. */
  const handleWith = async (filter: ExceptionFilter) => {
    const subject = fresh('filtered');
    const errors: HandlerErrorEvent[] = [];
    const options = { queueGroup: 'g', durableName: 'g', startAt: 'first', ackWaitMs: 60_000 } as const;
    const fail = (): never => {
      throw cause;
    };
    const { server } = await t.app({ controllers: [listenerFor(subject, options, fail, [UseFilters(filter)])] });
    let handled = 0;
    server.on('handlerError', (event) => errors.push(event));
    server.on('handled', () => (handled += 1));
    await (await t.client()).emitAsync(subject, 1);
    await t.eventually(() => errors.length + handled === 1);
    return { errors: errors.map(({ error }) => error), pending: () => t.broker.facts.pendingCount(subject) };
  };

  it.each<[string, () => unknown]>([
    ['an empty observable', () => EMPTY],
    ['a promise of an empty observable', () => Promise.resolve(EMPTY)],
  ])('that returns %s gets the event acked', async (_what, respond) => {
    const { errors, pending } = await handleWith(filterThat(respond));
    expect(errors).toEqual([]);
    await t.eventually(async () => (await pending()) === 0);
  });

  it.each<[string, (exception: unknown) => unknown]>([
    ['undefined', () => undefined],
    ['null', () => null],
    ['a value', () => 'handled'],
    ['of(null)', () => of(null)],
    ['a promise of undefined', () => Promise.resolve()],
    ['a promise of null', () => Promise.resolve(null)],
    ['an observable that errors', (exception) => throwError(() => exception)],
    ['a promise of an observable that errors', (exception) => Promise.resolve(throwError(() => exception))],
    ['a promise that rejects', (exception) => firstValueFrom(throwError(() => exception))],
  ])('that returns %s leaves the event unacked, with its cause', async (_what, respond) => {
    const { errors, pending } = await handleWith(filterThat(respond));
    expect(errors).toEqual([cause]);
    expect(await pending()).toBe(1);
  });

  it('written for HTTP throws its own error, which is reported', async () => {
    const { errors, pending } = await handleWith(filterThat(respondOverHttp));
    expect(String(errors[0])).toContain('status is not a function');
    expect(await pending()).toBe(1);
  });

  it('written for HTTP preserves the cause if it rethrows for events, as the guide shows', async () => {
    const { errors, pending } = await handleWith(
      filterThat((exception, host) => {
        if (host.getType() === 'rpc') return throwError(() => exception);
        respondOverHttp(exception, host);
        return undefined;
      }),
    );
    expect(errors).toEqual([cause]);
    expect(await pending()).toBe(1);
  });
});
