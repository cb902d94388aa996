// Servers, streams and permissions with operator-defined limits: the transport either works or reports why it cannot.
import type { AckPolicy, ConsumerInfo } from '@nats-io/jetstream';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { ConnectionOptions } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { startNatsWithConfig } from '../../support/nats-config.js';
import { natsServerMinor } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { startStanApp, startStanClient } from '../../support/stan-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

const minuteNs = 60_000_000_000;

/** The user "shop" may publish and subscribe only to these subjects. */
const shopMay = (publish: readonly string[], subscribe = ['_INBOX.>']) =>
  `authorization { users: [
    { user: admin, password: admin }
    { user: shop, password: shop, permissions: ${JSON.stringify({ publish, subscribe })} }
  ] }`;
const natsForShop = (publish: readonly string[]) => startNatsWithConfig(shopMay(publish));
const connection = { user: 'shop', pass: 'shop' };

contract(
  'limits set by an operator',
  (t) => {
    const operator = async (options: ConnectionOptions = { servers: t.broker.url }) => {
      const connection = await connect(options);
      cleanUpAfterTest(() => connection.close());
      return jetstreamManager(connection);
    };
    const addStream = async (config: {
      readonly name: string;
      readonly subjects: string[];
      readonly [rest: string]: unknown;
    }) => (await operator()).streams.add(config);

    it.each([
      ['the batch size of a pull request', 'max_request_batch: 7'],
      ['the number of pending acks', 'max_ack_pending: 7'],
      ['the duplicate window', 'duplicate_window: "30s"'],
    ])('handles all events on a server that limits %s', async (_, limit) => {
      const broker = await startNatsWithConfig(`jetstream { limits { ${limit} } }`);
      const seen: unknown[] = [];
      const options = { durableName: 'orders', startAt: 'first' } as const;
      await startStanApp({ broker, controllers: [listenerFor('orders', options, (id) => void seen.push(id))] });
      await emitAll(await startStanClient(broker), 'orders', upTo(30));
      await eventually(() => expect(seen).toEqual(upTo(30)));
    });

    it("handles an event that exceeds its consumer's byte limit for pull requests", async () => {
      const subject = fresh('images');
      const seen: number[] = [];
      const controllers = [
        listenerFor(subject, durableQueue('images'), (image: string) => void seen.push(image.length)),
      ];
      const first = await t.app({ controllers });
      await first.close();
      const { consumers } = await operator();
      const [{ name, config }] = (await consumers.list(subject).next()) as [ConsumerInfo];
      await consumers.update(subject, name, { ...config, max_bytes: 1_000 });
      await t.app({ controllers });
      const images = [10, 5_000, 20, 50_000, 6_000].map((length) => 'x'.repeat(length));
      await emitAll(await t.client(), subject, images);
      await eventually(() => expect(seen).toEqual([10, 5_000, 20, 50_000, 6_000]));
    });

    it('reads large events from a server with a small buffer per connection', async () => {
      const broker = {
        ...(await startNatsWithConfig('jetstream {}\n max_pending: 8MB')),
        cliEnv: { NATS_DRIVER: 'jetstream' },
      };
      const client = await startStanClient(broker);
      const image = 'x'.repeat(900_000);
      const ids = upTo(60);
      for (const id of ids) await client.emitAsync('images', { id, image });
      const seen: number[] = [];
      const options = { ...durableQueue('images'), startAt: 'first' } as const;
      const controllers = [listenerFor('images', options, ({ id }: { id: number }) => void seen.push(id))];
      const { log } = await startStanApp({ broker, controllers });
      await eventually(() => expect(seen).toEqual(ids));
      expect(log.filter(({ level }) => level === 'warn')).toEqual([]);
      const { out, err } = await runCommand(broker, 'peek', 'images', '--last', '60', '--json');
      expect({ err, ids: (JSON.parse(out) as { data: { id: number } }[]).map(({ data }) => data.id) }).toEqual({
        err: '',
        ids,
      });
    });

    it('reads without a durable from a stream that deletes idle consumers, and warns of the risk to a durable', async () => {
      await addStream({ name: 'NEWS', subjects: ['news.>'], consumer_limits: { inactive_threshold: minuteNs } });
      const seen: unknown[] = [];
      const { log } = await t.app({
        controllers: [
          listenerFor('news.flash', {}, (id) => void seen.push(id)),
          listenerFor('news.flash', durableQueue('archive'), () => undefined),
        ],
      });
      await (await t.client()).emitAsync('news.flash', 1);
      await eventually(() => expect(seen).toEqual([1]));
      const warnings = log.filter(({ text }) => text.includes('inactive_threshold'));
      expect(warnings.map(({ text }) => text)).toEqual([expect.stringContaining('forgets the position of "archive"')]);
    });

    it.skipIf(natsServerMinor() < 11)(
      'stores all events of an app that publishes faster than the server writes (a limit of nats-server 2.11 and later)',
      async () => {
        const broker = await startNatsWithConfig('jetstream { max_buffered_msgs: 50, sync_interval: always }');
        const client = await startStanClient(broker);
        await client.emitAsync('orders', 'first');
        await emitAll(client, 'orders', upTo(300));
        const { state } = await (await operator({ servers: broker.url })).streams.info('orders');
        expect(state.messages).toBe(301);
      },
    );

    it.each([
      ['more replicas than servers', jetstream({ stream: { replicas: 3 } }), 'orders', /replicas/],
      ['a stream of that name with other subjects', undefined, 'taken', /"taken" does not have the subject/],
    ])('fails immediately, with the reason, if there is %s', async (_, driver, subject, reason) => {
      if (subject === 'taken') await addStream({ name: 'taken', subjects: ['others.>'] });
      const client = await t.client(driver && { driver });
      await expect(client.emitAsync(subject, 1)).rejects.toThrow(reason);
      const listening = t.app({
        ...(driver && { server: { driver } }),
        controllers: [listenerFor(subject, {}, () => undefined)],
      });
      await expect(listening).rejects.toThrow(reason);
    });

    it.each([
      ['deletes events that no consumer is waiting for', { retention: 'interest' }, /retention "interest"/],
      ['keeps only one event per subject', { max_msgs_per_subject: 1 }, /keeps 1 event/],
    ])('refuses to store dead letters in a stream that %s', async (_, config, reason) => {
      const name = fresh('orders');
      await addStream({ name, subjects: [`${name}.>`], ...config });
      const options = { ...durableQueue('orders'), deadLetter: { subject: `${name}.dead` } };
      const starting = t.app({ controllers: [listenerFor(`${name}.placed`, options, () => undefined)] });
      await expect(starting).rejects.toThrow(reason);
    });

    it('explains why publishes are unconfirmed on a stream with acks disabled', async () => {
      await addStream({ name: 'MUTE', subjects: ['mute'], no_ack: true });
      const client = await t.client({ ackTimeoutMs: 200, publishTimeoutMs: 1_500 });
      const warnings: string[] = [];
      client.on('warning', ({ error }) => void warnings.push(error.message));
      await expect(client.emitAsync('mute', 1)).rejects.toMatchObject({
        code: 'STAN_PUBLISH_TIMEOUT',
        mayBeStored: true,
      });
      expect(warnings).toEqual([expect.stringContaining('remove no_ack from the stream')]);
    });

    it('rejects a forbidden publish immediately, and still stores all others', async () => {
      const broker = await natsForShop(['$JS.API.>', 'order.placed']);
      const client = await startStanClient(broker, { connection });
      const forbidden = client.emitAsync('order.paid', 1);
      await Promise.all([
        expect(forbidden).rejects.toMatchObject({ code: 'STAN_PUBLISH_REFUSED', mayBeStored: false }),
        expect(forbidden).rejects.toThrow(/Permissions Violation.*add the subject/),
        emitAll(client, 'order.placed', upTo(5)),
      ]);
      const { streams } = await operator({ servers: broker.url, user: 'admin', pass: 'admin' });
      expect((await streams.info(await streams.find('order.placed'))).state.messages).toBe(5);
    });

    it.each([
      ['acks', ['$JS.API.>', 'orders'], '$JS.ACK.>'],
      [
        'pull requests',
        ['$JS.API.STREAM.>', '$JS.API.CONSUMER.CREATE.>', '$JS.API.CONSUMER.INFO.>', '$JS.ACK.>', 'orders'],
        '$JS.API.CONSUMER.MSG.NEXT.>',
      ],
    ])('logs once that permissions forbid %s, and reports degraded health', async (_, allowed, missing) => {
      const broker = await natsForShop(allowed);
      const { log, server } = await startStanApp({
        broker,
        server: { connection },
        controllers: [listenerFor('orders', { ...durableQueue('orders'), ackWaitMs: 1_000 }, () => undefined)],
      });
      await (await startStanClient(broker, { connection })).emitAsync('orders', 1);
      const warnings = () => log.filter(({ text }) => text.includes(`add "${missing}"`));
      await eventually(() => expect(warnings()).toHaveLength(1));
      expect(server.problems()).toEqual([expect.stringContaining(missing)]);
    });

    it.skipIf(natsServerMinor() < 11)(
      'recovers once its inboxes are permitted again (not on nats-server 2.10, which disables JetStream on reload)',
      async () => {
        const broker = await startNatsWithConfig(shopMay(['>']));
        const seen: unknown[] = [];
        await startStanApp({
          broker,
          server: { connection },
          controllers: [listenerFor('orders', durableQueue('orders'), (id) => void seen.push(id))],
        });
        const client = await startStanClient(broker, { connection, ackTimeoutMs: 500, publishTimeoutMs: 2_000 });
        await client.emitAsync('orders', 1);
        broker.reload(shopMay(['>'], ['others']));
        await eventually(() => expect(client.emitAsync('orders', 2)).rejects.toThrow(), {
          what: 'the permission error',
        });
        broker.reload(shopMay(['>']));
        await eventually(() => client.emitAsync('orders', 3).then(() => true), { timeoutMs: 20_000 });
        await eventually(() => expect(new Set(seen)).toEqual(new Set([1, 2, 3])), { timeoutMs: 30_000 });
      },
    );

    it("reverts an operator's changes to a consumer, and reports the event that was not redelivered", async () => {
      const [stream, name] = [fresh('SHOP'), fresh('shop')];
      await addStream({ name: stream, subjects: [`${name}.*`] });
      const [seen, failing] = [[] as unknown[], `${name}.placed`];
      const start = () =>
        t.app({
          controllers: [
            listenerFor(failing, { ...durableQueue('orders'), ackWaitMs: 1_000 }, (data) => {
              seen.push(data);
              if (data === 'fails') throw new Error('as it should');
            }),
          ],
        });
      const { consumers } = await operator();
      const first = await start();
      const [{ name: consumer, config }] = (await consumers.list(stream).next()) as [ConsumerInfo];
      await consumers.update(stream, consumer, { ...config, max_deliver: 1 });
      const client = await t.client();
      await client.emitAsync(failing, 'fails');
      const warnings = () => first.log.filter(({ text }) => text.includes('event 1 was sent 1 times'));
      await eventually(() => expect(warnings()).toHaveLength(1));
      // The server adds its version to the metadata.
      await eventually(async () => expect((await consumers.info(stream, consumer)).config).toMatchObject(config));
      await first.close();

      const changes = { headers_only: true, inactive_threshold: 600_000_000_000 };
      await consumers.update(stream, consumer, { ...config, filter_subject: `${name}.*`, ...changes });
      seen.length = 0;
      await start();
      await client.emitAsync(`${name}.paid`, 'of others');
      await client.emitAsync(failing, 'own');
      await eventually(() => expect(seen).toContain('own'));
      expect(seen).not.toContain('of others');
      expect((await consumers.info(stream, consumer)).config).not.toHaveProperty('inactive_threshold');
    });

    it.each(['none', 'all'])('refuses to read from a consumer whose ack_policy is "%s"', async (policy) => {
      const [stream, subject] = [fresh('SHOP'), fresh('orders')];
      await addStream({ name: stream, subjects: [subject] });
      const start = () => t.app({ controllers: [listenerFor(subject, durableQueue('orders'), () => undefined)] });
      await (await start()).close();
      const { consumers } = await operator();
      const [{ name, config }] = (await consumers.list(stream).next()) as [ConsumerInfo];
      await consumers.delete(stream, name);
      await consumers.add(stream, { ...config, ack_policy: policy as AckPolicy });
      await expect(start()).rejects.toThrow(/ack_policy.*delete the consumer/);
    });

    it('authenticates with the user and password or the token from the URL, and sends neither to a server without TLS', async () => {
      for (const [login, config] of [
        ['orders:se%3Acret', 'authorization { user: orders, password: "se:cret" }'],
        ['t0ken', 'authorization { token: t0ken }'],
      ]) {
        const broker = await startNatsWithConfig(config!);
        const servers = broker.url.replace('//', `//${login}@`);
        await (await startStanClient(broker, { servers })).emitAsync('orders', 1);
        const proxy = await startTcpProxy(() => Number(new URL(broker.url).port));
        const connecting = startStanClient(broker, { servers: `tls://${login}@127.0.0.1:${proxy.port}` });
        await expect(connecting).rejects.toThrow(/no TLS, and nothing was sent/);
        await eventually(() => proxy.openCount === 0);
        expect([proxy.acceptedCount > 0, proxy.bytesFromClosedClients]).toEqual([true, 0]);
      }
    });
  },
  { clock: 'real', needs: ['nack'], hasOwnStreams: true },
);
