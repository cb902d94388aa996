import { Logger } from '@nestjs/common';
import type { ReadPacket } from '@nestjs/microservices';
import { ClientProxyFactory } from '@nestjs/microservices';
import type { StanClientOptions, StanStatus } from 'nestjs-stan';
import {
  ClientStan,
  ConnectTimeoutError,
  DuplicateClientIdError,
  InvalidOptionError,
  InvalidSubjectError,
  NotConnectedError,
  PublishTimeoutError,
  SerializationFailedError,
  StanClosedError,
  StanRecord,
} from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { firstValueFrom, lastValueFrom, map, toArray } from 'rxjs';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { findBacklogId } from '../../../lib/core/delivery/failures/outage-errors.js';
import type { PublishErrorEvent } from '../../../lib/nest/listeners/client-events.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { FakeDriverOptions } from '../../support/fake-driver.js';
import { FakeDriver } from '../../support/fake-driver.js';
import { collectingLogger } from '../../support/stan-app.js';
import { eventually, latch, nextTurn } from '../../support/wait.js';
import { nestMajor } from '../../support/nest-version.js';

/** A client over fake drivers, and the events it has reported. */
function makeClient(options: Partial<StanClientOptions> = {}, driverOptions: FakeDriverOptions = { acksAtOnce: true }) {
  const drivers: FakeDriver[] = [];
  const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'tickets-0', ...options }, () => {
    const driver = new FakeDriver(driverOptions);
    drivers.push(driver);
    return driver;
  });
  cleanUpAfterTest(() => client.close());
  const publishErrors: PublishErrorEvent[] = [];
  client.on('publishError', (event) => publishErrors.push(event));
  return {
    client,
    drivers,
    publishErrors,
    sent: () => drivers.flatMap(({ attempts }) => attempts.map((it) => it.text)),
  };
}

const logger = collectingLogger();
const errorLines = () => logger.lines.filter(({ level }) => level === 'error');

beforeEach(() => {
  Logger.overrideLogger(logger);
  (logger.lines as unknown[]).length = 0;
});
afterEach(() => Logger.overrideLogger(false));

describe('a second burst that overflows the publish buffer in an async serializer', () => {
  it.each([
    ['counts against its handler if the first was encoded', 'responds', true],
    ['is an outage if the first still waits for the serializer', 'hangs', false],
    ['is an outage if the first has timed out in the serializer', 'times out', false],
    ['is an outage if the serializer has rejected the first', 'rejects', false],
  ])('%s', async (_, behaviour, isBurst) => {
    const serialize = async (packet) => {
      await nextTurn();
      if (behaviour === 'rejects') throw new Error('the schema registry is down');
      return behaviour === 'responds' ? packet : new Promise(() => undefined);
    };
    const publishTimeoutMs = behaviour === 'times out' ? 20 : 60_000;
    const limits = { maxPendingPublishBytes: 10_000, publishTimeoutMs, drainTimeoutMs: 1 };
    const { client } = makeClient({ serializer: { serialize }, ...limits });
    await client.connect();
    const overflow = () =>
      Promise.all(Array.from({ length: 200 }, () => client.emitAsync('a', 1))).catch((error: unknown) => error);
    await overflow();
    if (behaviour !== 'hangs') await eventually(() => client.pending().count === 0);
    const error = await overflow();
    expect([error.code, findBacklogId([error]) !== undefined]).toEqual(['STAN_PUBLISH_BUFFER_FULL', isBurst]);
  });
});

