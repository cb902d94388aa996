// @module-tag slow
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { StanContext, StanServiceOptions } from 'nestjs-stan';
import { StanModule, StanOutbox } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startServiceApp } from '../support/service-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, latch } from '../support/wait.js';

const patient = { timeoutMs: 45_000 };
const empty = { waiting: 0, refused: 0, later: 0, oldestMs: 0 };

contract(
  'the outbox',
  (t) => {
    async function start(options: Partial<StanServiceOptions> = {}, controllers = []) {
      const store = (options.store ?? new MemoryEventStore({ sweepMs: 20 })) as MemoryEventStore;
      const service = await startServiceApp(t.broker, {
        options: { service: fresh('orders'), outbox: true, ...options, store },
        controllers,
      });
      const outbox = service.app.get(StanOutbox);
      const add = (subject, data, given?) => store.transaction((tx) => outbox.add(tx, subject, data, given));
      return { ...service, store, outbox, add };
    }

    async function listen(subject: string) {
      const received: { data: unknown; headers: object }[] = [];
      const handle = (data, context: StanContext) =>
        received.push({ data, headers: Object.fromEntries(context.getHeaders()) });
      await t.app({ controllers: [listenerFor(subject, { startAt: 'first', concurrency: 1 }, handle)] });
      return received;
    }

    it('publishes what was committed with its id, key and headers, and nothing that was rolled back', async () => {
      const subject = fresh('order');
      const { store, outbox, add } = await start();
      const rolledBack = store.transaction(async (tx) => {
        await outbox.add(tx, subject, 'rolled back', { key: 'k' });
        throw new Error('declined');
      });
      await expect(rolledBack).rejects.toThrow('declined');
      const { id } = await add(subject, { n: 'ü' }, { key: 'k', headers: { tenant: 'a' } });
      expect(await add(subject, 2, { key: 'k', id: 'own' })).toEqual({ id: 'own' });
      const received = await listen(subject);
      await eventually(() => received.length === 2, patient);
      expect(received).toEqual([
        { data: { n: 'ü' }, headers: { id, key: 'k', tenant: 'a' } },
        { data: 2, headers: { id: 'own', key: 'k' } },
      ]);
      await eventually(async () => expect(await outbox.stats()).toEqual(empty), patient);
    });

    it('publishes a delayed event once it is due, unless it was cancelled or replaced', async () => {
      const subject = fresh('order');
      const { store, outbox, add } = await start();
      const received = await listen(subject);
      await add(subject, 'cancelled', { id: 'a', delayMs: 3_600_000 });
      await add(subject, 'replaced', { id: 'b', at: new Date(Date.now() + 3_600_000) });
      expect(await outbox.stats()).toEqual({ ...empty, later: 2 });
      expect(await store.transaction((tx) => outbox.cancel(tx, subject, 'a'))).toBe(true);
      const addedAt = Date.now();
      await add(subject, 'expired', { id: 'b', key: 'k', delayMs: 200 });
      await eventually(() => received.length === 1, patient);
      expect(Date.now() - addedAt).toBeGreaterThanOrEqual(200);
      expect(received).toEqual([{ data: 'expired', headers: { id: 'b', key: 'k' } }]);
      expect(await store.transaction((tx) => outbox.cancel(tx, subject, 'b'))).toBe(false);
      await eventually(async () => expect(await outbox.stats()).toEqual(empty), patient);
    });

    it.each([false, true])(
      'publishes a delayed event that reuses an earlier id (telemetry: %s)',
      async (isObserved) => {
        const subject = fresh('poll');
        const { add } = await start(isObserved ? { telemetry: openTelemetry() } : {});
        const received = await listen(subject);
        for (const round of [1, 2]) {
          await add(subject, round, { id: 'timer', delayMs: 10 });
          await eventually(() => received.length === round, patient);
        }
        expect(received).toEqual([1, 2].map((data) => ({ data, headers: { id: 'timer' } })));
      },
    );

    it('stays ready while the broker is unreachable, and publishes everything in order afterwards', async () => {
      const subject = fresh('order');
      const proxy = await startTcpProxy(() => t.broker.port);
      const { add, health, outbox, client } = await start({ servers: proxy.url });
      await client.connect();
      proxy.refuse();
      proxy.cut();
      await eventually(
        async () => expect((await health.check()).stan).toMatchObject({ status: 'degraded', client: 'reconnecting' }),
        patient,
      );
      for (const n of upTo(20)) await add(subject, n, { key: 'k' });
      expect(await outbox.stats()).toMatchObject({ waiting: 20, refused: 0 });
      proxy.restore();
      const received = await listen(subject);
      await eventually(() => expect([...new Set(received.map(({ data }) => data))]).toEqual(upTo(20)), patient);
      await eventually(async () => (await health.check()).stan.status === 'up', patient);
    });

    it('reconnects after the client has given up, and sets aside an event that turns out to be too large', async () => {
      const subject = fresh('order');
      const proxy = await startTcpProxy(() => t.broker.port);
      proxy.refuse();
      const { add, health, outbox, log } = await start({
        servers: proxy.url,
        reconnect: { firstConnectTimeoutMs: 300 },
      });
      await add(subject, 'x'.repeat(1_100_000), { key: 'blocked' });
      await add(subject, 'behind it', { key: 'blocked' });
      await add(subject, 'other key', { key: 'other' });
      await eventually(() => log.some(({ level }) => level === 'error'), { ...patient, what: 'the client to give up' });
      expect((await health.check()).stan.status).toBe('down');
      proxy.restore();
      await eventually(async () => expect(await outbox.stats()).toMatchObject({ waiting: 1, refused: 1 }), patient);
      const received = await listen(subject);
      await eventually(() => expect(received.map(({ data }) => data)).toEqual(['other key']), patient);
      const problems = ['outbox'];
      await eventually(
        async () => expect((await health.check()).stan).toMatchObject({ status: 'degraded', problems }),
        patient,
      );
      expect(outbox.problems()).toEqual([expect.stringContaining('refuses 1 event of the outbox')]);
      await expect(add(subject, 'x'.repeat(1_100_000))).rejects.toMatchObject({ code: 'STAN_PAYLOAD_TOO_LARGE' });
    });

    it('publishes the event of a handler that finishes during shutdown, before providers are destroyed', async () => {
      const [request, subject] = [fresh('request'), fresh('order')];
      const [running, release] = [latch(), latch()];
      let statsOnDestroy;
      @Module({})
      class DatabaseModule {
        async onModuleDestroy() {
          statsOnDestroy = await outbox.stats();
        }
      }
      const handle = async (_, context: StanContext) => {
        running.open();
        await release.promise;
        await outbox.add(context.getTransaction(), subject, 'last');
      };
      const { app, client, close } = await startServiceApp(t.broker, {
        options: { service: fresh('orders'), outbox: true, store: new MemoryEventStore() },
        controllers: [listenerFor(request, { inbox: { id: 'header' } }, handle)],
        imports: [DatabaseModule],
      });
      const outbox = app.get(StanOutbox);
      // The first publish to a subject may have to create its stream.
      await client.emitAsync(subject, 'first');
      await client.emitAsync(request, 1, { id: '1' });
      await running.wait(patient);
      const closed = close();
      release.open();
      await closed;
      expect(statsOnDestroy).toEqual(empty);
      expect(await t.broker.facts.storedCount(subject)).toBe(2);
    });

    it('publishes in an application context only with outboxRelay: true, and adds events only if that is set', async () => {
      const [subject, service] = [fresh('order'), fresh('script')];
      const { url: servers, clusterId, driver } = t.broker;
      const store = new MemoryEventStore({ sweepMs: 10 });
      const startScript = async (outboxRelay?: boolean) => {
        const module = StanModule.forRoot({ service, servers, clusterId, driver, store, outbox: true, outboxRelay });
        const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
        cleanUpAfterTest(() => app.close());
        const outbox = app.get(StanOutbox);
        return { app, outbox, add: () => store.transaction((tx) => outbox.add(tx, subject, 1)) };
      };
      const importer = await startScript(false);
      await importer.add();
      await importer.app.close();

      const script = await startScript();
      await expect(script.add()).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION', option: 'outboxRelay' });
      await expect(script.outbox.addMany({}, [{ subject, data: 1 }])).rejects.toMatchObject({ option: 'outboxRelay' });
      await script.outbox.flush();
      await script.app.close();
      expect(await script.outbox.stats()).toMatchObject({ waiting: 1 });

      await (await startScript(true)).add();
      await eventually(async () => (await t.broker.facts.storedCount(subject)) === 2, patient);
    });

    it.each([false, true])(
      'publishes in a microservice of another transport (init() first: %s)',
      async (initsFirst) => {
        const subject = fresh('order');
        const { url: servers, clusterId, driver } = t.broker;
        const store = new MemoryEventStore();
        const module = StanModule.forRoot({ service: fresh('tcp'), servers, clusterId, driver, store, outbox: true });
        // Older versions of Nest take the number 0 for the default port.
        const options = { host: '127.0.0.1', port: '0' };
        const app = await NestFactory.createMicroservice(module, { options, logger: false, abortOnError: false });
        cleanUpAfterTest(() => app.close());
        if (initsFirst) await app.init();
        await app.listen();
        await store.transaction((tx) => app.get(StanOutbox).add(tx, subject, 1));
        await eventually(async () => (await t.broker.facts.storedCount(subject)) === 1, patient);
      },
    );

    t.only(
      'dedup',
      'deduplicates an event that the relay republishes because it could not record the ack',
      async () => {
        const subject = fresh('order');
        const store = new MemoryEventStore({ sweepMs: 20 });
        const { add, outbox } = await start({ store, service: 'repeating' });
        const table = store.openOutbox('repeating', () => undefined);
        const remove = table['remove'].bind(table);
        let removals = 0;
        table['remove'] = async (refs) => ((removals += 1) > 1 ? remove(refs) : undefined);
        await add(subject, 1);
        await eventually(async () => expect(await outbox.stats()).toEqual(empty), patient);
        expect(removals).toBe(2);
        expect(await t.broker.facts.storedCount(subject)).toBe(1);
      },
    );
  },
  { clock: 'real' },
);
