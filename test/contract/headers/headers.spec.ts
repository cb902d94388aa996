// @module-tag slow
import type { Message } from 'node-nats-streaming';
import { describe, expect, it } from 'vitest';
import { runDeadLetters } from '../../../lib/cli/dead-letters/run-dead-letters.js';
import type { StanContext } from '../../../lib/index.js';
import {
  InvalidHeadersError,
  NonRetriableException,
  PayloadTooLargeError,
  StanRecordBuilder,
  durableQueue,
} from '../../../lib/index.js';
import type { Contract } from '../../support/contract.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { nestMajor } from '../../support/nest-version.js';
import { testIo } from '../../support/test-io.js';

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
const options = { id: '01J-ü', key: 'order 7', headers: { traceparent, tenant: 'a&b=c' } };
const expected = { id: '01J-ü', key: 'order 7', traceparent, tenant: 'a&b=c' };

contract('headers', (t) => {
  describe('O1 an event with headers', () => {
    it('[STAN-PUB-8] exposes them to its handler, while other clients see plain JSON', async () => {
      const subject = fresh('ticket');
      const seen = await listen(t, subject);
      await (await t.client()).emitAsync(subject, { id: 7 }, options);
      await t.eventually(() => seen.length === 1);
      expect(seen[0]).toEqual({ ...expected, redelivered: false });
      const [message] = await readAll(t, subject, 1);
      expect(message?.getData()).toBe('{"id":7}');
    });

    it('keeps them in a redelivery', async () => {
      const subject = fresh('ticket');
      const seen: unknown[] = [];
      const failing = listenerFor(subject, { startAt: 'first', ackWaitMs: 1_000 }, (_data, context) => {
        seen.push({ ...describeContext(context) });
        if (seen.length === 1) throw new Error('not yet');
      });
      await t.app({ controllers: [failing] });
      await (await t.client()).emitAsync(subject, 1, options);
      await t.eventually(() => seen.length === 2);
      expect(seen).toEqual([
        { ...expected, redelivered: false },
        { ...expected, redelivered: true },
      ]);
    });

    it('keeps them in its dead letter and in both kinds of replay', async () => {
      const subject = fresh('ticket');
      const dead = fresh('dead');
      const seen: unknown[] = [];
      const failing = listenerFor(
        subject,
        { ...durableQueue(fresh('orders')), deadLetter: { subject: dead } },
        (_data, context) => {
          seen.push(Object.fromEntries(context.getHeaders()));
          throw new NonRetriableException('never');
        },
      );
      await t.app({ controllers: [failing] });
      await (await t.client()).emitAsync(subject, 1, options);
      await deadLetters(t, dead, 1);
      const first = String((await t.broker.facts.sequences(dead))[0]);
      expect(await command(t, ['show', first, '--subject', dead])).toMatch(/header traceparent +00-0af7651916cd/);
      await command(t, ['replay', first, '--handler', '--subject', dead]);
      await deadLetters(t, dead, 3);
      await command(t, ['replay', '--to-subject', '--all', '--subject', dead]);
      await t.eventually(() => seen.length === 3);
      expect(seen).toEqual([expected, expected, expected]);
      expect((await readAll(t, subject, 2)).map((message) => message.getData())).toEqual(['1', '1']);
    });
  });

  it('O1 survive a restart of the server', async () => {
    const subject = fresh('ticket');
    const client = await t.client();
    await client.emitAsync(subject, 1, options);
    await t.broker.restart();
    await t.eventually(() => client.emitAsync(subject, 2).then(() => true));
    const seen = await listen(t, subject);
    await t.eventually(() => seen.length === 2);
    expect(seen).toEqual([{ ...expected, redelivered: false }, { redelivered: false }]);
  });

  it('O1 are empty if another client published the event', async () => {
    const subject = fresh('ticket');
    const seen = await listen(t, subject);
    await (await t.rawClient()).publish(subject, '7');
    await t.eventually(() => seen.length === 1);
    expect(seen).toEqual([{ redelivered: false }]);
  });

  it('are not written if there are none', async () => {
    const subject = fresh('ticket');
    await (await t.client()).emitAsync(subject, 1, {});
    const [message] = await readAll(t, subject, 1);
    expect(getReplyField(message)).toBe('');
    await (await t.client()).emitAsync(subject, 2, { id: 'one' });
    expect(getReplyField((await readAll(t, subject, 2))[1])).not.toBe('');
  });

  it('can be passed to emit() in a record, and explicit options override them', async () => {
    const subject = fresh('ticket');
    const seen = await listen(t, subject);
    const client = await t.client();
    const record = new StanRecordBuilder({ id: 7 }).setId('1').setKey('k').setHeader('tenant', 'a').build();
    client.emit(subject, record);
    await t.eventually(() => seen.length === 1);
    await client.emitAsync(subject, record, { id: '2' });
    await t.eventually(() => seen.length === 2);
    expect(seen).toEqual([
      { id: '1', key: 'k', tenant: 'a', redelivered: false },
      { id: '2', key: 'k', tenant: 'a', redelivered: false },
    ]);
    expect((await readAll(t, subject, 2)).map((message) => message.getData())).toEqual(['{"id":7}', '{"id":7}']);
  });

  it("include the metadata from Nest's dispatch hook, which the publisher's headers override", async ({ skip }) => {
    skip(nestMajor < 12, 'the dispatch hook is new in Nest 12');
    const subject = fresh('ticket');
    const seen = await listen(t, subject);
    const client = await t.client();
    client.setOnDispatchHook((packet) => (packet.metadata = { 'X-Tenant': 'a', traceparent: 'of the hook' }));
    await client.emitAsync(subject, 1, { headers: { traceparent } });
    await t.eventually(() => seen.length === 1);
    expect(seen).toEqual([{ 'x-tenant': 'a', traceparent, redelivered: false }]);
  });

  describe('headers that cannot be sent', () => {
    it('are rejected before sending: 4097 bytes, an illegal name, a non-string value', async () => {
      const subject = fresh('ticket');
      const client = await t.client();
      const emit = (wrong: object) => client.emitAsync(subject, 1, wrong);
      await expect(emit({ id: 'x'.repeat(4_097 - 18) })).rejects.toThrow(InvalidHeadersError);
      await expect(emit({ headers: { Tenant: 'a' } })).rejects.toMatchObject({ code: 'STAN_INVALID_HEADERS', subject });
      await expect(emit({ headers: { tenant: 7 } })).rejects.toThrow(InvalidHeadersError);
      await emit({ id: 'x'.repeat(4_096 - 18) });
      expect(await readAll(t, subject, 1)).toHaveLength(1);
    });

    it("count towards the server's max payload, to the byte", async () => {
      const subject = fresh('ticket');
      const client = await t.client();
      const free = await freeBytes(client.emitAsync(subject, 'x'.repeat(2_000_000), { id: 'x'.repeat(1_000) }));
      const text = (bytes: number) => 'x'.repeat(bytes - 2);
      await client.emitAsync(subject, text(free), { id: 'x'.repeat(1_000) });
      await expect(client.emitAsync(subject, text(free + 1), { id: 'x'.repeat(1_000) })).rejects.toThrow(
        PayloadTooLargeError,
      );
    });
  });
});