describe('emitAsync', () => {
  it('refuses an unknown option, also in a record', async () => {
    const { client, sent } = makeClient();
    await expect(client.emitAsync('ticket:created', 1, { delay: 5_000 } as never)).rejects.toThrow(
      /"delay".*"delayMs"/,
    );
    await expect(client.emitAsync('ticket:created', new StanRecord(2, { ttl: 5 } as never))).rejects.toThrow(/"ttl"/);
    await client.emitAsync('ticket:created', 3, null as never);
    expect(sent()).toEqual(['3']);
  });

  it.each([['order-1'], [['order-1']], [5_000]])('refuses %j in place of the options', async (options) => {
    const { client } = makeClient();
    await expect(client.emitAsync('ticket:created', 1, options as never)).rejects.toMatchObject({
      code: 'STAN_INVALID_OPTION',
    });
  });

  it('resolves with the receipt once the server has stored the event', async () => {
    const { client, drivers } = makeClient({}, { acksAtOnce: false });
    const emitted = client.emitAsync('ticket:created', { id: 1 });
    await eventually(() => drivers[0]!.openAttempts.length === 1);
    drivers[0]!.openAttempts[0]!.ack();
    expect(await emitted).toEqual({ guid: 'guid-1', subject: 'ticket:created', attempts: 1 });
  });

  it.each([
    [{ id: 1 }, '{"id":1}'],
    [null, 'null'],
    [0, '0'],
    ['', '""'],
    [false, 'false'],
    [[], '[]'],
  ])('sends plain JSON without an envelope: %j', async (data, payload) => {
    const { client, sent } = makeClient();
    await client.emitAsync('ticket:created', data);
    expect(sent()).toEqual([payload]);
  });

  const circular: Record<string, unknown> = {};
  circular['self'] = circular;
  it.each([[undefined], [circular], [1n], [() => 1]])(
    'rejects data that cannot be encoded as JSON, and sends nothing',
    async (data) => {
      const { client, sent } = makeClient();
      await expect(client.emitAsync('ticket:created', data)).rejects.toBeInstanceOf(SerializationFailedError);
      expect(sent()).toEqual([]);
    },
  );

  it.each([['a b'], ['a.*'], [''], [undefined], [null], [Symbol('x')], [{ cmd: 'a.>' }]])(
    'rejects a pattern that is not a valid subject',
    async (pattern) => {
      const { client } = makeClient();
      await expect(client.emitAsync(pattern, 1)).rejects.toBeInstanceOf(InvalidSubjectError);
    },
  );

  it.each([
    ['an object without fields', {}],
    ['a RegExp', /a/],
    ['a symbol', Symbol('a')],
    ['nothing', undefined],
    ['null', null],
    ['a function', () => 'a'],
  ])('rejects a pattern that is %s, as handlers do', async (_name, pattern) => {
    const { client, drivers } = makeClient();
    await expect(client.emitAsync(pattern, 1)).rejects.toMatchObject({ code: 'STAN_INVALID_SUBJECT' });
    expect(drivers).toHaveLength(0);
  });
});

describe('emit', () => {
  it('publishes without a subscriber', async () => {
    const { client, sent } = makeClient();
    client.emit('ticket:created', 1);
    await eventually(() => sent().length === 1);
  });

  it('publishes once for any number of subscribers, and gives each the receipt', async () => {
    const { client, sent } = makeClient();
    const emitted = client.emit('ticket:created', 1);
    const receipts = await Promise.all([firstValueFrom(emitted), lastValueFrom(emitted.pipe(toArray()))]);
    expect(receipts[1]).toEqual([receipts[0]]);
    expect(await firstValueFrom(emitted.pipe(map(({ guid }) => guid)))).toBe('guid-1');
    expect(sent()).toHaveLength(1);
  });

  it('accepts null, which Nest itself rejects', async () => {
    const { client, sent } = makeClient();
    await firstValueFrom(client.emit('ticket:created', null));
    expect(sent()).toEqual(['null']);
  });

  it('passes a failure to the subscriber, and logs nothing', async () => {
    const { client, publishErrors } = makeClient();
    await expect(firstValueFrom(client.emit('a b', 1))).rejects.toBeInstanceOf(InvalidSubjectError);
    expect([publishErrors, errorLines()]).toEqual([[], []]);
  });

  it('logs and reports a failure once if there is no subscriber', async () => {
    const { client, publishErrors } = makeClient();
    client.emit('a b', { id: 7 });
    await nextTurn();
    expect(publishErrors).toEqual([
      { type: 'publishError', pattern: 'a b', data: { id: 7 }, error: expect.any(InvalidSubjectError) as Error },
    ]);
    expect(errorLines()).toHaveLength(1);
  });

  it('logs and reports a failure if the subscriber has no error callback, instead of letting rxjs end the process', async () => {
    const { client, publishErrors } = makeClient();
    const emitted = client.emit('a b', 1);
    emitted.subscribe();
    emitted.subscribe(() => undefined);
    emitted.subscribe({ complete: () => undefined });
    await nextTurn();
    expect(publishErrors).toHaveLength(1);
    expect(errorLines()).toHaveLength(1);
  });

  it('gives a late subscriber the error too', async () => {
    const { client, publishErrors } = makeClient();
    const emitted = client.emit('a b', 1);
    await nextTurn();
    await expect(firstValueFrom(emitted)).rejects.toBeInstanceOf(InvalidSubjectError);
    expect(publishErrors).toHaveLength(1);
  });
});

