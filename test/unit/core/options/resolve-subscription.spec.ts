import { describe, expect, it } from 'vitest';
import { InvalidOptionError, InvalidSubjectError } from '../../../../lib/core/errors/options.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import {
  assertSubscribable,
  durableQueue,
  resolveSubscriptionOptions,
} from '../../../../lib/core/options/resolve-subscription.js';

const deadLetter = { subject: 'orders:dead' };
const version = { stream: 'ticket', key: () => 'a', version: () => 0 };

function refusal(own: object, inherited: object = {}): InvalidOptionError {
  try {
    resolveSubscriptionOptions(own, inherited, { owner: 'Tickets.created' });
  } catch (error) {
    if (error instanceof InvalidOptionError) return error;
    throw error;
  }
  throw new Error('the options were taken');
}

describe('resolveSubscriptionOptions', () => {
  it('returns frozen defaults when no options are given', () => {
    const resolved = resolveSubscriptionOptions(undefined, undefined);
    expect(resolved).toEqual({
      queueGroup: undefined,
      durableName: undefined,
      startAt: 'new',
      ackMode: 'afterHandler',
      ackWaitMs: 30_000,
      maxInFlight: 64,
      concurrency: 64,
      retry: undefined,
      maxDeliveries: undefined,
      deadLetter: undefined,
      onUndecodable: 'leave',
    });
    expect(Object.isFrozen(resolved)).toBe(true);
  });

  it('prefers handler options to server options, and those to the defaults, ignoring undefined', () => {
    const own = { ackWaitMs: 5_000, maxInFlight: undefined } as unknown as StanSubscriptionOptions;
    const inherited = { ...durableQueue('orders'), ackWaitMs: 9_000, maxInFlight: 8 };
    expect(resolveSubscriptionOptions(own, inherited)).toMatchObject({
      queueGroup: 'orders',
      durableName: 'orders',
      startAt: 'first',
      ackWaitMs: 5_000,
      maxInFlight: 8,
      concurrency: 8,
      ackMode: 'afterHandler',
    });
  });

  it.each(['queueGroup', 'durableName', 'retry', 'maxDeliveries', 'deadLetter', 'lane'] as const)(
    "disables the server's default %s with false",
    (name) => {
      const inherited = { ...durableQueue('orders'), retry: {}, maxDeliveries: 3, deadLetter, lane: () => 'a' };
      expect(resolveSubscriptionOptions({}, inherited)[name]).toBeDefined();
      expect(resolveSubscriptionOptions({ [name]: false }, inherited)[name]).toBeUndefined();
    },
  );

  it('enables retry with its defaults for an empty object', () => {
    const { retry } = resolveSubscriptionOptions({ retry: {} }, undefined);
    expect(retry).toMatchObject({ attempts: 3, delayMs: 200, factor: 2, maxDelayMs: 5_000, jitter: 0.2 });
    expect(retry?.retryOn(new Error('any'))).toBe(true);
    expect(Object.isFrozen(retry)).toBe(true);
  });

  it("merges the handler's retry options over the server's, unless either is disabled", () => {
    const inherited = { retry: { attempts: 9, delayMs: 1 } };
    expect(resolveSubscriptionOptions({ retry: { delayMs: 2 } }, inherited).retry).toMatchObject({
      attempts: 9,
      delayMs: 2,
    });
    expect(resolveSubscriptionOptions({ retry: {} }, { retry: false }).retry).toMatchObject({ attempts: 3 });
  });

  it('raises the maximum retry delay when only a longer initial delay is given', () => {
    expect(resolveSubscriptionOptions({ retry: { delayMs: 9_000 } }, undefined).retry?.maxDelayMs).toBe(9_000);
  });

  it('dead-letters undecodable events by default if dead letters are configured', () => {
    expect(resolveSubscriptionOptions({ deadLetter }, undefined).onUndecodable).toBe('deadLetter');
    expect(resolveSubscriptionOptions({ deadLetter, onUndecodable: 'ack' }, undefined).onUndecodable).toBe('ack');
    expect(resolveSubscriptionOptions({ deadLetter: false }, { deadLetter }).onUndecodable).toBe('leave');
  });

  it("lowers the server's concurrency for a handler with a smaller maxInFlight", () => {
    expect(resolveSubscriptionOptions({ maxInFlight: 1 }, { concurrency: 8 }).concurrency).toBe(1);
    expect(resolveSubscriptionOptions({ maxInFlight: 8 }, { concurrency: 2 }).concurrency).toBe(2);
  });

  it('accepts maxDeliveries without deadLetter, and a durable name with ":" without a queue group', () => {
    expect(resolveSubscriptionOptions({ maxDeliveries: 5 }, undefined)).toMatchObject({
      maxDeliveries: 5,
      onUndecodable: 'leave',
    });
    expect(resolveSubscriptionOptions({ durableName: 'a:b' }, undefined).durableName).toBe('a:b');
  });

  it('neither modifies nor shares objects with its inputs', () => {
    const time = new Date(1_000);
    const own = { startAt: { time }, retry: { attempts: 2 }, deadLetter: { subject: 'orders:dead' } };
    const resolved = resolveSubscriptionOptions(own, undefined);
    expect(own).toEqual({ startAt: { time }, retry: { attempts: 2 }, deadLetter: { subject: 'orders:dead' } });
    time.setTime(2_000);
    own.retry.attempts = 7;
    own.deadLetter.subject = 'other';
    expect(resolved).toMatchObject({ startAt: { time: new Date(1_000) }, retry: { attempts: 2 }, deadLetter });
    for (const part of [resolved.startAt, resolved.retry, resolved.deadLetter])
      expect(Object.isFrozen(part)).toBe(true);
  });

  it.each([
    'new',
    'lastReceived',
    'first',
    { sequence: 1 },
    { sequence: Number.MAX_SAFE_INTEGER },
    { time: new Date(0) },
    { agoMs: 0 },
    { agoMs: 86_400_000 },
    { sequence: 5, time: undefined },
  ] as unknown as NonNullable<StanSubscriptionOptions['startAt']>[])('accepts startAt %o', (startAt) => {
    expect(resolveSubscriptionOptions({ startAt }, undefined).startAt).toEqual(startAt);
  });
});

