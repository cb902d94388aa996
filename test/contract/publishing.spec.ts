// @module-tag slow
import { Logger } from '@nestjs/common';
import type { ClientStan, PublishReceipt } from 'nestjs-stan';
import { PayloadTooLargeError, PublishBufferFullError, StanError, uniqueClientId } from 'nestjs-stan';
import type { Stan } from 'node-nats-streaming';
import { describe, expect, it } from 'vitest';
import type { Contract } from '../support/contract.js';
import { contract, listenerFor, Recorder, upTo } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { collectingLogger, startUnconnectedClient } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, nextTurn, quietFor } from '../support/wait.js';

/** Sends the data unchanged, so that the test controls every byte. */
const asItIs = { serialize: (packet: unknown) => (packet as { data: Buffer }).data };

interface Outcome {
  readonly id: number;
  readonly receipt?: PublishReceipt;
  readonly error?: StanError;
}

/** Emits all ids concurrently, and returns the outcome of each. */
function emitIds(client: ClientStan, subject: string, ids: readonly number[]): Promise<Outcome>[] {
  return ids.map((id) =>
    client.emitAsync(subject, id).then(
      (receipt): Outcome => ({ id, receipt }),
      (error: unknown): Outcome => ({ id, error: error as StanError }),
    ),
  );
}

/** The ids in the channel, in stored order. */
async function storedIds(t: Contract, subject: string): Promise<number[]> {
  const expected = await t.broker.facts.storedCount(subject);
  const messages = expected === 0 ? [] : await (await t.rawClient()).readAll(subject, expected);
  expect(messages).toHaveLength(expected);
  return messages.map((message) => Number(message.getRawData().toString()));
}

/** Asserts that events reported as stored are in the channel, and that events reported as not stored are absent. */
function expectAccurateOutcomes(outcomes: readonly Outcome[], stored: readonly number[]): void {
  const held = new Set(stored);
  const lost = outcomes.filter(({ id, receipt }) => receipt !== undefined && !held.has(id));
  const doubted = outcomes.filter(({ id, error }) => error !== undefined && !mayBeStored(error) && held.has(id));
  expect({ lost, doubted }).toEqual({ lost: [], doubted: [] });
  for (const { error } of outcomes) if (error !== undefined) expect(error).toBeInstanceOf(StanError);
}

function mayBeStored(error: StanError): boolean {
  return 'mayBeStored' in error && error.mayBeStored === true;
}