describe('requests', () => {
  it('open no connection if their subject is illegal', async () => {
    const { client, drivers } = makeClient();
    await expect(firstValueFrom(client.send('a b', [1, 2]))).rejects.toBeInstanceOf(InvalidSubjectError);
    expect(drivers).toEqual([]);
  });
});

describe('connecting', () => {
  it('happens with the first event, and once', async () => {
    const { client, drivers } = makeClient();
    expect(drivers).toHaveLength(0);
    await Promise.all([client.emitAsync('a', 1), client.emitAsync('a', 2), client.connect(), client.connect()]);
    expect(drivers.map(({ calls }) => calls.connect)).toEqual([1]);
  });

  it('starts at application bootstrap, without blocking it', async () => {
    const { client, drivers } = makeClient({}, { connectsAtOnce: false });
    client.onApplicationBootstrap();
    expect(drivers).toHaveLength(1);
    drivers[0]!.completeConnect();
    await client.connect();
  });

  it('that fails rejects connect() and the events emitted meanwhile, and the next event retries', async () => {
    const { client, drivers } = makeClient({}, { connectsAtOnce: false, acksAtOnce: true });
    const [connecting, emitting] = [client.connect(), client.emitAsync('a', 1)];
    const cause = new ConnectTimeoutError(['nats://127.0.0.1:4222'], 60_000);
    await nextTurn();
    drivers[0]!.failConnect(cause);
    await expect(connecting).rejects.toBe(cause);
    await expect(emitting).rejects.toMatchObject({ code: 'STAN_NOT_CONNECTED', mayBeStored: false, cause });
    await eventually(() => drivers[0]!.calls.close === 1);
    expect(await firstValueFrom(client.status)).toBe('disconnected');
    const again = client.emitAsync('a', 2);
    await nextTurn();
    drivers[1]!.completeConnect();
    expect(await again).toMatchObject({ subject: 'a' });
  });

  it('without a broker lets an event reach its own timeout first', async () => {
    const { client } = makeClient({ publishTimeoutMs: 10 }, { connectsAtOnce: false });
    await expect(client.emitAsync('a', 1)).rejects.toBeInstanceOf(PublishTimeoutError);
    await client.close();
  });

  it('that was given up after a loss rejects events until connect() is called again', async () => {
    const { client, drivers } = makeClient();
    await client.connect();
    drivers[0]!.giveUp();
    await expect(client.emitAsync('a', 1)).rejects.toBeInstanceOf(NotConnectedError);
    await client.connect();
    await client.emitAsync('a', 2);
    expect(drivers).toHaveLength(2);
    expect(drivers[0]!.listenerCount).toBe(0);
  });

  it('fails with the name of an invalid option', () => {
    expect(() => new ClientStan({ clusterId: 'c', clientId: 'bad id' })).toThrow(InvalidOptionError);
  });
});

describe('status and events', () => {
  it('follow the connection', async () => {
    const { client, drivers } = makeClient();
    const seen: StanStatus[] = [];
    client.status.subscribe((status) => seen.push(status));
    const reported: string[] = [];
    client.on('sessionLost', ({ error }) => reported.push(error.code));
    client.on('sessionRestored', ({ attempts }) => reported.push(`restored after ${attempts}`));
    await client.connect();
    drivers[0]!.loseSession();
    drivers[0]!.restoreSession();
    await client.close();
    expect(seen).toEqual(['connecting', 'connected', 'reconnecting', 'connected', 'closed']);
    expect(reported).toEqual(['STAN_SESSION_LOST', 'restored after 1']);
  });

  it("unwrap() returns the session's client, and throws without a session", async () => {
    const { client } = makeClient();
    expect(() => client.unwrap()).toThrow(NotConnectedError);
    await client.connect();
    expect(client.unwrap()).toEqual({ fakeSession: 1 });
  });

  it('a listener that throws is logged, and has no other effect', async () => {
    const { client, publishErrors } = makeClient();
    client.on('publishError', () => {
      throw new Error('listener');
    });
    client.emit('a b', 1);
    await nextTurn();
    expect(publishErrors).toHaveLength(1);
    expect(errorLines()).toHaveLength(2);
  });
});