describe('an invalid subscription option is rejected with its name and owner', () => {
  it.each<[string, unknown]>([
    ['queueGroup', ''],
    ['queueGroup', true],
    ['queueGroup', null],
    ['durableName', ' '],
    ['durableName', 7],
    ['startAt', 'last'],
    ['startAt', {}],
    ['startAt', { sequence: 1, agoMs: 1 }],
    ['startAt', { sequence: 0 }],
    ['startAt', { sequence: 1.5 }],
    ['startAt', { sequence: 'one' }],
    ['startAt', { time: new Date(Number.NaN) }],
    ['startAt', { time: '2020-01-01' }],
    ['startAt', { time: new Date('9999-01-01') }],
    ['startAt', { agoMs: -1 }],
    ['startAt', { agoMs: 1e16 }],
    ['startAt', { ago: 5 }],
    ['ackMode', 'auto'],
    ['ackMode', false],
    ['ackWaitMs', 999],
    ['ackWaitMs', 1_500],
    ['ackWaitMs', '5s'],
    ['ackWaitMs', 0],
    ['ackWaitMs', 2_147_484_000],
    ['maxInFlight', 0],
    ['maxInFlight', 1.5],
    ['maxInFlight', 2 ** 31],
    ['concurrency', 0],
    ['retry', true],
    ['retry', 3],
    ['maxDeliveries', 0],
    ['maxDeliveries', true],
    ['maxDeliveries', 2.5],
    ['deadLetter', 'orders:dead'],
    ['deadLetter', true],
    ['onUndecodable', 'drop'],
    ['lane', 'id'],
    ['lane', true],
    ['lane', null],
    ['version', true],
    ['inbox', 'header'],
  ])('%s: %o', (option, value) => {
    const error = refusal({ [option]: value });
    expect(error).toMatchObject({ option, owner: 'Tickets.created' });
    expect(error.message).toContain(`option "${option}" of Tickets.created: expected `);
  });

  it.each([
    ['concurrency', 65, 'at most maxInFlight (64)', 'lower concurrency, or raise maxInFlight'],
    ['onUndecodable', 'deadLetter', '"leave" or "ack"', 'use "leave" or "ack"'],
  ])('%s: %o conflicts with a default, so the message ends with the remedy', (option, value, expected, remedy) => {
    const error = refusal({ [option]: value });
    const received = JSON.stringify(value);
    expect(error).toMatchObject({ option, expected, received, owner: 'Tickets.created' });
    expect(error.message).toMatch(
      new RegExp(`^option "${option}" of Tickets.created is ${received}, but .*${remedy}$`),
    );
  });

  it.each<[string, unknown]>([
    ['attempts', 0],
    ['delayMs', -1],
    ['factor', 0.5],
    ['factor', Infinity],
    ['maxDelayMs', 100],
    ['maxDelayMs', -1],
    ['jitter', 2],
    ['retryOn', 'always'],
  ])('retry.%s: %o', (option, value) => {
    expect(refusal({ retry: { [option]: value } }).option).toBe(`retry.${option}`);
  });

  it.each<[string, object]>([
    ['version.stream', { stream: undefined }],
    ['version.stream', { stream: '' }],
    ['version.stream', { stream: 'x'.repeat(201) }],
    ['version.key', { key: undefined }],
    ['version.key', { key: 'id' }],
    ['version.version', { version: undefined }],
    ['version.version', { version: 7 }],
    ['version.first', { first: -1 }],
    ['version.first', { first: 1.5 }],
    ['version.mode', { mode: 'some' }],
    ['version.unknownKey', { unknownKey: 'last' }],
    ['version.waitMs', { waitMs: -1 }],
    ['version.waitMs', { waitMs: 15_000 }],
    ['version.gapWarnMs', { gapWarnMs: 0 }],
    ['version.versions', { versions: 7 }],
  ])('%s: %o', (option, change) => {
    expect(refusal({ version: { ...version, ...change } }).option).toBe(option);
  });

  it.each<[string, object]>([
    ['inbox.id', {}],
    ['inbox.id', { id: 'headers' }],
    ['inbox.id', { id: 7 }],
    ['inbox.consumer', { id: 'header', consumer: '' }],
    ['inbox.consumer', { id: 'header', consumer: 'x'.repeat(201) }],
  ])('%s: %o', (option, inbox) => {
    expect(refusal({ inbox }).option).toBe(option);
  });

  it.each([{}, { subject: '' }, { subject: 'a.*' }, { subject: 7 }])('deadLetter.subject: %o', (given) => {
    expect(refusal({ deadLetter: given }).option).toBe('deadLetter.subject');
  });

  it.each<[object, string, string]>([
    [{ ackWait: 5 }, 'ackWait', 'ackWaitMs'],
    [{ queue: 'x' }, 'queue', 'queueGroup'],
    [{ durable: 'x' }, 'durable', 'durableName'],
    [{ maxInflight: 5 }, 'maxInflight', 'maxInFlight'],
    [{ retry: { attempt: 2 } }, 'retry.attempt', 'attempts'],
    [{ deadLetter: { subjcet: 'x' } }, 'deadLetter.subjcet', 'subject'],
  ])('%o: an unknown name, with the closest known name suggested', (options, option, nearest) => {
    expect(refusal(options)).toMatchObject({ option, nearest });
  });

  it('a server-level option is named by its path in the server options', () => {
    expect(refusal({}, { ackWaitMs: 1 })).toMatchObject({ option: 'subscription.ackWaitMs', owner: undefined });
    expect(refusal({}, { retry: { attempts: 0 } }).option).toBe('subscription.retry.attempts');
  });

  it.each<[string, object, object]>([
    ['durableName', { durableName: 'a:b', queueGroup: 'orders' }, {}],
    ['durableName', { durableName: 'a:b' }, { queueGroup: 'orders' }],
    ['retry', { ackMode: 'onDelivery', retry: {} }, {}],
    ['retry', { ackMode: 'onDelivery' }, { retry: {} }],
    ['maxDeliveries', { ackMode: 'onDelivery', maxDeliveries: 2 }, {}],
    ['maxDeliveries', { ackMode: 'onArrival', maxDeliveries: 2 }, {}],
    ['deadLetter', { ackMode: 'onDelivery', deadLetter }, {}],
    ['onUndecodable', { onUndecodable: 'deadLetter', deadLetter: false }, { deadLetter }],
    ['inbox', { inbox: { id: 'header' } }, { version }],
    ['inbox', { version }, { inbox: { id: 'header' } }],
    ['ackMode', { version, ackMode: 'manual' }, {}],
    ['ackMode', { inbox: { id: 'delivery' } }, { ackMode: 'onDelivery' }],
    ['ackMode', { inbox: { id: 'delivery' } }, { ackMode: 'onArrival' }],
    ['version.waitMs', { version: { ...version, waitMs: 500 }, ackWaitMs: 1_000 }, {}],
    ['version.waitMs', { ackWaitMs: 1_000 }, { version: { ...version, waitMs: 500 } }],
    ['singleActive', { singleActive: true, concurrency: 1 }, {}],
    ['singleActive', { singleActive: true }, durableQueue('orders')],
    ['singleActive', { singleActive: true, lane: String, ackMode: 'onDelivery' }, durableQueue('orders')],
    ['singleActive', { singleActive: true, lane: String, ackMode: 'onArrival' }, durableQueue('orders')],
    ['concurrency', { concurrency: 9 }, { maxInFlight: 8 }],
    ['concurrency', {}, { concurrency: 9, maxInFlight: 8 }],
  ])('%s conflicts when %o overrides %o', (option, own, inherited) => {
    expect(refusal(own, inherited)).toMatchObject({ option, owner: 'Tickets.created' });
  });
});

