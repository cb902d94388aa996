import { Logger } from '@nestjs/common';
import type { LoggerService } from '@nestjs/common';
import type { MessageHandler } from '@nestjs/microservices';
import { NEVER, concat, from, of, throwError } from 'rxjs';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { SubscribeFailedError } from '../../../lib/core/errors/connection.js';
import {
  NonRetriableException,
  RetryLaterException,
  ServerStan,
  StanContext,
  replaySubject,
} from '../../../lib/index.js';
import type { HandlerErrorEvent, StanServerOptions, StanStatus } from '../../../lib/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { FakeDriver } from '../../support/fake-driver.js';
import { settled } from '../../support/fake-clock.js';
import { hasProcessingHooks } from '../../support/nest-version.js';
import { withDurableChoice } from '../../support/stan-app.js';

const lines: string[] = [];
const collect =
  (level: string) =>
  (message: unknown): void => {
    lines.push(`${level} ${String(message)}`);
  };
const collectingLogger: LoggerService = {
  log: collect('log'),
  warn: collect('warn'),
  error: collect('error'),
  debug: () => undefined,
};

beforeEach(() => {
  lines.length = 0;
  Logger.overrideLogger(collectingLogger);
});
afterEach(() => Logger.overrideLogger(false));

interface Started {
  readonly server: ServerStan;
  readonly driver: FakeDriver;
}

function makeServer(options: Partial<StanServerOptions> = {}): Started {
  const driver = new FakeDriver({ acksAtOnce: true });
  const server = new ServerStan(
    { clusterId: 'test-cluster', clientId: 'orders-0', ...withDurableChoice(options) },
    () => driver,
  );
  cleanUpAfterTest(() => server.close());
  return { server, driver };
}

async function startServer(
  handlers: Record<string, (data: unknown, context: StanContext) => unknown>,
  options: Partial<StanServerOptions> = {},
): Promise<Started> {
  const started = makeServer(options);
  for (const [subject, handler] of Object.entries(handlers))
    started.server.addHandler(subject, nestHandler(handler), true);
  await listen(started.server);
  return started;
}

/** Handlers reach a transport as async functions, whatever the method was. */
function nestHandler(handler: (data: unknown, context: StanContext) => unknown): MessageHandler {
  return async (data: unknown, context: StanContext) => handler(data, context);
}

async function listen(server: ServerStan): Promise<void> {
  let failure: unknown;
  await server.listen((error) => (failure = error));
  if (failure instanceof Error) throw failure;
}

describe('an observable that a handler returns', () => {
  it.each([
    ['with no value', of(), 1],
    ['with many values', from([1, 2, 3]), 1],
    [
      'that errors after a value',
      concat(
        of(1),
        throwError(() => new Error('late')),
      ),
      0,
    ],
    ['that never completes', concat(of(1), NEVER), 0],
  ])('%s settles the event on completion only', async (_name, stream, acks) => {
    const { driver } = await startServer({ 'ticket:created': () => stream }, { drainTimeoutMs: 1 });
    const message = driver.subscriptionOf('ticket:created').deliver();
    await settled();
    expect(message!.acks).toBe(acks);
  });
});

describe('a handler that throws a non-Error', () => {
  const circular: { self?: unknown } = {};
  circular.self = circular;

  it.each([
    ['a circular object', circular],
    ['a bigint', 7n],
    ['nothing', undefined],
    ['a symbol', Symbol('no')],
  ])('fails normally, and frees its slot for the next event: %s', async (_, thrown) => {
    const seen: number[] = [];
    const { driver } = await startServer(
      {
        'ticket:created': (data) => {
          seen.push(data as number);
          // eslint-disable-next-line @typescript-eslint/only-throw-error -- handlers do
          if (data === 1) throw thrown;
        },
      },
      { subscription: { maxInFlight: 1 } },
    );
    const failed = driver.subscriptionOf('ticket:created').deliver({ data: '1' });
    await settled();
    driver.subscriptionOf('ticket:created').deliver({ data: '2' });
    await settled();
    expect([seen, failed!.acks]).toEqual([[1, 2], 0]);
    expect(lines.filter((line) => line.startsWith('error') && line.includes('left for redelivery'))).toHaveLength(1);
  });
});

