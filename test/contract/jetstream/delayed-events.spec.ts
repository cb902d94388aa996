// @module-tag slow
// Delayed events: the server stores them, and moves them to their stream when they are due.
import type { StreamConfig } from '@nats-io/jetstream';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor, Recorder } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerDelaySupport, natsServerMinor } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { eventually, quietFor } from '../../support/wait.js';

const secondNs = 1e9;
const support = natsServerDelaySupport();
const deliversDelayed = support === 'plain' || support === 'durable';

contract(
  'delayed events',
  (t) => {
    /** The target acks after an idle second; until then a restart may repeat it. */
    const untilAcked = (subject: string) =>
      eventually(
        async () => {
          const consumers = await (await operator()).consumers.list('later').next();
          const own = consumers.filter(({ config }) => config.filter_subject === `_due.${subject}`);
          return own.every(({ num_pending: pending, num_ack_pending: unacked }) => pending + unacked === 0);
        },
        { intervalMs: 250 },
      );
    const operator = async () => {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      return jetstreamManager(connection);
    };
    const makeStream = async (config: Partial<StreamConfig> & { readonly name: string }) =>
      (await operator()).streams.add(config);

    describe.skipIf(!deliversDelayed)('on nats-server 2.12.0 to 2.12.7, and from 2.14', () => {
      it('arrive when due with their id and headers, are replaced by the same id, and are removed by cancel()', async () => {
        const [subject, seen] = [fresh('order.expired'), [] as unknown[]];
        await t.app({
          controllers: [
            listenerFor(subject, durableQueue('orders'), (id: number, context) =>
              seen.push([id, context.getEventId(), context.getHeaders().get('tenant')]),
            ),
          ],
        });
        const client = await t.client();
        const laterMs = 60_000;
        await client.emitAsync(subject, 1, { id: 'a b.c', delayMs: laterMs });
        await client.emitAsync(subject, 2, { id: 'other', at: new Date(Date.now() + 1_200) });
        await client.emitAsync(subject, 3, { id: 'a b.c', delayMs: 500, headers: { tenant: 'de' } });
        await client.emitAsync(subject, 4, { id: 'gone', delayMs: 500 });
        expect(await client.cancel(subject, 'gone')).toBe(true);
        expect(await client.cancel(subject, 'gone')).toBe(false);
        expect(await client.cancel(fresh('never'), 'gone')).toBe(false);
        expect(seen).toEqual([]);
        await eventually(() => expect(seen).toHaveLength(2));
        expect(seen).toEqual([
          [3, 'a b.c', 'de'],
          [2, 'other', undefined],
        ]);
        expect(await client.cancel(subject, 'other')).toBe(false);
      });

      it('are delivered immediately if they are already due', async () => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        await t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        const client = await t.client();
        await client.emitAsync(subject, 1, { at: new Date(0) });
        await client.emitAsync(subject, 2, { delayMs: 0 });
        await eventually(() => expect(seen.data).toEqual([1, 2]));
      });

      it.each<[string, Partial<StreamConfig>]>([
        ['a max_age below the delay', { max_age: 0.5 * secondNs }],
        ['max_msgs', { max_msgs: 1 }],
        ['retention "interest"', { retention: 'interest' }],
        ['retention "workqueue"', { retention: 'workqueue' }],
      ])('are delivered to a stream with %s, and not repeated after a server restart', async (_, limits) => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        await makeStream({ name: subject, subjects: [subject], ...limits });
        await t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        const client = await t.client();
        await client.emitAsync(subject, 0);
        await client.emitAsync(subject, 1, { delayMs: 1_000 });
        await client.emitAsync(subject, 2);
        await eventually(() => expect(seen.data).toEqual([0, 2, 1]));
        await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
        await untilAcked(subject);
        await t.broker.restart({ state: 'kept' });
        await client.emitAsync(subject, 3);
        await client.emitAsync(subject, 4, { delayMs: 1_000 });
        await eventually(() => expect(seen.data).toContain(4), { timeoutMs: 20_000 });
        expect(seen.data).toEqual([0, 2, 1, 3, 4]);
      });

      it('can wait longer than their target stream retains events', async () => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        await t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        const client = await t.client();
        await client.emitAsync(subject, 1, { delayMs: 0 });
        const { streams } = await operator();
        await streams.update('later', { max_age: secondNs, duplicate_window: secondNs });
        cleanUpAfterTest(() => streams.update('later', { max_age: 0 }));
        await client.emitAsync(subject, 2, { delayMs: 2_500 });
        await eventually(() => expect(seen.data).toEqual([1, 2]));
        await eventually(async () => {
          const { state } = await streams.info('later', { subjects_filter: `_due.${subject}` });
          return state.subjects === undefined;
        });
      });

      it('expire ttlMs after they were delivered to their stream', async () => {
        const subject = fresh('order');
        const client = await t.client();
        await client.emitAsync(subject, 1, { delayMs: 500, ttlMs: 1_000 });
        const { streams } = await operator();
        const countIs = (count: number) => async () => (await streams.info(subject)).state.messages === count;
        await eventually(countIs(1));
        await eventually(countIs(0));
      });

      it('are delivered to a stream with several subjects, and wait alongside the events of other patterns', async () => {
        const [root, seen] = [fresh('shop'), [] as string[]];
        const subjects = [`${root}.made.*.at`, `${root}.paid.>`];
        const driver = jetstream({ declare: [{ name: root, subjects }] });
        await t.app({
          server: { driver },
          controllers: subjects.map((pattern, index) =>
            listenerFor(
              pattern,
              durableQueue(`group-${index}`),
              (id, context) => void seen.push(`${context.getSubject().replace(root, '')} ${id}`),
            ),
          ),
        });
        const client = await t.client({ driver });
        await Promise.all(
          ['made.de.at', 'made.fr.at', 'paid.de.late'].map((subject, index) =>
            client.emitAsync(`${root}.${subject}`, index, { delayMs: 500 }),
          ),
        );
        await eventually(() => expect(seen.toSorted()).toEqual(['.made.de.at 0', '.made.fr.at 1', '.paid.de.late 2']));
        await quietFor(300);
        expect(seen).toHaveLength(3);
      });

      it('are delivered after their stream was deleted and recreated', async () => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        const { streams } = await operator();
        const client = await t.client();
        await client.emitAsync(subject, 1, { delayMs: 0 });
        await eventually(async () => (await streams.info(subject)).state.messages === 1);
        await untilAcked(subject);
        await streams.delete(subject);
        const other = await t.client();
        await other.emitAsync(subject, 2, { delayMs: 1_000 });
        await t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        await eventually(() => expect(seen.data).toEqual([2]));
      });

      it("with streams: 'require', are rejected with instructions until the source is added", async () => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        const { streams } = await operator();
        await makeStream({ name: subject, subjects: [subject] });
        // The stream that holds them until they are due.
        await (await t.client()).emitAsync(fresh('any'), 1, { delayMs: 0 });
        const driver = jetstream({ streams: 'require' });
        const client = await t.client({ driver });
        const refused = await client
          .emitAsync(subject, 1, { delayMs: 0 })
          .catch((error: unknown) => (error as Error).message);
        const source = /add to its sources (\{.*\})$/.exec(refused as string)?.[1];
        await streams.update(subject, { sources: [JSON.parse(source!)] });
        await client.emitAsync(subject, 2, { delayMs: 0 });
        await t.app({
          server: { driver },
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        // If the source looks for its consumer before the emit has created it, nats-server 2.14 retries after 40 s.
        await eventually(() => expect(seen.data).toEqual([2]), { timeoutMs: 90_000 });
      });
    });

    it.runIf(support === 'plain' && t.name === 'jetstream')(
      'are delivered with one warning on nats-server 2.12.0 to 2.12.7',
      async () => {
        const [client, subject, warnings] = [await t.client(), fresh('order'), [] as string[]];
        client.on('warning', ({ error }) => void warnings.push(error.message));
        for (const id of [1, 2]) await client.emitAsync(subject, id, { delayMs: 0 });
        expect(warnings).toEqual([expect.stringMatching(/without acks.*upgrade nats-server 2\.12\.\d to 2\.14/)]);
      },
    );

    it.skipIf(!deliversDelayed)('can be found while they wait, with their due time', async () => {
      const [own, shop] = [fresh('order'), fresh('shop')];
      const driver = jetstream({ declare: [{ name: shop, subjects: [`${shop}.>`] }] });
      const client = await t.client({ driver });
      const at = new Date(Date.now() + 3_600_000);
      const find = (subject: string, ...args: string[]) => runCommand(t.broker, 'find', subject, '--id', ...args);
      for (const subject of [own, `${shop}.expired`]) {
        await client.emitAsync(subject, 1, { id: 'a b.c', at });
        const dueAt = at.toISOString();
        expect(await find(subject, 'a b.c')).toEqual({ exitCode: 1, out: expect.stringContaining(dueAt), err: '' });
        expect(JSON.parse((await find(subject, 'a b.c', '--json')).out)).toMatchObject([
          { subject, id: 'a b.c', dueAt },
        ]);
      }
      expect(await find(own, 'other')).toMatchObject({ exitCode: 2, err: expect.stringContaining('never stored') });
    });

    it.skipIf(!deliversDelayed)('are listed in pages, counted, and found by payload or key', async () => {
      const [client, subject] = [await t.client(), fresh('order')];
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      const { delayed: before = NaN } = (await admin.overview()).waiting;
      for (const id of [1, 2, 3])
        await client.emitAsync(subject, { id }, { id: `o.${id}`, key: `k${id}`, delayMs: 3_600_000 });
      const first = await admin.delayed.list({ subject, limit: 2 });
      const second = await admin.delayed.list({ subject, cursor: first.next });
      expect([first, second].map(({ items }) => items.map(({ id }) => id))).toEqual([['o.1', 'o.2'], ['o.3']]);
      expect((await admin.overview()).waiting.delayed).toBe(before + 3);
      for (const query of [{ where: 'id=2' }, { key: 'k2' }])
        expect((await admin.events({ subject, ...query })).delayed).toMatchObject([{ id: 'o.2' }]);
      expect((await admin.search({ id: 'o.2' })).delayed).toContainEqual(expect.objectContaining({ subject }));
    });

    it.skipIf(deliversDelayed || t.name !== 'jetstream')(
      'are rejected by a server that would not deliver them, with its version and the remedy',
      async () => {
        const client = await t.client();
        const message = expect.stringMatching(
          /nats-server 2\.\d+\.\d+ .*delayed events.*; upgrade it to 2\.14.*outbox/,
        );
        await expect(client.emitAsync(fresh('order'), 1, { delayMs: 5 })).rejects.toMatchObject({
          code: 'STAN_PUBLISH_REFUSED',
          retryable: false,
          message,
        });
        const cancelled = client.cancel(fresh('order'), 'any');
        if (support === 'broken') expect(await cancelled).toBe(false);
        else await expect(cancelled).rejects.toMatchObject({ code: 'STAN_CANCEL_FAILED', message });
      },
    );

    it.skipIf(natsServerMinor() < 11)('expire after ttlMs unless they were already delivered', async () => {
      const subject = fresh('order');
      const client = await t.client();
      await client.emitAsync(subject, 1, { ttlMs: 1_000 });
      await client.emitAsync(subject, 2);
      const { streams } = await operator();
      expect((await streams.info(subject)).state.messages).toBe(2);
      await eventually(async () => (await streams.info(subject)).state.messages === 1);
      // Early releases of 2.11 cannot enable TTLs on an existing stream.
      const [old, trial] = [fresh('order'), fresh('order')];
      for (const name of [old, trial]) await client.emitAsync(name, 1);
      const [update] = await Promise.allSettled([streams.update(trial, { allow_msg_ttl: true })]);
      const emitted = client.emitAsync(old, 2, { ttlMs: 1_000 });
      if (natsServerMinor() >= 12 || update.status === 'fulfilled') await emitted;
      else await expect(emitted).rejects.toThrow(/ignores ttlMs, and cannot be changed.*upgrade the server to 2\.12/);
    });

    it.skipIf(natsServerMinor() >= 11)(
      'are rejected with ttlMs on an older server, which would ignore the TTL',
      async () => {
        const emitted = (await t.client()).emitAsync(fresh('order'), 2, { ttlMs: 1_000 });
        await expect(emitted).rejects.toThrow(/ignores ttlMs; upgrade it to nats-server 2\.11/);
      },
    );
  },
  { clock: 'real', hasOwnStreams: true },
);
