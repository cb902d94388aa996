import { UseInterceptors } from '@nestjs/common';
import { broadcast, StanBatch } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import { catchError, EMPTY, of } from 'rxjs';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { moduleOf } from '../../support/stan-app.js';

async function emitTo(handle, decorators = []) {
  const module = moduleOf({ controllers: [listenerFor('due', {}, handle, decorators)] });
  const harness = await StanTestHarness.start({ module });
  cleanUpAfterTest(() => harness.close());
  await harness.emit('due', {});
  return harness;
}

const error = new Error('the database is down');
const reject = () => Promise.reject(error);
const catching = (result) => [
  UseInterceptors({ intercept: (_, next) => next.handle().pipe(catchError(() => result)) }),
];

it.each([
  ['returns an error', () => error, []],
  ['has its error replaced with a value', reject, catching(of(1))],
  ['does not await an add() that fails', (data, context) => void new StanBatch(reject).add(data, context), []],
])('the harness reports a failure if a handler %s', async (_, handle, decorators) => {
  const harness = await emitTo(handle, decorators);
  expect((await harness.failed('due')).error).toBe(error);
  expect(harness.facts('handled', 'due')).toEqual([]);
});

it('the harness acks an event whose error an interceptor has replaced with EMPTY', async () => {
  const harness = await emitTo(reject, catching(EMPTY));
  await harness.acked('due');
  expect(harness.facts('failed', 'due')).toEqual([]);
});

it('the harness names ackMode if a handler has stopped because it acks without one', async () => {
  const harness = await emitTo((_data, context) => context.ack());
  await harness.acked('due');
  await harness.emit('due', {});
  await expect(harness.handled('due', undefined, { times: 2, timeoutMs: 50 })).rejects.toThrow("set ackMode: 'manual'");
});

it.each(['stan', 'jetstream'])(
  "on %s, an added app's broadcast starts at its creation by the harness's clock",
  async (broker) => {
    const harness = await StanTestHarness.start({ module: moduleOf({}), broker });
    cleanUpAfterTest(() => harness.close());
    await harness.advance('1h');
    await harness.emit('price', 'before');
    await harness.advance(200);
    const cache = { provide: 'cache', useValue: { onModuleInit: () => harness.emit('price', 'during') } };
    await harness.addApp({
      module: moduleOf({ controllers: [listenerFor('price', broadcast(), () => 0)], providers: [cache] }),
    });
    await harness.handled('price', (data) => data === 'during');
    expect(harness.facts('handled', 'price')).toHaveLength(1);
  },
);