describe('close', () => {
  it('waits for emitted events to settle, then closes the driver', async () => {
    const { client, drivers } = makeClient({}, { acksAtOnce: false });
    await client.connect();
    const emitted = client.emitAsync('a', 1);
    const closing = client.close();
    await nextTurn();
    expect(drivers[0]!.calls.close).toBe(0);
    drivers[0]!.openAttempts[0]!.ack();
    expect(await emitted).toMatchObject({ subject: 'a' });
    await closing;
    expect(drivers[0]!.calls.close).toBe(1);
    expect(drivers[0]!.listenerCount).toBe(0);
  });

  it('rejects and reports events that are unsettled after drainTimeoutMs', async () => {
    const { client } = makeClient({ drainTimeoutMs: 10 }, { acksAtOnce: false });
    await client.connect();
    const emitted = client.emitAsync('a', 1);
    const rejected = expect(emitted).rejects.toMatchObject({ code: 'STAN_CLOSED', mayBeStored: true });
    await client.close();
    await rejected;
    expect(logger.lines.some(({ text }) => text.includes('10 ms: 1 publish pending; check that the server'))).toBe(
      true,
    );
  });

  it('rejects later events without opening a connection', async () => {
    const { client, drivers } = makeClient();
    const closing = client.close();
    await expect(client.emitAsync('a', 1)).rejects.toBeInstanceOf(StanClosedError);
    await closing;
    await expect(client.emitAsync('a', 1)).rejects.toBeInstanceOf(StanClosedError);
    client.onApplicationBootstrap();
    expect(drivers).toHaveLength(0);
    expect(await firstValueFrom(client.status)).toBe('closed');
  });

  it('is idempotent, and fails a pending connect() with StanClosedError', async () => {
    const { client, drivers } = makeClient({}, { connectsAtOnce: false });
    const connecting = client.connect();
    const rejected = expect(connecting).rejects.toBeInstanceOf(StanClosedError);
    await nextTurn();
    await Promise.all([client.close(), client.close(), client.onApplicationShutdown()]);
    await rejected;
    expect(drivers[0]!.calls.close).toBe(1);
    expect(await firstValueFrom(client.status)).toBe('closed');
  });

  it('can be followed by connect(), which reopens the client', async () => {
    const { client, drivers } = makeClient();
    await client.emitAsync('a', 1);
    await client.close();
    await client.connect();
    await client.emitAsync('a', 2);
    expect(drivers).toHaveLength(2);
    await client.close();
  });

  it('wins over an earlier connect() that is still pending', async () => {
    const { client, drivers } = makeClient();
    await client.connect();
    drivers[0]!.giveUp();
    const [connecting, closing] = [client.connect(), client.close()];
    await expect(connecting).rejects.toBeInstanceOf(StanClosedError);
    await closing;
    expect(drivers.every(({ calls }) => calls.close > 0)).toBe(true);
  });
});

describe('a call after onApplicationShutdown()', () => {
  const advice = 'import StanModule before it';
  const getError = (client: ClientStan) => client.emitAsync('a', 1).then(String, String);

  it.each<[string, (client: ClientStan) => Promise<unknown>]>([
    ['emit()', (client) => firstValueFrom(client.emit('a', 1))],
    ['emitAsync()', (client) => client.emitAsync('a', 1, { id: 'one' })],
    ['send()', (client) => firstValueFrom(client.send('a', 1))],
    ['sendAsync()', (client) => client.sendAsync('a', 1)],
    ['cancel()', (client) => client.cancel('a', 'one')],
  ])('fails with advice on the order of modules: %s', async (_, call) => {
    const { client } = makeClient({ clusterId: undefined, driver: jetstream() });
    await client.onApplicationShutdown();
    const error = (await call(client).catch((thrown: unknown) => thrown)) as Error;
    expect(error).toBeInstanceOf(StanClosedError);
    expect(error).toMatchObject({ name: 'StanClosedError', code: 'STAN_CLOSED', mayBeStored: false });
    expect(error.message).toContain(advice);
    expect(error.stack).toContain(advice);
  });

  it('has no such advice if the app had called close() before', async () => {
    const { client } = makeClient();
    await Promise.all([client.close(), client.onApplicationShutdown()]);
    expect(await getError(client)).not.toContain(advice);
  });

  it('has no such advice if the client was reopened and closed since', async () => {
    const { client } = makeClient();
    await client.onApplicationShutdown();
    await client.connect();
    await client.close();
    expect(await getError(client)).not.toContain(advice);
  });
});

