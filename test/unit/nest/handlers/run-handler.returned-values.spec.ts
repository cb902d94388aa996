import { AsyncLocalStorage } from 'node:async_hooks';
import { Readable } from 'node:stream';

import { Logger } from '@nestjs/common';
import type { MessageHandler } from '@nestjs/microservices';
import { firstValueFrom, map, of } from 'rxjs';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import {
  ClientStan,
  PublishBufferFullError,
  PublishTimeoutError,
  SerializationFailedError,
  ServerStan,
} from '../../../../lib/index.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { eventually } from '../../../support/wait.js';

beforeEach(() => Logger.overrideLogger(false));
afterEach(() => Logger.overrideLogger(false));

function serve(handler: (data: unknown) => unknown, maxInFlight = 8) {
  return serveBare(async (data: unknown) => handler(data), maxInFlight);
}

/** A plain function for `addHandler()`, without the async wrapper that Nest puts around a handler. */
async function serveBare(handler: (data: unknown) => unknown, maxInFlight = 8) {
  const driver = new FakeDriver({ acksAtOnce: true });
  const server = new ServerStan(
    {
      clusterId: 'test-cluster',
      clientId: 'svc',
      subscription: { maxInFlight, durableName: false },
      drainTimeoutMs: 1,
    },
    () => driver,
  );
  cleanUpAfterTest(() => server.close());
  server.addHandler('orders', handler as MessageHandler, true);
  await server.listen(() => undefined);
  return { driver, deliver: (data = '{}') => driver.subscriptionOf('orders').deliver({ data })! };
}

describe('the return value of a handler', () => {
  const ran: string[] = [];
  beforeEach(() => (ran.length = 0));

  async function* asyncBody(): AsyncGenerator<number> {
    await settled();
    yield 1;
    ran.push('to the end');
  }
  function* body(): Generator<number> {
    yield 1;
    ran.push('to the end');
  }

  it.each<[string, () => unknown]>([
    ['an async generator', () => asyncBody()],
    ['a generator', () => body()],
    ['an observable of a generator, as behind an interceptor', () => of(asyncBody())],
    ['a promise of a generator', async () => Promise.resolve(body())],
    ['a Node stream', () => Readable.from(asyncBody())],
    ['an async iterable', () => ({ [Symbol.asyncIterator]: () => asyncBody() })],
    ['a generator of streams', () => [of(asyncBody())].values()],
  ])('%s runs to completion before the ack', async (_name, make) => {
    const { deliver } = await serve(make);
    const message = deliver();
    expect(message.acks).toBe(0);
    await eventually(() => message.acks === 1);
    expect(ran).toEqual(['to the end']);
  });

  it.each<[string, () => unknown]>([
    ['a plain value', () => 1],
    ['a promise', () => Promise.resolve()],
    ['a thenable', () => ({ then: (done: () => void) => done() })],
    ['a generator', () => body()],
  ])('%s is acked when a non-async function returns it', async (_name, make) => {
    const { deliver } = await serveBare(make);
    const message = deliver();
    await eventually(() => message.acks === 1);
  });

  it('a Promise subclass is awaited through its `then`, whatever that returns', async () => {
    const waiting: (() => void)[] = [];
    class LatePromise extends Promise<void> {
      override then(done?: unknown): never {
        waiting.push(done as () => void);
        return undefined as never;
      }
    }
    const { deliver } = await serveBare(() => new LatePromise(() => undefined));
    const message = deliver();
    await eventually(() => waiting.length === 1);
    await settled();
    expect(message.acks).toBe(0);
    waiting[0]?.();
    await eventually(() => message.acks === 1);
  });

  it('a throw from a non-async function is a failure, and the next event is handled', async () => {
    const { deliver } = await serveBare((data) => {
      if (data === 1) throw new Error('at once');
    });
    const [failed, handled] = [deliver('1'), deliver('2')];
    await eventually(() => handled.acks === 1);
    expect(failed.acks).toBe(0);
  });

  it('a generator that throws is a failure', async () => {
    const { deliver } = await serve(function* () {
      yield 1;
      throw new Error('late');
    });
    const message = deliver();
    for (let turn = 0; turn < 5; turn += 1) await settled();
    expect(message.acks).toBe(0);
  });

  it.each<[string, unknown]>([
    ['an array', [1, 2]],
    ['a map', new Map([[1, 2]])],
    ['a string', 'text'],
    ['a function', () => undefined],
    ['nothing', undefined],
    ['false', false],
  ])('%s is a plain value, and completes the event', async (_name, value) => {
    const { deliver } = await serve(() => value);
    const message = deliver();
    await settled();
    expect(message.acks).toBe(1);
  });
});