describe('processing hooks', () => {
  it('may start the handler later; the event is acked only after it', async ({ skip }) => {
    skip(!hasProcessingHooks, 'this version of Nest has no processing hooks');
    const { server, driver } = makeServer();
    let ran = false;
    let start: (() => unknown) | undefined;
    const ended: unknown[] = [];
    server.addHandler(
      'ticket:created',
      nestHandler(() => (ran = true)),
      true,
    );
    server.setOnProcessingStartHook((_transportId, _context, done) => (start = done));
    server.setOnProcessingEndHook((_transportId, context) => ended.push(context));
    await listen(server);
    const message = driver.subscriptionOf('ticket:created').deliver();
    await settled();
    expect([ran, message!.acks]).toEqual([false, 0]);
    start!();
    await settled();
    expect([ran, message!.acks, ended.length]).toEqual([true, 1, 1]);
    expect(ended[0]).toBeInstanceOf(StanContext);
  });

  it('that reject before done fail the run, and a later done does not start the handler', async ({ skip }) => {
    skip(!hasProcessingHooks, 'this version of Nest has no processing hooks');
    let runs = 0;
    const { server, driver } = await startServer({ 'ticket:created': () => (runs += 1) });
    let start: (() => unknown) | undefined;
    const hook = (_transportId: unknown, _context: unknown, done: () => unknown): Promise<never> => {
      start = done;
      return Promise.reject(new Error('no tenant'));
    };
    server.setOnProcessingStartHook(hook as never);
    const message = driver.subscriptionOf('ticket:created').deliver();
    await settled();
    await start!();
    expect([runs, message!.acks]).toEqual([0, 0]);
    expect(lines.filter((line) => line.includes('no tenant'))).toEqual([
      expect.stringContaining('left for redelivery'),
    ]);
  });

  it('that start a handler without awaiting it do not see its failure', async ({ skip }) => {
    skip(!hasProcessingHooks, 'this version of Nest has no processing hooks');
    const { server, driver } = makeServer();
    server.addHandler(
      'ticket:created',
      nestHandler(() => Promise.reject(new Error('no'))),
      true,
    );
    const reported: unknown[] = [];
    const hook = (_transportId: unknown, _context: unknown, done: () => Promise<unknown>): void => {
      void done().finally(() => reported.push('done'));
    };
    server.setOnProcessingStartHook(hook);
    await listen(server);
    const message = driver.subscriptionOf('ticket:created').deliver();
    await settled();
    expect([reported, message!.acks]).toEqual([['done'], 0]);
  });

  it('that reject together with the handler leave the event unacked, with no other effect', async ({ skip }) => {
    skip(!hasProcessingHooks, 'this version of Nest has no processing hooks');
    const { server, driver } = makeServer();
    server.addHandler(
      'ticket:created',
      nestHandler(() => Promise.reject(new Error('no'))),
      true,
    );
    const hook = async (_transportId: unknown, _context: unknown, done: () => Promise<unknown>): Promise<void> => {
      await done();
    };
    server.setOnProcessingStartHook(hook as never);
    await listen(server);
    const message = driver.subscriptionOf('ticket:created').deliver();
    await settled();
    expect(message!.acks).toBe(0);
  });
});

describe('on()', () => {
  it('reports each failure with its cause, and continues when a listener throws or rejects', async () => {
    const { server, driver } = await startServer({ 'ticket:created': () => Promise.reject(new Error('no')) });
    const events: HandlerErrorEvent[] = [];
    server.on('handlerError', () => {
      throw new Error('listener');
    });
    const asyncListener: () => unknown = () => Promise.reject(new Error('async listener'));
    server.on('handlerError', asyncListener);
    server.on('handlerError', (event) => events.push(event));
    driver.subscriptionOf('ticket:created').deliver();
    await settled();
    expect(events).toMatchObject([{ subject: 'ticket:created', sequence: 1, next: 'redelivery' }]);
    expect(lines.filter((line) => line.includes('a listener of on() failed'))).toHaveLength(2);
  });
});

