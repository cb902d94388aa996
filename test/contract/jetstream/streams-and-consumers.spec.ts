// Which streams and consumers the driver creates, which it leaves alone, and how long they live.
import type { NatsConnection } from '@nats-io/transport-node';
import { Logger } from '@nestjs/common';
import { durableQueue, SubscribeFailedError } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { Contract } from '../../support/contract.js';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { collectingLogger } from '../../support/stan-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

interface ConsumerDescription {
  readonly name: string;
  readonly created: string;
  readonly config: { readonly inactive_threshold?: number; readonly metadata?: Readonly<Record<string, string>> };
}

/** Sends management requests as an operator would. */
async function connectOperator(t: Contract) {
  const nats = (await t.client()).unwrap<NatsConnection>();
  const ask = async <Reply = unknown>(request: string, body: unknown = {}) => {
    const response = (await nats.request(`$JS.API.${request}`, JSON.stringify(body))).json<
      Reply & { readonly error?: { readonly description: string } }
    >();
    // nats-server 2.10 reports an error about a file that it was still writing, but completes the deletion.
    if (response.error !== undefined && !response.error.description.endsWith('directory not empty'))
      throw new Error(`${request}: ${response.error.description}`);
    return response;
  };
  const listConsumers = async (stream: string) =>
    (await ask<{ consumers?: ConsumerDescription[] | null }>(`CONSUMER.LIST.${stream}`)).consumers ?? [];
  return {
    ask,
    listConsumers,
    makeStream: (name: string, config: object) => ask(`STREAM.CREATE.${name}`, { name, ...config }),
  };
}