contract('publishing', (t) => {
  it.each<[string, Buffer]>([
    ['an empty payload', Buffer.alloc(0)],
    ['one zero byte', Buffer.from([0])],
    ['all 256 byte values', Buffer.from(upTo(256))],
    ['unicode', Buffer.from('zażółć 漢字 🎟️ \u0000 end', 'utf8')],
    ['bytes that are not valid UTF-8', Buffer.from([0xff, 0xfe, 0x80, 0xc3, 0x28])],
    ['NATS protocol line endings', Buffer.from('\r\nPUB x 0\r\n\r\n')],
  ])('A2 stores %s unchanged', async (_what, bytes) => {
    const subject = fresh('bytes');
    await (await t.client({ serializer: asItIs })).emitAsync(subject, bytes);
    const messages = await (await t.rawClient()).readAll(subject, 1);
    expect(messages).toHaveLength(1);
    expect(Buffer.from(messages[0]!.getRawData())).toEqual(bytes);
  });

  it('A2 delivers JSON null, numbers, strings and Unicode unchanged', async () => {
    const subject = fresh('json');
    const values = [null, 0, -1.5, '', 'zażółć 漢字 🎟️', true, [], {}, [null], { a: { b: [1, '2', null] } }];
    const recorder = new Recorder();
    const listener = listenerFor(subject, { startAt: 'first' }, (data, context) => recorder.add(data, context));
    await t.app({ controllers: [listener] });
    const client = await t.client();
    for (const value of values) await client.emitAsync(subject, value);
    await eventually(() => expect(recorder.data).toEqual(values));
  });

  it('refuses a nested value that JSON cannot represent, and stores nothing', async () => {
    const subject = fresh('orders');
    const client = await t.client();
    await expect(client.emitAsync(subject, { order: { lines: [{ tags: new Set(['a']) }] } })).rejects.toMatchObject({
      code: 'STAN_SERIALIZATION_FAILED',
      message: expect.stringContaining('"order.lines.0.tags"'),
    });
    await client.emitAsync(subject, { order: {} });
    const [first] = await (await t.rawClient()).readAll(subject, 1);
    expect(first!.getData()).toBe('{"order":{}}');
  });

  it('A2 accepts a payload of exactly the maximum size, and rejects one more byte without side effects', async () => {
    const subject = fresh('large');
    const client = await t.client({ serializer: asItIs });
    const limitBytes = await client.emitAsync(subject, Buffer.alloc(2_000_000)).then(
      () => 0,
      (error: unknown) => (error as PayloadTooLargeError).limitBytes,
    );
    expect(limitBytes).toBeGreaterThan(1_000_000);

    const [largest, tooLarge, next] = [limitBytes, limitBytes + 1, 1].map((size) =>
      client.emitAsync(subject, Buffer.alloc(size, 'x')),
    );
    await expect(tooLarge).rejects.toBeInstanceOf(PayloadTooLargeError);
    expect((await largest!).attempts).toBe(1);
    expect((await next!).attempts).toBe(1);
    const messages = await (await t.rawClient()).readAll(subject, 2);
    expect(messages).toHaveLength(2);
    expect(messages.map((message) => message.getRawData().length)).toEqual([limitBytes, 1]);
  });

  it('A5 reports an accurate outcome for each of 10 000 publishes interrupted by close()', async () => {
    const subject = fresh('closing');
    const client = await t.client();
    const outcomes = emitIds(client, subject, upTo(10_000));
    await Promise.race(outcomes);
    await client.close();
    const results = await Promise.all(outcomes);
    expect(results.filter(({ receipt }) => receipt !== undefined)).toHaveLength(10_000);
    expectAccurateOutcomes(results, await storedIds(t, subject));
  });

  it('A5 rejects the remaining publishes when close() exceeds drainTimeoutMs, and marks those that may be stored', async () => {
    const subject = fresh('closing');
    const proxy = await startTcpProxy(() => t.broker.port);
    const client = await t.client({ servers: proxy.url, drainTimeoutMs: 300, maxPublishInFlight: 100 });
    await client.emitAsync(subject, 0);
    proxy.swallow('toClient');
    const outcomes = emitIds(client, subject, upTo(1_000).slice(1));
    await eventually(async () => (await t.broker.facts.storedCount(subject)) === 101);
    await client.close();
    const results = await Promise.all(outcomes);
    expect(results.every(({ error }) => error?.code === 'STAN_CLOSED')).toBe(true);
    expect(results.filter(({ error }) => mayBeStored(error!))).toHaveLength(100);
    expectAccurateOutcomes(results, await storedIds(t, subject));
  });

  it.each([{ maxReconnectAttempts: 1 }, { reconnect: false }])(
    'A5 reports no false success when the server dies during 10 000 publishes, with client options %j',
    async (connection) => {
      const subject = fresh('killed');
      const client = await t.client({ connection, publishTimeoutMs: 1_500, drainTimeoutMs: 500 });
      const outcomes = emitIds(client, subject, upTo(10_000));
      await Promise.race(outcomes);
      await t.broker.kill();
      const results = await Promise.all(outcomes);
      await client.close();
      await t.broker.restart({ state: 'kept' });
      expect(results.some(({ error }) => error !== undefined)).toBe(true);
      expectAccurateOutcomes(results, await storedIds(t, subject));
    },
  );

  it('A5 recovers after the server is killed and restarted, even with client reconnects disabled', async () => {
    const subject = fresh('back');
    const client = await t.client({
      connection: { reconnect: false },
      reconnect: { initialDelayMs: 50, maxDelayMs: 200 },
    });
    const outcomes = emitIds(client, subject, upTo(10_000));
    await Promise.race(outcomes);
    await t.broker.kill();
    await t.broker.restart({ state: 'kept' });
    const results = await Promise.all(outcomes);
    expect(results.filter(({ error }) => error !== undefined)).toEqual([]);
    const stored = await storedIds(t, subject);
    expectAccurateOutcomes(results, stored);
    // The first copy of each event is in emit order.
    expect([...new Set(stored)]).toEqual(upTo(10_000));
  });

  it('A7 never has more than maxPublishInFlight unacked publishes', async () => {
    const subject = fresh('window');
    const proxy = await startTcpProxy(() => t.broker.port);
    const client = await t.client({ servers: proxy.url, maxPublishInFlight: 50 });
    // Create the channel before degrading the network.
    await client.emitAsync(subject, -1);
    proxy.delay(60_000, 'toClient');
    const outcomes = emitIds(client, subject, upTo(500));
    await eventually(async () => (await t.broker.facts.storedCount(subject)) === 51);
    await quietFor(300);
    expect(await t.broker.facts.storedCount(subject)).toBe(51);
    // Drops the delayed data. Unacked events are resent, and a broker without deduplication stores them again.
    proxy.delay(0, 'toClient');
    proxy.cut();
    const results = await Promise.all(outcomes);
    const stored = await storedIds(t, subject);
    expectAccurateOutcomes(results, stored.slice(1));
    expect(results.filter(({ receipt }) => receipt?.attempts === 1)).toHaveLength(450);
    expect(results.filter(({ receipt }) => receipt?.duplicate === true)).toHaveLength(t.broker.features.dedup ? 50 : 0);
    expect(stored).toEqual([-1, ...(t.broker.features.dedup ? [] : upTo(50)), ...upTo(500)]);
  });

  t.only('stanWire', 'A7 preserves order with publishes made through unwrap(), whose acks reach the user', async () => {
    const subject = fresh('unwrapped');
    const client = await t.client();
    const native = client.unwrap<Stan>();
    const acked: [unknown, string | undefined][] = [];
    const guids: string[] = [];
    const results: Promise<Outcome>[] = [];
    for (const id of upTo(300)) {
      if (id % 3 === 0) guids.push(native.publish(subject, String(id), (...ack) => void acked.push(ack)));
      else results.push(...emitIds(client, subject, [id]));
    }
    const outcomes = await Promise.all(results);
    await eventually(() => acked.length === 100);
    expect(acked).toEqual(guids.map((guid) => [undefined, guid]));
    expect(outcomes.filter(({ error }) => error !== undefined)).toEqual([]);
    expect(await storedIds(t, subject)).toEqual(upTo(300));
  });

  t.only('stanWire', 'A5 settles the publishes made through unwrap() on close()', async () => {
    const subject = fresh('unwrapped');
    const proxy = await startTcpProxy(() => t.broker.port);
    const client = await t.client({ servers: proxy.url, drainTimeoutMs: 100 });
    await client.emitAsync(subject, 0);
    proxy.delay(60_000, 'toClient');
    const acked: unknown[] = [];
    client.unwrap<Stan>().publish(subject, '1', (error) => void acked.push(error));
    const results = emitIds(client, subject, [2]);
    await client.close();
    expect(acked).toEqual([expect.any(Error)]);
    expect((await results[0])?.error).toMatchObject({ code: 'STAN_CLOSED', mayBeStored: true });
  });

  it('A7 rejects events that overflow the buffer, and stores exactly the rest', async () => {
    const subject = fresh('overflow');
    const client = await t.client({ maxPendingPublishBytes: 100_000 });
    const results = await Promise.all(emitIds(client, subject, upTo(1_000)));
    const taken = results.filter(({ receipt }) => receipt !== undefined).map(({ id }) => id);
    expect(taken.length).toBeGreaterThan(100);
    expect(taken.length).toBeLessThan(1_000);
    for (const { error } of results) if (error !== undefined) expect(error).toBeInstanceOf(PublishBufferFullError);
    expect(await storedIds(t, subject)).toEqual(taken);
    await client.emitAsync(subject, 1_000);
  });
});