describe('the log', () => {
  it('reports a poison event only at its 1st, 2nd, 4th and 8th delivery', async () => {
    const { driver } = await startServer({ 'ticket:created': () => Promise.reject(new Error('poison')) });
    for (let redeliveryCount = 0; redeliveryCount < 10; redeliveryCount += 1) {
      driver.subscriptionOf('ticket:created').deliver({ sequence: 1, redeliveryCount });
      await settled();
    }
    const reported = lines.filter((line) => line.includes('poison')).map((line) => /delivery (\d+)/.exec(line)?.[1]);
    expect(reported).toEqual(['1', '2', '4', '8']);
  });

  it('reports a deferred event as a warning, not an error', async () => {
    const later = new RetryLaterException(1_000, 'its seat is not known yet');
    const { driver } = await startServer({ 'ticket:created': () => Promise.reject(later) });
    driver.subscriptionOf('ticket:created').deliver();
    await settled();
    const reported = lines.filter((line) => line.includes('its seat is not known yet'));
    expect(reported.map((line) => line.split(' ')[0])).toEqual(['warn']);
  });

  it('reports an abandoned event with its cause, at the same growing intervals', async () => {
    const { driver } = await startServer(
      { 'ticket:created': () => Promise.reject(new Error('poison')) },
      { subscription: { maxDeliveries: 2 } },
    );
    for (let redeliveryCount = 0; redeliveryCount < 10; redeliveryCount += 1) {
      driver.subscriptionOf('ticket:created').deliver({ sequence: 1, redeliveryCount });
      await settled();
    }
    const reported = lines.filter((line) => line.includes('poison')).map((line) => /delivery (\d+)/.exec(line)?.[1]);
    expect(reported).toEqual(['1', '2', '4', '8']);
    expect(lines.at(-1)).toBe(
      'warn @EventPattern(\'ticket:created\') (handler 1): event 1 of "ticket:created" is not retried by this process ' +
        'and stays pending on the server (delivery 8): Error: poison',
    );
  });
});

describe('status', () => {
  it('emits connection changes as they happen', async () => {
    const { server, driver } = makeServer();
    const seen: StanStatus[] = [];
    server.status.subscribe((status) => seen.push(status));
    await listen(server);
    driver.loseSession();
    driver.restoreSession();
    await server.close();
    expect(seen).toEqual(['connecting', 'connected', 'reconnecting', 'connected', 'closed']);
  });
});

describe('a start that fails', () => {
  it('closes what it opened, and passes on the error', async () => {
    const { server, driver } = makeServer();
    driver.subscribeErrors.push(new SubscribeFailedError('ticket:created', 'stan: too many subscriptions'));
    server.addHandler(
      'ticket:created',
      nestHandler(() => undefined),
      true,
    );
    await expect(listen(server)).rejects.toMatchObject({ code: 'STAN_SUBSCRIBE_FAILED' });
    expect(driver.calls.close).toBe(1);
  });

  it('is aborted by an earlier close(), as when an app is closed while it starts', async () => {
    const { server, driver } = makeServer();
    await server.close();
    await expect(listen(server)).rejects.toMatchObject({ code: 'STAN_CLOSED' });
    expect(driver.calls.connect).toBe(0);
  });

  it('subscribes nothing if the app begins to shut down while it connects', async () => {
    const driver = new FakeDriver({ connectsAtOnce: false });
    const server = new ServerStan(
      { clusterId: 'test-cluster', clientId: 'orders-0', subscription: { durableName: false } },
      () => driver,
    );
    server.addHandler(
      'ticket:created',
      nestHandler(() => undefined),
      true,
    );
    const listening = listen(server);
    await settled();
    await server.serverLifecycle.appShutdown.beforeLifecycleHooks();
    driver.completeConnect();
    await expect(listening).rejects.toMatchObject({ code: 'STAN_CLOSED' });
    expect(driver.subscriptions).toEqual([]);
  });

  it('names both handlers that would share a subscription on the server, before connecting', async () => {
    const { server, driver } = makeServer({ subscription: { queueGroup: 'orders', durableName: 'orders' } });
    server.addHandler(
      'ticket:created',
      nestHandler(() => 1),
      true,
    );
    server.addHandler(
      'ticket:created',
      nestHandler(() => 2),
      true,
    );
    await expect(listen(server)).rejects.toThrow(/\(handler 1\) and .*\(handler 2\) both handle "ticket:created"/);
    expect(driver.calls.connect).toBe(0);
  });

  it('is not caused by handlers on one subject that each receive every event', async () => {
    const { server, driver } = makeServer();
    server.addHandler(
      'ticket:created',
      nestHandler(() => 1),
      true,
    );
    server.addHandler(
      'ticket:created',
      nestHandler(() => 2),
      true,
    );
    await listen(server);
    expect(driver.subscriptions).toHaveLength(2);
  });
});

describe('on()', () => {
  it.each([
    ['error', 'did you mean "handlerError"?'],
    ['sessionlost', 'did you mean "sessionLost"?'],
    ['handlerErrors', 'did you mean "handlerError"?'],
    ['publishError', 'one of connectAttemptFailed, '],
    ['constructor', 'one of connectAttemptFailed, '],
    [Symbol('x'), 'one of connectAttemptFailed, '],
  ])("warns about a listener for an event that is never emitted, as in Nest's docs: %s", (name, hint) => {
    const { server } = makeServer();
    server.on(name as never, (() => undefined) as never);
    expect(lines).toEqual([expect.stringContaining(`warn on("${String(name)}"): this transport has no such event`)]);
    expect(lines[0]).toContain(hint);
  });

  it('rejects a listener that is not a function', () => {
    const { server } = makeServer();
    expect(() => server.on('sessionLost', undefined as never)).toThrow(
      'option "listener" of ServerStan.on("sessionLost"): expected a function, got undefined',
    );
  });
});