describe('serializers and hooks', () => {
  it('a custom serializer receives the packet and produces the payload', async () => {
    const packets: unknown[] = [];
    const serializer = { serialize: (packet: unknown) => (packets.push(packet), Buffer.from('bytes')) };
    const { client, sent } = makeClient({ serializer });
    await client.emitAsync('a', { id: 1 });
    expect(packets).toEqual([{ pattern: 'a', data: { id: 1 } }]);
    expect(sent()).toEqual(['bytes']);
  });

  it('async serializers keep the event order, whichever finishes first', async () => {
    const slow = latch<string>();
    const serializer = { serialize: (packet: unknown) => ((packet as ReadPacket).data === 1 ? slow.promise : 'fast') };
    const { client, sent } = makeClient({ serializer });
    const both = [client.emitAsync('a', 1), client.emitAsync('a', 2)];
    await nextTurn();
    expect(sent()).toEqual([]);
    slow.open('slow');
    await Promise.all(both);
    expect(sent()).toEqual(['slow', 'fast']);
  });

  it('an async serializer that fails rejects only its own event', async () => {
    const serializer = {
      serialize: async (packet: unknown) => {
        if ((packet as ReadPacket).data === 1) throw new Error('no');
        return 'yes';
      },
    };
    const { client, sent } = makeClient({ serializer });
    const [first, second] = [client.emitAsync('a', 1), client.emitAsync('a', 2)];
    await expect(first).rejects.toBeInstanceOf(SerializationFailedError);
    await second;
    expect(sent()).toEqual(['yes']);
  });

  it('close() rejects an event whose serializer never finishes', async () => {
    const serializer = { serialize: () => latch<string>().promise };
    const { client } = makeClient({ serializer, drainTimeoutMs: 10 });
    const rejected = expect(client.emitAsync('a', 1)).rejects.toBeInstanceOf(StanClosedError);
    await client.close();
    await rejected;
  });

  it('the dispatch hook sees each packet, and its metadata reaches the serializer', async ({ skip }) => {
    skip(nestMajor < 12, 'the dispatch hook is new in Nest 12');
    const packets: unknown[] = [];
    const { client } = makeClient({ serializer: { serialize: (packet) => (packets.push(packet), 'x') } });
    client.setOnDispatchHook((packet) => Object.assign(packet, { metadata: { trace: '1' } }));
    await client.emitAsync('a', 1);
    expect(packets).toEqual([{ pattern: 'a', data: 1, metadata: { trace: '1' } }]);
  });

  it('a dispatch hook that throws fails the event', async ({ skip }) => {
    skip(nestMajor < 12, 'the dispatch hook is new in Nest 12');
    const { client } = makeClient();
    client.setOnDispatchHook(() => {
      throw new Error('hook');
    });
    await expect(client.emitAsync('a', 1)).rejects.toThrow('hook');
  });
});

describe('as customClass of ClientsModule', () => {
  it('accepts the raw options', () => {
    const options = { clusterId: 'c', clientId: 'tickets-0' };
    expect(ClientProxyFactory.create({ customClass: ClientStan, options })).toBeInstanceOf(ClientStan);
  });
});

it.each([
  ['retries in the background after a lost connection', new NotConnectedError('connect'), 2],
  ['does not retry in the background if its client id is in use', new DuplicateClientIdError('tickets-0'), 1],
])('a client whose first connect has failed %s', async (_result, error, attemptCount) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const { client, drivers } = makeClient({}, { connectsAtOnce: false });
  const connecting = client.connect();
  await vi.advanceTimersByTimeAsync(0);
  drivers[0]!.failConnect(error);
  await expect(connecting).rejects.toBe(error);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(drivers).toHaveLength(attemptCount);
});