describe('assertSubscribable', () => {
  const fixed = { clientId: 'orders-0', clientIdIsGenerated: false };
  const random = { clientId: 'orders-x1', clientIdIsGenerated: true };
  const where = 'Tickets.created';
  const subject = 'ticket:created';
  const resolve = (options: StanSubscriptionOptions) => resolveSubscriptionOptions(options, undefined);

  it('accepts a durable with a fixed client id, and a durable queue or a plain subscription with any id', () => {
    for (const [options, connection] of [
      [{ durableName: 'd' }, fixed],
      [durableQueue('orders'), random],
      [{}, random],
    ] as const) {
      expect(() => {
        assertSubscribable({ subject, subscription: resolve(options), connection, where });
      }).not.toThrow();
    }
  });

  it('rejects a durable without a queue group if the client id is random', () => {
    const check = () => {
      assertSubscribable({ subject, subscription: resolve({ durableName: 'd' }), connection: random, where });
    };
    expect(check).toThrow(InvalidOptionError);
    expect(check).toThrow(/option "clientId" of Tickets.created.*durableName "d"/);
  });

  it('rejects an invalid subject', () => {
    expect(() => {
      assertSubscribable({ subject: 'a.>', subscription: resolve({}), connection: fixed });
    }).toThrow(InvalidSubjectError);
  });

  it('rejects singleActive on NATS Streaming', () => {
    const subscription = resolve({ ...durableQueue('orders'), singleActive: true, concurrency: 1 });
    expect(() => {
      assertSubscribable({ subject, subscription, connection: fixed, where });
    }).toThrow(/"singleActive" of.*not supported on NATS Streaming.*the option version/);
  });

  it('rejects a dead-letter subject that the handler itself subscribes to', () => {
    const subscription = resolve({ deadLetter: { subject } });
    expect(() => {
      assertSubscribable({ subject, subscription, connection: fixed, where });
    }).toThrow(/"deadLetter.subject" of/);
  });
});