describe('unwrap()', () => {
  it("returns the session's client, and throws a typed error without a session", async () => {
    const { server } = makeServer();
    expect(() => server.unwrap()).toThrow(expect.objectContaining({ code: 'STAN_NOT_CONNECTED' }));
    await listen(server);
    expect(server.unwrap()).toEqual({ fakeSession: 1 });
  });
});

describe('a replayed dead letter', () => {
  const subscription = { queueGroup: 'orders', durableName: 'orders', deadLetter: { subject: 'orders:dead' } };

  /** Fails an event permanently, and returns the published dead letter. */
  async function failOnce({ driver }: Started): Promise<Uint8Array> {
    driver.subscriptionOf('ticket:created').deliver({ sequence: 41, data: '{"id":7}' });
    await settled();
    return driver.attempts.at(-1)!.data;
  }

  it('runs only the handler that failed, with the original event', async () => {
    const seen: unknown[] = [];
    const started = await startServer(
      {
        'ticket:created': (data, context) => {
          seen.push([data, context.getSubject(), context.getSequence(), context.getRawData().toString()]);
          if (seen.length === 1) throw new NonRetriableException('no');
        },
      },
      { subscription },
    );
    const deadLetter = await failOnce(started);
    const replay = started.driver.subscriptionOf(replaySubject('orders:dead')).deliver({ data: deadLetter });
    await settled();
    expect(seen).toEqual([
      [{ id: 7 }, 'ticket:created', 41, '{"id":7}'],
      [{ id: 7 }, 'ticket:created', 41, '{"id":7}'],
    ]);
    expect(replay!.acks).toBe(1);
  });

  it('is dead-lettered as the original event when it fails again, with the new cause and the total deliveries', async () => {
    let tries = 0;
    const started = await startServer(
      {
        'ticket:created': () => {
          tries += 1;
          throw new NonRetriableException(`failure ${String(tries)}`);
        },
      },
      { subscription },
    );
    const deadLetter = await failOnce(started);
    started.driver.subscriptionOf(replaySubject('orders:dead')).deliver({ data: deadLetter });
    await settled();
    expect(JSON.parse(started.driver.attempts.at(-1)!.text)).toMatchObject({
      subject: 'ticket:created',
      sequence: 41,
      deliveries: 2,
      error: { message: 'failure 2' },
      payload: { data: '{"id":7}' },
    });
  });

  it('is received without a durable if the service is named by a client id that changes at each start', async () => {
    const { driver } = await startServer(
      { 'ticket:created': () => undefined },
      { clientId: () => 'orders-x7', subscription: { deadLetter: { subject: 'orders:dead' } } },
    );
    const { request } = driver.subscriptionOf(replaySubject('orders:dead'));
    expect(request).toMatchObject({ queueGroup: undefined, durableName: undefined, startAt: 'new' });
  });

  it.each(['{}', 'not json'])('is left to the service that dead-lettered it, readable or not: %s', async (data) => {
    let runs = 0;
    const started = await startServer({ 'ticket:created': () => (runs += 1) }, { subscription });
    const deadLetter = JSON.stringify({
      version: 1,
      subject: 'ticket:created',
      sequence: 1,
      timestamp: '2026-01-01T00:00:00.000Z',
      deliveries: 1,
      failedAt: '2026-01-01T00:00:00.000Z',
      error: { name: 'Error', message: 'no' },
      handler: 'Other.created',
      service: 'payments',
      clientId: 'payments-0',
      payload: { encoding: 'utf8', data },
    });
    const replay = started.driver.subscriptionOf(replaySubject('orders:dead')).deliver({ data: deadLetter });
    await settled();
    expect([runs, replay!.acks, started.driver.attempts]).toEqual([0, 1, []]);
  });
});

it('says that the date in startAt is invalid', () => {
  expect(() => makeServer({ subscription: { startAt: { time: new Date('') } } })).toThrow(
    'got { time: an invalid Date }',
  );
});

it.each([
  [{ time: '2026-01-01' }, '{ time: a Date'],
  [{ sequence: 'last' }, '{ sequence: a whole number'],
  [{ agoMs: '1h' }, '{ agoMs: a whole number'],
])('names the expected type if startAt is %o', (startAt, expected) => {
  expect(() => makeServer({ subscription: { startAt } })).toThrow(expected);
});
