// The ledger over a driver whose streams store several subjects each.
import { describe, expect, it } from 'vitest';
import type { PublishSchedule, StreamRoute } from '../../../../lib/core/driver/driver.js';
import type { StanError } from '../../../../lib/core/errors/base.js';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import { StanPublishOptions } from '../../../../lib/core/options/publish.js';
import { getDefaults } from '../../../../lib/core/options/read-options.js';
import { PublishLedger } from '../../../../lib/core/publishing/publish-ledger.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';

/** The stream of a subject is its first token. Lookups wait until the test ends them. */
async function setUp(options = {}, { isPartial = false, isConnected = true } = {}) {
  const cache = new Map<string, StreamRoute>();
  const lookups: { subject: string; end: (error?: StanError) => Promise<void> }[] = [];
  const toStream = (subject: string) => subject.split('.')[0]!;
  const streamRouter = {
    version: 0,
    getStream: (subject: string) => cache.get(isPartial ? subject : toStream(subject)),
    lookUp: (subject: string) =>
      new Promise<StanError | undefined>((resolve) => {
        const end = (error?: StanError) => {
          if (error === undefined) {
            cache.set(isPartial ? subject : toStream(subject), { name: toStream(subject), isPartial });
            if (!isPartial) streamRouter.version += 1;
          }
          resolve(error);
          return settled();
        };
        lookups.push({ subject, end });
      }),
  };
  const clock = new FakeClock();
  const driver = Object.assign(new FakeDriver({ ordersAcksBySubject: true }), { streamRouter });
  const ledger = new PublishLedger({ driver, clock, options: { ...getDefaults(StanPublishOptions), ...options } });
  if (isConnected) await driver.connect();
  const errors = new Map<string, StanError>();
  const publish = (subject: string, text = subject, schedule?: PublishSchedule) => {
    const settle = (error: StanError | undefined) => error && errors.set(text, error);
    ledger.publish(subject, Buffer.from(text), { settle }, '', undefined, schedule);
  };
  const publishAll = (...subjects: string[]) => subjects.forEach((subject) => publish(subject));
  const sent = () => driver.attempts.map(({ text }) => text);
  return { cache, clock, driver, ledger, lookups, errors, publish, publishAll, sent };
}

const transient = new PublishRefusedError('a.1', 'no leader', { retryable: true });

describe('publishes to one stream', () => {
  it('are sent in call order, whichever lookup ends first', async () => {
    const { lookups, publishAll, sent } = await setUp();
    publishAll('a.1', 'a.2', 'a.1', 'a.3');
    expect(lookups.map(({ subject }) => subject)).toEqual(['a.1', 'a.2', 'a.3']);
    const ended = lookups[2]!.end();
    // The stream is cached, but the ledger has not seen the lookup end yet.
    publishAll('a.4');
    await ended;
    expect(sent()).toEqual(['a.1', 'a.2', 'a.1', 'a.3', 'a.4']);
  });

  it('are probed while one after the other times out', async () => {
    const options = { ackTimeoutMs: 1_000, publishTimeoutMs: 10_050 };
    const { clock, lookups, errors, publish, sent } = await setUp(options);
    for (let index = 0; index < 100; index += 1) {
      publish('a.1', `event ${index}`);
      await clock.advance(100);
    }
    await lookups[0]!.end();
    expect(sent()).toHaveLength(100);
    await clock.advance(1_500);
    expect(errors.size).toBeGreaterThan(10);
    expect(sent()).toHaveLength(101);
  });

  it('keep call order if only the name of the stream can be looked up', async () => {
    const { lookups, publishAll, sent } = await setUp({}, { isPartial: true });
    publishAll('a.1', 'a.2');
    await lookups[1]!.end();
    publishAll('a.2');
    expect(sent()).toEqual([]);
    await lookups[0]!.end();
    expect(sent()).toEqual(['a.1', 'a.2', 'a.2']);
  });

  it('are looked up again if their stream was evicted while they waited', async () => {
    const { cache, lookups, publishAll, sent } = await setUp({}, { isPartial: true });
    publishAll('a.1', 'a.2');
    await lookups[1]!.end();
    cache.clear();
    await lookups[0]!.end();
    await lookups[2]!.end();
    expect(sent()).toEqual(['a.1', 'a.2']);
  });

  it('keep call order behind a full window and across a reconnect', async () => {
    const { driver, lookups, publish, sent } = await setUp({ maxPublishInFlight: 3 });
    for (const [index, subject] of ['a.x', 'a.y', 'a.x', 'a.x', 'a.x', 'a.y'].entries()) publish(subject, `${index}`);
    await lookups[0]!.end();
    driver.emit({ type: 'transportRestored' });
    driver.acksAtOnce = true;
    for (const attempt of driver.openAttempts) attempt.ack();
    await settled();
    expect(sent().join('')).toBe('012012345');
  });

  it('share one probe and two timers, however many subjects stall', async () => {
    const { clock, driver, lookups, publish } = await setUp();
    for (let id = 0; id < 300; id += 1) publish(`a.${id}`);
    expect(lookups).toHaveLength(16);
    await lookups[0]!.end();
    await clock.advance(3_000);
    expect([driver.attempts.length, driver.calls.checkServer]).toEqual([301, 1]);
    // The third is the idle timer of the lookups.
    expect(clock.pendingCount()).toBeLessThanOrEqual(3);
  });

  it('send a replacement only after the delayed event that it replaces is acked', async () => {
    const { driver, lookups, publish, sent } = await setUp();
    publish('a.1', 'first', { atMs: 1, id: 'x' });
    publish('a.2', 'other subject', { atMs: 1, id: 'x' });
    publish('a.1', 'second', { atMs: 2, id: 'x' });
    await lookups[0]!.end();
    expect(sent()).toEqual(['first', 'other subject']);
    driver.openAttempts[0]!.ack();
    expect(sent()).toEqual(['first', 'other subject', 'second']);
  });
});