contract(
  'streams and consumers',
  (t) => {
    describe("with streams: 'require'", () => {
      const driver = jetstream({ streams: 'require' });

      it('rejects an event without a stream immediately and permanently, and names what is missing', async () => {
        const client = await t.client({ driver });
        await expect(client.emitAsync(fresh('orders'), 1)).rejects.toMatchObject({
          code: 'STAN_PUBLISH_REFUSED',
          retryable: false,
          mayBeStored: false,
          message: expect.stringMatching(/no stream holds "orders.*streams: 'require' does not create one/) as string,
        });
      });

      it('fails to start a handler whose subject has no stream', async () => {
        const listening = t.app({
          server: { driver },
          controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
        });
        await expect(listening).rejects.toBeInstanceOf(SubscribeFailedError);
        await expect(listening).rejects.toMatchObject({
          message: expect.stringContaining('no stream holds') as string,
        });
      });

      it("uses an operator's stream unchanged, with a different name, a wildcard and different limits", async () => {
        const { makeStream, ask } = await connectOperator(t);
        const [prefix, name] = [fresh('shop'), fresh('ALL')];
        const config = { subjects: [`${prefix}.>`], max_msgs: 1_000, storage: 'memory' };
        await makeStream(name, config);
        const seen = new Recorder<number>();
        const subject = `${prefix}.orders.created`;
        await t.app({
          server: { driver },
          controllers: [listenerFor(subject, durableQueue('orders'), (id: number, context) => seen.add(id, context))],
        });
        const client = await t.client({ driver });
        await client.emitAsync(`${prefix}.else`, 'of no interest');
        await emitAll(client, subject, upTo(20));
        await eventually(() => expect(seen.data).toEqual(upTo(20)));
        // Sequences belong to the stream, whose first event went to another subject.
        expect(seen.sequences[0]).toBe(2);
        const info = await ask<{ config: object }>(`STREAM.INFO.${name}`);
        expect(info.config).toMatchObject(config);
      });
    });

    it('creates a stream per subject from the options', async () => {
      const subject = fresh('orders.eu');
      const stream = { maxAgeMs: 3_600_000, maxMessages: 500, maxBytes: 1_000_000, duplicateWindowMs: 60_000 };
      const name = fresh('EU');
      await (await t.client({ driver: jetstream({ stream, streamName: () => name }) })).emitAsync(subject, 1);
      const { ask } = await connectOperator(t);
      expect((await ask<{ config: object }>(`STREAM.INFO.${name}`)).config).toMatchObject({
        subjects: [subject],
        max_age: 3_600e9,
        max_msgs: 500,
        max_bytes: 1_000_000,
        duplicate_window: 60e9,
        storage: 'file',
        retention: 'limits',
        discard: 'old',
        num_replicas: 1,
      });
    });

    it('keeps the consumer of a non-durable subscription across a server restart, and deletes it on close', async () => {
      const [subject, seen] = [fresh('orders'), new Recorder<number>()];
      const client = await t.client();
      const app = await t.app({
        controllers: [listenerFor(subject, {}, (id: number, context) => seen.add(id, context))],
      });
      await emitAll(client, subject, upTo(3));
      await eventually(() => seen.count === 3);
      const { listConsumers } = await connectOperator(t);
      const stream = toStreamName(subject);
      const [before] = await listConsumers(stream);
      expect(before!.config.inactive_threshold).toBe(300e9);

      await t.broker.restart({ state: 'kept' });
      await eventually(() => emitAll(client, subject, [3, 4]).then(() => true), { timeoutMs: 20_000 });
      await eventually(() => expect(seen.data).toEqual(upTo(5)), { timeoutMs: 20_000 });
      // The operator's connection reconnects on its own schedule.
      const after = await eventually(() => listConsumers(stream), { what: 'the consumers' });
      expect(after).toMatchObject([{ name: before!.name }]);
      // After a restart, nats-server 2.10 reports when it created the consumer's files, which is a little later.
      expect(Date.parse(after[0]!.created)).toBeLessThanOrEqual(Date.parse(before!.ts));
      await app.close();
      expect(await listConsumers(stream)).toEqual([]);
    });

    it('deletes the consumer of a non-durable group only when its last member leaves', async () => {
      const subject = fresh('orders');
      const start = () => t.app({ controllers: [listenerFor(subject, { queueGroup: 'workers' }, () => undefined)] });
      const [one, other] = [await start(), await start()];
      const { listConsumers } = await connectOperator(t);
      const stream = toStreamName(subject);
      await one.close();
      expect(await listConsumers(stream)).toHaveLength(1);
      await other.close();
      expect(await listConsumers(stream)).toEqual([]);
    });

    it('recreates a deleted consumer, resumes from its position, and warns that events may be missing', async () => {
      const [subject, seen] = [fresh('orders'), new Recorder<number>()];
      const client = await t.client();
      const { log } = await t.app({
        controllers: [
          listenerFor(subject, { durableName: 'audit', startAt: 'first' }, (id: number, context) =>
            seen.add(id, context),
          ),
        ],
      });
      await emitAll(client, subject, upTo(3));
      await eventually(() => seen.count === 3);
      const { ask, listConsumers } = await connectOperator(t);
      const stream = toStreamName(subject);
      const [{ name }] = (await listConsumers(stream)) as [ConsumerDescription];
      await ask(`CONSUMER.DELETE.${stream}.${name}`);
      await emitAll(client, subject, [3, 4]);
      await eventually(() => expect(seen.data).toEqual(upTo(5)), { timeoutMs: 20_000 });
      expect(await listConsumers(stream)).toMatchObject([{ name }]);
      const warnings = log.filter(({ level, text }) => level === 'warn' && text.includes('its consumer was deleted'));
      expect(warnings).toHaveLength(1);
    });

    it('recreates a deleted stream, and keeps publishing and consuming', async () => {
      const [subject, seen] = [fresh('orders'), new Recorder<number>()];
      const client = await t.client();
      const proxy = await startTcpProxy(() => t.broker.port);
      await t.app({
        server: { servers: proxy.url },
        controllers: [listenerFor(subject, durableQueue('orders'), (id: number, context) => seen.add(id, context))],
      });
      await emitAll(client, subject, upTo(3));
      await eventually(() => seen.count === 3);
      const { ask } = await connectOperator(t);
      // If nats-server creates a stream while it is still deleting one of that name, the new one may never ack.
      proxy.delay(1_000, 'toClient');
      await ask(`STREAM.DELETE.${toStreamName(subject)}`);
      proxy.restore();
      await emitAll(client, subject, [3, 4, 5]);
      await eventually(() => expect(seen.data).toEqual(upTo(6)), { timeoutMs: 20_000 });
      expect(seen.sequences.slice(3)).toEqual([1, 2, 3]);
    });

    it('warns a publisher immediately that its channel is being migrated, and stores its events afterwards', async () => {
      const [subject, logger] = [fresh('orders'), collectingLogger()];
      const { ask, makeStream } = await connectOperator(t);
      const name = toStreamName(subject);
      await makeStream(name, { subjects: [`_migrate.${name}.m`], metadata: { 'nestjs-stan.stage': 'copying' } });
      Logger.overrideLogger(logger);
      cleanUpAfterTest(() => Logger.overrideLogger(false));
      const client = await t.client();
      const early = client.emitAsync(subject, 1);
      await eventually(() => logger.lines.some(({ text }) => text.includes('still being copied from STAN')), {
        what: 'the warning',
        timeoutMs: 1_000,
      });
      await ask(`STREAM.UPDATE.${name}`, { name, subjects: [subject], metadata: { 'nestjs-stan.stage': 'open' } });
      await expect(early).resolves.toMatchObject({ subject });
    });

    it('waits for a consumer that is being migrated, and reads from it once it is ready', async () => {
      const [subject, seen, logger] = [fresh('orders'), new Recorder<number>(), collectingLogger()];
      const client = await t.client();
      await emitAll(client, subject, upTo(3));
      const { ask } = await connectOperator(t);
      const [stream, name] = [toStreamName(subject), `orders_7c_orders_7c_${toStreamName(subject)}`];
      const config = {
        durable_name: name,
        name,
        ack_policy: 'explicit',
        ack_wait: 30e9,
        max_ack_pending: -1,
        max_deliver: -1,
        deliver_policy: 'all',
        filter_subject: subject,
        metadata: { 'nestjs-stan.stage': 'preparing' },
      };
      const put = (action: 'create' | 'update', more: object) =>
        ask(`CONSUMER.CREATE.${stream}.${name}.${subject}`, {
          stream_name: stream,
          action,
          config: { ...config, ...more },
        });
      await put('create', {});
      const listening = t.app({
        server: { reconnect: { initialDelayMs: 50, maxDelayMs: 100 } },
        configure: (app) => app.useLogger(logger),
        controllers: [listenerFor(subject, durableQueue('orders'), (id: number, context) => seen.add(id, context))],
      });
      await eventually(() => logger.lines.some(({ text }) => text.includes('is being migrated')), { what: 'the wait' });
      expect(seen.count).toBe(0);
      await put('update', { metadata: { 'nestjs-stan.stage': 'ready' } });
      await listening;
      await eventually(() => expect(seen.data).toEqual(upTo(3)));
    });

    it('does not take events from a live subscriber when a second process uses the same client id and durable', async () => {
      const [subject, clientId] = [fresh('orders'), fresh('service')];
      const holds = new Recorder<number>();
      const options = { durableName: 'audit', startAt: 'first', ackMode: 'manual', maxInFlight: 10 } as const;
      await t.app({
        server: { clientId },
        controllers: [listenerFor(subject, options, (id: number, context) => holds.add(id, context))],
      });
      await emitAll(await t.client(), subject, upTo(3));
      await eventually(() => holds.count === 3);
      const second = new Recorder<number>();
      await t.app({
        server: { clientId },
        controllers: [listenerFor(subject, options, (id: number, context) => second.add(id, context))],
      });
      await t.pass(500);
      expect([holds.count, second.count]).toEqual([3, 0]);
    });
  },
  { clock: 'real', needs: ['nack'], hasOwnStreams: true },
);

function toStreamName(subject: string): string {
  return subject.replace(/[^A-Za-z0-9-]/gu, (it) => `_${(it.codePointAt(0) ?? 0).toString(16)}_`);
}