async function freeBytes(refused: Promise<unknown>): Promise<number> {
  const error: unknown = await refused.catch((caught: unknown) => caught);
  expect(error).toBeInstanceOf(PayloadTooLargeError);
  return (error as PayloadTooLargeError).limitBytes;
}

/** Records the metadata of each event on the subject, starting from the first. */
async function listen(t: Contract, subject: string): Promise<Record<string, unknown>[]> {
  const seen: Record<string, unknown>[] = [];
  const listener = listenerFor(
    subject,
    { startAt: 'first' },
    (_data, context) => void seen.push(describeContext(context)),
  );
  await t.app({ controllers: [listener] });
  return seen;
}

function describeContext(context: StanContext): Record<string, unknown> {
  expect(context.getEventId()).toBe(context.getHeader('id'));
  expect(context.getKey()).toBe(context.getHeader('key'));
  return { ...context.getMetadata(), redelivered: context.isRedelivered() };
}

/** The messages of a channel as a plain node-nats-streaming client sees them. */
async function readAll(t: Contract, subject: string, count: number): Promise<readonly Message[]> {
  const messages = await (await t.rawClient()).readAll(subject, count);
  expect(messages).toHaveLength(count);
  return messages;
}

function getReplyField(message: Message | undefined): string {
  // node-nats-streaming keeps the decoded message there, and has no getter for this field.
  return (message as unknown as { msg: { getReply(): string } }).msg.getReply();
}

async function command(t: Contract, argv: readonly string[]): Promise<string> {
  const io = testIo({ env: { NATS_URL: t.broker.url, NATS_CLUSTER_ID: t.broker.clusterId, ...t.broker.cliEnv } });
  const exitCode = await runDeadLetters(argv, io);
  expect(exitCode, io.err()).toBe(0);
  return io.out();
}

function deadLetters(t: Contract, subject: string, count: number): Promise<true> {
  return t.eventually(async () => (await t.broker.facts.storedCount(subject)) === count);
}