describe('a lookup', () => {
  it('does not block other streams', async () => {
    const { lookups, publishAll, sent } = await setUp();
    publishAll('a.1', 'b.1');
    await lookups[1]!.end();
    publishAll('b.2');
    expect(sent()).toEqual(['b.1', 'b.2']);
  });

  it('starts once there is a connection', async () => {
    const { driver, lookups, publishAll } = await setUp({}, { isConnected: false });
    publishAll('a.1');
    expect(lookups).toEqual([]);
    await driver.connect();
    expect(lookups).toHaveLength(1);
  });

  it('that fails permanently fails the publishes to its subject only', async () => {
    const { ledger, lookups, errors, publish, sent } = await setUp();
    for (const [text, subject] of Object.entries({ one: 'a.1', two: 'b.1', three: 'a.1' })) publish(subject, text);
    await lookups[0]!.end(new PublishRefusedError('a.1', 'no stream'));
    await lookups[1]!.end();
    expect([[...errors.keys()], sent(), ledger.pendingCount]).toEqual([['one', 'three'], ['two'], 1]);
  });

  it('that fails transiently is repeated once per ackTimeoutMs, and is the cause of the timeout', async () => {
    const { clock, ledger, lookups, errors, publish } = await setUp({ publishTimeoutMs: 4_000 });
    publish('a.1', 'one');
    await lookups[0]!.end(transient);
    publish('a.1', 'two');
    await clock.advance(500);
    await lookups[1]!.end(transient);
    await clock.advance(1_999);
    expect(lookups).toHaveLength(2);
    await clock.advance(1_501);
    expect(lookups).toHaveLength(3);
    const timeout = { code: 'STAN_PUBLISH_TIMEOUT', mayBeStored: false, cause: transient };
    expect([...errors.values()]).toMatchObject([timeout, timeout]);
    expect([ledger.pendingBytes, clock.keepsProcessAlive]).toEqual([0, false]);
  });

  it('leaves nothing behind when the ledger is closed', async () => {
    const { clock, ledger, lookups, errors, publishAll, sent } = await setUp();
    publishAll('a.1', 'b.1');
    await lookups[0]!.end(transient);
    ledger.close();
    await lookups[1]!.end();
    expect([...errors.values()].map(({ code }) => code)).toEqual(['STAN_CLOSED', 'STAN_CLOSED']);
    expect([sent(), clock.pendingCount()]).toEqual([[], 0]);
  });
});

describe('maxPendingPublishBytes', () => {
  it('counts long subjects', async () => {
    const { ledger, publish } = await setUp();
    publish(`a.${'x'.repeat(1_062)}`, '');
    expect(ledger.pendingBytes).toBe(256 + 1_000);
  });

  it('counts the queues beyond the first thousand', async () => {
    const { cache, ledger, errors, publish } = await setUp({ maxPendingPublishBytes: 1_000_000 });
    for (let id = 0; id < 3_000; id += 1) {
      cache.set(`s${id}`, { name: `s${id}`, isPartial: false });
      publish(`s${id}`);
    }
    await settled();
    expect(ledger.pendingCount).toBeLessThan(1_400);
    expect(errors.get('s2999')).toMatchObject({ code: 'STAN_PUBLISH_BUFFER_FULL' });
  });
});

it('does not count the broker as acking while the lookup of a stream has no reply', async () => {
  const { ledger, lookups, publish } = await setUp();
  publish('orders.placed');
  expect(ledger.isBrokerAcking()).toBe(false);
  await lookups[0].end();
  expect(ledger.isBrokerAcking()).toBe(true);
});
