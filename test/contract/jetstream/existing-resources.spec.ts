// Existing streams and consumers that differ from the options are reported, updated or rejected.
import type { ConsumerConfig, StreamConfig } from '@nats-io/jetstream';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';

const secondNs = 1e9;

contract(
  'existing streams and consumers',
  (t) => {
    const operator = async () => {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      return jetstreamManager(connection);
    };
    const makeStream = async (config: Partial<StreamConfig> & { readonly name: string }) => {
      const { streams } = await operator();
      await streams.add(config);
      return async () => (await streams.info(config.name)).config;
    };
    const clientWith = async (options: Parameters<typeof jetstream>[0]) => {
      const client = await t.client({ driver: jetstream(options) });
      const warnings: string[] = [];
      client.on('warning', ({ error }) => warnings.push(error.message));
      return { client, warnings };
    };

    it('creates a stream with limits beyond those of a timer and of 32 bits', async () => {
      const yearMs = 365 * 86_400_000;
      const stream = { maxAgeMs: yearMs, duplicateWindowMs: yearMs, maxMessages: 2 ** 32, maxBytes: 2 ** 31 };
      const { client } = await clientWith({ stream });
      const subject = fresh('audit');
      await client.emitAsync(subject, 1);
      const { streams } = await operator();
      expect((await streams.info(await streams.find(subject))).config).toMatchObject({
        max_age: yearMs * 1e6,
        duplicate_window: yearMs * 1e6,
        max_msgs: 2 ** 32,
        max_bytes: 2 ** 31,
      });
    });

    describe("a service's own stream", () => {
      const stream = { maxAgeMs: 600_000, maxMessages: 10 };
      const start = async (service: string, existing: 'keep' | 'update', subjects = [fresh('order')]) => {
        const controllers = subjects.map((subject) => listenerFor(subject, {}, () => undefined));
        const control = `${service}:control`;
        const { log } = await t.app({
          server: { service, control, driver: jetstream({ stream, existing }) },
          controllers,
        });
        return log.filter(({ level }) => level === 'warn').map(({ text }) => text);
      };

      it('does not get the limits of events, even if a handler reads it or another client publishes to it', async () => {
        const service = fresh('orders');
        expect(await start(service, 'keep', [fresh('order'), `${service}:dead`])).toEqual([]);
        const { streams } = await operator();
        for (const suffix of ['dead', 'dead.replay', 'control']) {
          const { config } = await streams.info(await streams.find(`${service}:${suffix}`));
          expect(config, suffix).toMatchObject({ max_age: 0, max_msgs: -1 });
        }
        const { client, warnings } = await clientWith({ stream });
        await client.emitAsync(`${service}:dead`, 1);
        expect(warnings).toEqual([]);
      });

      it("that has the limits of events is reported, and loses them with existing: 'update'", async () => {
        const service = fresh('orders');
        const now = await makeStream({
          name: service,
          subjects: [`${service}:dead`],
          max_age: 600 * secondNs,
          max_msgs: 10,
        });
        expect(await start(service, 'keep')).toEqual([
          expect.stringContaining(`nats stream edit ${service} --max-age=0s --max-msgs=-1`),
        ]);
        expect(await start(service, 'update')).toEqual([]);
        expect(await now()).toMatchObject({ max_age: 0, max_msgs: -1 });
      });

      it('keeps a limit that an operator has chosen', async () => {
        const service = fresh('orders');
        const now = await makeStream({ name: service, subjects: [`${service}:dead`], max_age: 300 * secondNs });
        expect(await start(service, 'update')).toEqual([]);
        expect(await now()).toMatchObject({ max_age: 300 * secondNs });
      });
    });

    it('sends the first events once when the warning about a large one makes a listener publish', async () => {
      const [name, subject] = [fresh('orders'), fresh('order')];
      await makeStream({ name, subjects: [subject], max_msg_size: 2_000 });
      const client = await t.client();
      const logged: Promise<unknown>[] = [];
      client.on('warning', () => void logged.push(client.emitAsync(subject, 'warned')));
      const results = await Promise.allSettled([
        client.emitAsync(subject, 'x'.repeat(5_000), { key: 'a' }),
        client.emitAsync(subject, 'small', { key: 'b' }),
      ]);
      await Promise.all(logged);
      expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled']);
      const stored = await (await t.rawClient()).readAll(subject);
      expect(stored.map((message) => message.getRawData().toString())).toEqual(['"small"', '"warned"']);
    });

    describe('a stream', () => {
      const stream = { maxAgeMs: 60_000, maxMessages: 10, duplicateWindowMs: 30_000 };

      it('is left unchanged, with one warning that lists the differences and the command to apply them', async () => {
        const name = fresh('SHOP');
        const subjects = [fresh('order'), fresh('ticket')] as const;
        const before = await makeStream({ name, subjects: [...subjects], max_age: 30 * secondNs });
        const { client, warnings } = await clientWith({ stream });
        for (const subject of subjects) await client.emitAsync(subject, 1);
        expect(warnings).toHaveLength(1);
        expect(warnings[0]).toContain('{ maxAgeMs: 60000, maxMessages: 10 } of jetstream() has no effect on it');
        expect(warnings[0]).toContain('which has { maxAgeMs: 30000, maxMessages: no limit }');
        expect(warnings[0]).toContain(`nats stream edit ${name} --max-age=60s --max-msgs=10`);
        expect(await before()).toMatchObject({ max_age: 30 * secondNs, max_msgs: -1 });
      });

      it("gets higher limits and new subjects with existing: 'update', but no lower limit, which would delete events", async () => {
        const [name, root] = [fresh('orders'), fresh('orders')];
        const now = await makeStream({ name, subjects: [`${root}.old`], max_age: 30 * secondNs, max_msgs: -1 });
        const declare = [{ name, subjects: [`${root}.>`], ...stream }];
        const { client, warnings } = await clientWith({ existing: 'update', declare });
        await emitAll(client, `${root}.old`, upTo(20));
        await client.emitAsync(`${root}.new`, 1);
        expect(await now()).toMatchObject({ subjects: [`${root}.>`], max_age: 60 * secondNs, max_msgs: -1 });
        expect(warnings).toHaveLength(1);
        expect(warnings[0]).toMatch(/--max-msgs=10", which immediately deletes the events that exceed a lowered limit/);
        expect(warnings[0]).not.toContain('maxAgeMs');
      });

      it('gets the subjects that a wildcard handler needs, or rejects the handler if updates are off', async () => {
        const [name, root] = [fresh('orders'), fresh('orders')];
        const now = await makeStream({ name, subjects: [`${root}.*.created`] });
        const declare = [{ name, subjects: [`${root}.>`] }];
        const controllers = [listenerFor(`${root}.>`, durableQueue('orders'), () => undefined)];
        const start = (existing: 'keep' | 'update') =>
          t.app({ server: { driver: jetstream({ declare, existing }) }, controllers });
        await expect(start('keep')).rejects.toThrow(/does not have the subject.*add it there/);
        await start('update');
        expect(await now()).toMatchObject({ subjects: [`${root}.>`] });
      });

      it('also gets the first subject of a new pattern', async () => {
        const [name, root] = [fresh('orders'), fresh('orders')];
        const now = await makeStream({ name, subjects: [`${root}.old`] });
        const declare = [{ name, subjects: [`${root}.>`] }];
        const { client, warnings } = await clientWith({ existing: 'update', declare });
        await client.emitAsync(`${root}.new`, 1);
        expect(await now()).toMatchObject({ subjects: [`${root}.>`] });
        expect(warnings).toEqual([]);
      });
    });

    it("cannot be changed by options that are combined with streams: 'require'", () => {
      expect(() => jetstream({ streams: 'require', existing: 'update' })).toThrow(
        /"existing".*cannot be 'update' with streams/,
      );
    });

    describe("a consumer with consumers: 'require'", () => {
      const setUp = async () => {
        const subject = fresh('order');
        await makeStream({ name: subject, subjects: [subject] });
        const { consumers } = await operator();
        const driver = jetstream({ consumers: 'require', consumerName: ({ queueGroup }) => `${queueGroup}-worker` });
        const seen = new Recorder<number>();
        const options = { ...durableQueue('orders'), ackWaitMs: 5_000 };
        const start = () =>
          t.app({
            server: { driver },
            controllers: [listenerFor(subject, options, (id: number, context) => seen.add(id, context))],
          });
        const add = (config: Partial<ConsumerConfig>) =>
          consumers.add(subject, {
            durable_name: 'orders-worker',
            ack_policy: 'explicit',
            filter_subject: subject,
            ack_wait: 5 * secondNs,
            ...config,
          });
        return { subject, consumers, seen, start, add };
      };

      it('is used unchanged, with its own settings', async () => {
        const { subject, consumers, seen, start, add } = await setUp();
        const { config } = await add({ max_ack_pending: 500, description: 'made by others' });
        await start();
        await emitAll(await t.client(), subject, upTo(5));
        await eventually(() => expect(seen.data).toEqual(upTo(5)));
        expect((await consumers.info(subject, 'orders-worker')).config).toEqual(config);
      });

      it('is rejected if it is missing, with the consumer to add', async () => {
        const { subject, consumers, seen, start } = await setUp();
        const refused = await start().then(
          () => '',
          (error: unknown) => (error as Error).message,
        );
        const config = /consumers: 'require' does not create one; add (\{.*\}), or choose another/.exec(refused)?.[1];
        await consumers.add(subject, JSON.parse(config!));
        await start();
        await emitAll(await t.client(), subject, upTo(2));
        await eventually(() => expect(seen.data).toEqual(upTo(2)));
      });

      it.each<[string, Partial<ConsumerConfig>, RegExp]>([
        ['drops events', { max_deliver: 5 }, /max_deliver 5, so .* is dropped; set it to -1/],
        ['acks automatically', { ack_policy: 'all' }, /ack_policy "all", so .*is not redelivered/],
        ['filters other subjects', { filter_subject: 'another' }, /the filter "another".*set its filter_subject/],
        ['omits the payload', { headers_only: true }, /headers_only, so events arrive without their payload/],
      ])('is rejected if it %s', async (_, config, message) => {
        const { start, add } = await setUp();
        await add(config);
        await expect(start()).rejects.toThrow(message);
      });

      it('causes a warning if it redelivers too early', async () => {
        const { start, add } = await setUp();
        await add({ ack_wait: secondNs });
        const { log } = await start();
        expect(
          log.filter(({ text }) => text.includes('redelivers an event after 1000 ms')).map(({ text }) => text),
        ).toEqual([expect.stringContaining('set ackWaitMs: 1000')]);
      });
    });
  },
  { clock: 'real' },
);