describe('the async context', () => {
  it('of a delivery is isolated from those that earlier deliveries entered', async () => {
    const storage = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const { deliver } = await serve(async (data) => {
      seen.push(storage.getStore());
      storage.enterWith(String(data));
      await settled();
      seen.push(storage.getStore());
    }, 1);
    for (const data of ['1', '2', '3']) deliver(data);
    await eventually(() => seen.length === 6);
    expect(seen).toEqual([undefined, '1', undefined, '2', undefined, '3']);
  });

  it('of the subscriber is used for next, error and complete', async () => {
    const storage = new AsyncLocalStorage<string>();
    const driver = new FakeDriver();
    const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'pub' }, () => driver);
    await storage.run('connecting', () => client.connect());
    const seen: string[] = [];
    const record = (what: string) => (): unknown => seen.push(`${what} ${String(storage.getStore())}`);
    storage.run('bob', () => {
      client.emit('orders', 1).subscribe({ next: record('next'), complete: record('complete') });
      client
        .emit('orders', 2)
        .pipe(map(record('map')))
        .subscribe();
      client.emit('illegal subject', 3).subscribe({ error: record('error') });
    });
    storage.run('server', () => driver.openAttempts.forEach((attempt) => attempt.ack()));
    await eventually(() => seen.length === 4);
    expect(seen.sort()).toEqual(['complete bob', 'error bob', 'map bob', 'next bob']);
    await client.close();
  });
});

describe('emitting a value that is not plain data', () => {
  it.each<[string, () => unknown, RegExp]>([
    ['a promise', () => Promise.resolve(1), /await it first/],
    ['a rejected promise', () => Promise.reject(new Error('no')), /await it first/],
    ['an observable', () => of(1), /observable/],
    ['a generator', () => [1].values(), /iterator/],
    ['a map', () => new Map([[1, 2]]), /Map/],
    ['an error', () => new Error('no'), /Error/],
    ['a function', () => () => 1, /function/],
    ['a symbol', () => Symbol('no'), /symbol/],
  ])('%s is rejected, and nothing is sent', async (_name, make, message) => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'pub' }, () => driver);
    await expect(client.emitAsync('orders', make())).rejects.toThrow(SerializationFailedError);
    await expect(client.emitAsync('orders', make())).rejects.toThrow(message);
    expect(driver.attempts).toEqual([]);
    await client.close();
  });

  it('an empty object is accepted', async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'pub' }, () => driver);
    await client.emitAsync('orders', { nothing: {}, deep: [{}] });
    expect(driver.attempts[0]!.text).toBe('{"nothing":{},"deep":[{}]}');
    await client.close();
  });
});

describe('a serializer that never settles', () => {
  const never = {
    serialize: ({ data }: { data: unknown }) => (data === 'never' ? new Promise(() => undefined) : 'fine'),
  };

  it('fails its own event at the timeout, and then stops blocking later ones', async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const options = { clusterId: 'test-cluster', clientId: 'pub', serializer: never, publishTimeoutMs: 1_000 };
    const client = new ClientStan(options, () => driver);
    const stuck = client.emitAsync('orders', 'never');
    const later = setTimeout(() => undefined, 0);
    await expect(stuck).rejects.toThrow(PublishTimeoutError);
    clearTimeout(later);
    await client.emitAsync('orders', 'fine');
    expect(driver.attempts).toHaveLength(1);
    await client.close();
  });

  it('fills the buffer, after which events are rejected', async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const options = { clusterId: 'test-cluster', clientId: 'pub', serializer: never, maxPendingPublishBytes: 1_024 };
    const client = new ClientStan({ ...options, drainTimeoutMs: 1 }, () => driver);
    const outcomes = Array.from({ length: 5 }, () =>
      client.emitAsync('orders', 'never').catch((error: unknown) => error),
    );
    expect(await outcomes[4]).toBeInstanceOf(PublishBufferFullError);
    await client.close();
  });
});

describe('an emit from a reconnect listener', () => {
  it('is sent once, after the resent events', async () => {
    const driver = new FakeDriver();
    const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'pub' }, () => driver);
    await client.connect();
    const emitted = ['e1', 'e2', 'e3'].map((data) => client.emitAsync('orders', data));
    client.on('sessionRestored', () => void emitted.push(client.emitAsync('orders', 'late')));
    driver.loseSession();
    driver.restoreSession();
    const inSecond = driver.attempts
      .filter(({ session }) => session === 2)
      .map(({ text }) => JSON.parse(text) as string);
    expect(inSecond).toEqual(['e1', 'e2', 'e3', 'late']);
    for (const attempt of driver.openAttempts) attempt.ack();
    await Promise.all(emitted);
    await client.close();
  });

  it('also delivers its receipt through the observable', async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'pub' }, () => driver);
    expect(await firstValueFrom(client.emit('orders', 1))).toMatchObject({ subject: 'orders' });
    await client.close();
  });
});
