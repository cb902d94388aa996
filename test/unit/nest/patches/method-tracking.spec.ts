import { UseInterceptors } from '@nestjs/common';
import { NestMicroservice } from '@nestjs/microservices';
import { EMPTY, of, startWith } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

describe.each(['an interceptor', 'a pre-request hook'])('%s', (kind) => {
  const isHook = kind === 'a pre-request hook';

  it.for([
    ['returns a cached value fails the event', () => of('cached'), 'STAN_HANDLER_SKIPPED', 0],
    ['returns of(undefined) fails the event', () => of(undefined), 'STAN_HANDLER_SKIPPED', 0],
    ['returns EMPTY skips the event', () => EMPTY, 'handled', 0],
    [
      'gives a value before it runs the method handles the event',
      (next) => next().pipe(startWith('cached')),
      'handled',
      1,
    ],
  ])('that %s', async ([, wrap, outcome, expectedRuns], { skip }) => {
    skip(isHook && !('registerPreRequestHook' in NestMicroservice.prototype), 'this Nest has no pre-request hooks');
    let runs = 0;
    const decorators = isHook ? [] : [UseInterceptors({ intercept: (_context, next) => wrap(() => next.handle()) })];
    const { server, driver } = await startFakeApp({
      controllers: [listenerFor('placed', {}, () => (runs += 1), decorators)],
      configure: (app) => isHook && app.registerPreRequestHook((_context, next) => wrap(next)),
    });
    const outcomes: unknown[] = [];
    server.on('handled', () => outcomes.push('handled'));
    server.on('handlerError', ({ error }) => outcomes.push(error.code));
    const message = driver.subscriptionOf('placed').deliver({ data: '{}' });
    await eventually(() => outcomes.length > 0);
    expect([outcomes, runs, message.acks]).toEqual([[outcome], expectedRuns, outcome === 'handled' ? 1 : 0]);
  });
});
