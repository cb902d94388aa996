import { connect, headers } from '@nats-io/transport-node';
import type { Msg } from '@nats-io/transport-node';
import { durableQueue, NonRetriableException } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerDelaySupport } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

const cloudEvent = { 'ce-specversion': '1.0', 'ce-type': 'com.shop.placed', 'content-type': 'application/json' };

const plainHeaders = (message: Msg) =>
  Object.fromEntries(
    [...(message.headers ?? [])]
      .filter(([name]) => !/^(Nats|Stan)-/.test(name))
      .map(([name, [value]]) => [name, value]),
  );

contract(
  'plain NATS headers',
  (t) => {
    async function connectOtherClient() {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      const publish = (subject: string, data: object, values: Record<string, string>) => {
        const sent = headers();
        for (const [name, value] of Object.entries(values)) sent.set(name, value);
        return connection.request(subject, JSON.stringify(data), { headers: sent });
      };
      return { connection, publish };
    }

    /** Records the NATS headers of each delivery, as any client would read them. */
    async function recordNatsHeaders(subject: string) {
      const seen: object[] = [];
      const handle = (_: unknown, context: StanContext) => seen.push(plainHeaders(context.getMessage<Msg>()));
      await t.app({ controllers: [listenerFor(subject, {}, handle)] });
      return seen;
    }

    it("[JS-PUB-5] another client's headers reach the context, the deserializer, peek and find", async () => {
      const subject = fresh('orders');
      const seen: unknown[] = [];
      const deserializer = {
        deserialize: (_: Buffer, options?: Record<string, unknown>) =>
          (options!['headers'] as Map<string, string>).get('ce-type'),
      };
      const handle = (type: unknown, context: StanContext) => seen.push(type, context.getMetadata());
      await t.app({ controllers: [listenerFor(subject, {}, handle)], server: { deserializer } });
      await (await connectOtherClient()).publish(subject, {}, { ...cloudEvent, 'Nats-Msg-Id': 'e1' });

      await eventually(() => expect(seen).toEqual(['com.shop.placed', { ...cloudEvent, id: 'e1' }]));
      expect((await runCommand(t.broker, 'peek', subject, '--json')).out).toContain('com.shop.placed');
      expect((await runCommand(t.broker, 'find', subject, '--id', 'e1', '--json')).out).toContain('com.shop.placed');
    });

    it("the inbox records another client's Nats-Msg-Id, and a parked event keeps its headers", async () => {
      const [inbox, versioned] = [fresh('payments'), fresh('tickets')];
      const seen: unknown[] = [];
      const handle = (_: unknown, context: StanContext) => seen.push(context.getEventId());
      const version = {
        stream: 'tickets',
        key: ({ id }: { id: string }) => id,
        version: ({ v }: { v: number }) => v,
        first: 1,
      };
      const queue = durableQueue(fresh('shop'));
      const { server } = await t.app({
        controllers: [
          listenerFor(inbox, { ...queue, inbox: { id: 'header' } }, handle),
          listenerFor(versioned, { ...queue, version }, handle),
        ],
        server: { store: new MemoryEventStore() },
      });
      const { publish } = await connectOtherClient();

      await publish(inbox, {}, { 'Nats-Msg-Id': 'p1' });
      await eventually(() => expect(seen).toEqual(['p1']));
      await publish(versioned, { id: 't', v: 2 }, { 'Nats-Msg-Id': 'v2' });
      await eventually(async () => expect(await server.parkedByStream()).toHaveLength(1));
      await publish(versioned, { id: 't', v: 1 }, { 'Nats-Msg-Id': 'v1' });
      await eventually(() => expect(seen).toEqual(['p1', 'v1', 'v2']));
    });

    it('a CloudEvent in binary mode survives a dead letter and both kinds of replay', async () => {
      const [subject, service] = [fresh('orders'), fresh('shop')];
      const deadLetter = { subject: fresh('dead') };
      const seen: unknown[] = [];
      const handle = (_: unknown, context: StanContext) => {
        if (seen.push(context.getMetadata()) === 1) throw new NonRetriableException('no price list');
      };
      const { server } = await t.app({
        controllers: [listenerFor(subject, { ...durableQueue(service), deadLetter }, handle)],
      });
      const isDeadLettered = new Promise((resolve) => server.on('deadLettered', resolve));
      const onTheWire = await recordNatsHeaders(subject);
      await (await connectOtherClient()).publish(subject, {}, { ...cloudEvent, 'Nats-Msg-Id': 'e1' });
      await isDeadLettered;

      const replay = (...flags: string[]) =>
        runCommand(t.broker, 'dead-letters', 'replay', '1', ...flags, '--subject', deadLetter.subject);
      await replay('--handler');
      await eventually(() => expect(seen).toHaveLength(2));
      await replay('--again', '--to-subject');
      await eventually(() => expect(seen).toEqual(Array(3).fill({ ...cloudEvent, id: 'e1' })));
      await eventually(() => expect(onTheWire).toEqual([cloudEvent, cloudEvent]));
    });

    it('[JS-PUB-5] a publish carries its headers as NATS headers, except unsafe ones', async () => {
      const subject = fresh('orders');
      const seen = await recordNatsHeaders(subject);
      const unsafe = { note: 'a\r\nInjected: 1', 'nats-rollup': 'all' };
      await (await t.client()).emitAsync(subject, 1, { id: 'e1', key: 'k', headers: { ...cloudEvent, ...unsafe } });
      await eventually(() => expect(seen).toEqual([{ key: 'k', ...cloudEvent }]));
    });

    it('an event without headers has no id', async () => {
      const subject = fresh('orders');
      const seen: unknown[] = [];
      await t.app({ controllers: [listenerFor(subject, {}, (_, context) => seen.push(context.getHeaders().size))] });
      await (await t.client()).emitAsync(subject, 1);
      await eventually(() => expect(seen).toEqual([0]));
    });

    it('a delayed event keeps its NATS headers', async ({ skip }) => {
      const isSupported = t.name !== 'jetstream' || ['plain', 'durable'].includes(natsServerDelaySupport());
      skip(!isSupported, 'this nats-server does not deliver delayed events');
      const subject = fresh('reminders');
      const seen = await recordNatsHeaders(subject);
      await (await t.client()).emitAsync(subject, 1, { delayMs: 100, headers: cloudEvent });
      await eventually(() => expect(seen).toEqual([cloudEvent]));
    });

    it('an event that fits only without its NATS headers is stored with Stan-Headers alone', async () => {
      const subject = fresh('large');
      const seen: unknown[] = [];
      const handle = (_: unknown, context: StanContext) =>
        seen.push(context.getHeader('note')?.length, plainHeaders(context.getMessage<Msg>()));
      await t.app({ controllers: [listenerFor(subject, {}, handle)] });
      const maxPayload = (await connectOtherClient()).connection.info!.max_payload;

      const client = await t.client();
      await client.emitAsync(subject, 'x'.repeat(maxPayload - 3_000), { headers: { note: 'n'.repeat(2_000) } });
      await eventually(() => expect(seen).toEqual([2_000, {}]));
    });
  },
  { clock: 'real', needs: ['nack'], hasOwnStreams: true },
);