describe('publishing without a broker', () => {
  const options = async () => ({
    clusterId: 'test-cluster',
    servers: `nats://127.0.0.1:${await freePort()}`,
    reconnect: { initialDelayMs: 20, maxDelayMs: 50, firstConnectTimeoutMs: 200 },
  });

  it('rejects emitAsync() and connect() after firstConnectTimeoutMs', async () => {
    const client = startUnconnectedClient({ ...(await options()), clientId: uniqueClientId('tickets') });
    const [connecting, emitting] = await Promise.allSettled([client.connect(), client.emitAsync('ticket:created', 1)]);
    expect(connecting).toMatchObject({ status: 'rejected', reason: expect.any(StanError) as StanError });
    expect(emitting).toMatchObject({
      status: 'rejected',
      reason: { code: 'STAN_NOT_CONNECTED', mayBeStored: false, cause: expect.any(StanError) as StanError },
    });
  });

  it('rejects an event after publishTimeoutMs if that expires first', async () => {
    const timeouts = { publishTimeoutMs: 50, reconnect: { firstConnectTimeoutMs: 60_000 } };
    const client = startUnconnectedClient({ ...(await options()), clientId: fresh('tickets'), ...timeouts });
    await expect(client.emitAsync('ticket:created', 1)).rejects.toMatchObject({
      code: 'STAN_PUBLISH_TIMEOUT',
      attempts: 0,
      mayBeStored: false,
    });
  });

  it('reports a failure once when the observable of emit() has no subscriber', async () => {
    const logger = collectingLogger();
    Logger.overrideLogger(logger);
    const client = startUnconnectedClient({ ...(await options()), clientId: fresh('tickets') });
    const reports: unknown[] = [];
    client.on('publishError', (event) => reports.push(event));
    client.emit('ticket:created', { id: 1 });
    await eventually(() => reports.length > 0);
    await nextTurn();
    expect(reports).toEqual([expect.objectContaining({ pattern: 'ticket:created', data: { id: 1 } })]);
    expect(logger.lines.filter(({ text }) => text.includes('is not known to be stored'))).toHaveLength(1);
  });
});
