// @module-tag slow
// @module-tag starts-first
// Each test runs the command that a finding prints, beside a healthy service on the same subject.
import { Controller } from '@nestjs/common';
import { RetryLaterException, StanCron } from 'nestjs-stan';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import type { Finding } from 'nestjs-stan/admin';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import { followAdvice, startBystander } from '../../support/advice.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import type { Contract, Handle } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { natsServerDelaySupport } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };
const hourMs = 3_600_000;

async function createOrders(t: Contract, subject = fresh('paid'), stores: PostgresEventStore[] = []) {
  const service = fresh('orders');
  const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
  const admin = new StanAdmin({ servers, clusterId, driver, monitoring, stores });
  cleanUpAfterTest(() => admin.close());
  const handled: unknown[] = [];
  return {
    service,
    subject,
    admin,
    ...(await startBystander(t.broker, subject)),
    start(options: StanSubscriptionOptions = {}, work: Handle = () => undefined, server = {}) {
      const handle: Handle = async (data, context) => {
        await work(data, context);
        handled.push(data);
      };
      return t.app({ controllers: [listenerFor(subject, options, handle)], server: { service, ...server } });
    },
    startWithoutHandler: () => t.app({ controllers: [listenerFor(fresh('placed'), {}, () => 0)], server: { service } }),
    follow: (rule: string, more: Partial<Finding> = {}) => followAdvice(t.broker, admin, { rule, service, ...more }),
    expectHandled: (...events: unknown[]) => eventually(() => expect(handled).toEqual(events), patiently),
  };
}

contract(
  'the forget that doctor advises',
  (t) => {
    it('removes a retired service', async () => {
      const orders = await createOrders(t);
      await (await orders.start()).close();
      await orders.emit(1);
      await orders.follow('offline');
      await orders.expectEachEventOnce();
    });

    it.each(['running', 'stopped'])('keeps the new durable of a %s service after a restore', async (state) => {
      const orders = await createOrders(t);
      await (await orders.start()).close();
      const restored = await orders.start({ durableName: 'restored' });
      await orders.emit(1);
      await orders.expectHandled(1);
      if (state === 'stopped') await restored.close();
      await orders.follow('offline');
      await restored.close();
      await orders.start({ durableName: 'restored' });
      await orders.expectEachEventOnce();
      await orders.expectHandled(1, 'last');
    });

    it('removes the idle old durable of a running service, and keeps its new one', async () => {
      const orders = await createOrders(t);
      await (await orders.start()).close();
      await orders.start({ durableName: 'restored' });
      await orders.follow('stopped', { title: 'Offline durable' });
      await orders.expectEachEventOnce();
      await orders.expectHandled('last');
    });

    it('removes the durable of a retired instance while another instance runs', async () => {
      const orders = await createOrders(t);
      const options = { queueGroup: false, durableName: orders.service } as const;
      await (await orders.start(options)).close();
      await orders.start(options);
      await orders.emit(1);
      await orders.follow('offline');
      await orders.expectEachEventOnce();
      await orders.expectHandled(1, 'last');
    });
  },
  { withoutEmbedded: true },
);

contract(
  'the command that doctor advises',
  (t) => {
    it.each(['offline', 'stopped'])('ends "%s" for the durable of a removed handler', async (rule) => {
      const orders = await createOrders(t);
      await orders.emit(1);
      const before = await orders.start();
      await orders.expectHandled(1);
      await before.close();
      await orders.startWithoutHandler();
      if (rule === 'offline') await orders.emit(2);
      await orders.follow(rule, { isLeftover: true });
      await orders.expectEachEventOnce();
    });

    it('ends "schedule-missed" for a removed job', async () => {
      const orders = await createOrders(t);
      const subject = fresh('report');
      let runs = 0;
      @Controller()
      class Reports {
        @StanCron(subject, '* * * * * *')
        build(): void {
          runs += 1;
        }
      }
      const server = { service: orders.service };
      const before = await t.app({ controllers: [Reports], server });
      await eventually(() => runs > 0, patiently);
      await before.close();
      await orders.start();
      await orders.emit(1);
      // A due time that was published during the shutdown makes it a backlog.
      await orders.follow(expect.stringMatching(/schedule-missed|offline/), { subject, isLeftover: true });
      await orders.expectEachEventOnce();
    });

    it('ends "paused"', async () => {
      const { service, subject, ...orders } = await createOrders(t);
      await (await orders.start()).server.pause({ subject });
      await orders.admin.pause({ service, subject });
      await orders.emit(1);
      await orders.follow('paused');
      await orders.expectHandled(1);
      await orders.expectEachEventOnce();
    });

    it('ends "throttled"', async () => {
      const orders = await createOrders(t);
      await orders.start({}, (data) => {
        if (data === 1) throw new RetryLaterException(hourMs, 'too many requests', { throttle: true });
      });
      await orders.emit(1);
      await orders.follow('throttled');
      await orders.expectEachEventOnce();
      await orders.expectHandled('last');
    });

    const fail: Handle = () => Promise.reject(new Error('no template'));
    const hang: Handle = (_, { signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject));
    it.each([
      ['stalled', 'hangs', hang, {}, [2]],
      ['stalled', 'blocks others', fail, { maxInFlight: 1, maxDeliveries: 1_000 }, [2]],
      ['retrying', 'has deliveries left', fail, { maxDeliveries: 1_000 }, []],
      ['failing', 'is taken for an outage', fail, { maxDeliveries: 1, sparesOutages: true, isOutage: () => true }, []],
    ])('ends "%s" for an event that %s', async (rule, _what, work, options, later) => {
      const orders = await createOrders(t);
      const settings = { ackWaitMs: 1_000, retry: false, ...options } as const;
      await orders.start(settings, (data, context) => data === 1 && work(data, context));
      await orders.emit(1, ...later);
      await orders.follow(rule, { remedy: expect.stringContaining('dead-letters add') });
      await orders.expectEachEventOnce();
      await orders.expectHandled(...later, 'last');
      const { service, admin } = orders;
      await eventually(async () => expect((await admin.deadLetters.list({ service })).items).toHaveLength(1));
    });

    it.each([
      ['a name of its own', false],
      ['the name of a stopped service', true],
    ])('ends "offline" for a consumer without a filter that has %s', async (_name, isShared) => {
      const { stream, subject, manager } = await createOperatorStream(t, {});
      const orders = await createOrders(t, subject);
      const name = isShared ? orders.service : fresh('legacy');
      await manager.consumers.add(stream, { durable_name: name, ack_policy: 'explicit' });
      const app = await orders.start();
      await orders.emit(1);
      await orders.expectHandled(1);
      await app.close();
      await orders.follow('offline', { service: name });
      await orders.start();
      await orders.expectEachEventOnce();
      await orders.expectHandled(1, 'last');
    });

    it('ends "forgets-too-early"', async () => {
      const { subject, manager } = await createOperatorStream(t, {});
      const orders = await createOrders(t, subject);
      await orders.start();
      await orders.emit(1);
      const control = `${orders.service}:control`;
      await manager.streams.update(await manager.streams.find(control), { max_age: hourMs * 1e6 });
      await followAdvice(t.broker, orders.admin, { rule: 'forgets-too-early', subject: control });
      await orders.expectEachEventOnce();
    });

    it('ends "delayed-events-undelivered", and keeps the delayed events of other subjects', async ({ skip }) => {
      skip(natsServerDelaySupport() !== 'durable', 'needs nats-server 2.14');
      const { stream, subject, manager, client, connection } = await createOperatorStream(t, {});
      const orders = await createOrders(t, `${subject}.eu`);
      for (const one of [subject, orders.subject]) await client.emitAsync(one, 1, { delayMs: hourMs });
      await client.close();
      await manager.streams.delete(stream);
      await connection.request(`_due.${subject}`, '2', { timeout: patiently.timeoutMs });
      await followAdvice(t.broker, orders.admin, { rule: 'delayed-events-undelivered', subject });
      expect((await orders.admin.delayed.list()).items).toMatchObject([{ subject: orders.subject }]);
      await orders.expectEachEventOnce();
    });

    describe('with an event store', () => {
      const postgres = usePostgres();

      it.each([
        ['missing-version', [1], [1, 2]],
        ['parked-failing', [1, 0], [0, 2]],
      ])('ends "%s"', async (rule, versions, applied) => {
        const schema = postgres.schema();
        const store = new PostgresEventStore(fromPg(postgres.pool), { schema, sweepMs: 100 });
        const orders = await createOrders(t, fresh('paid'), [store]);
        const version = { stream: 'order', key: () => 'a', version: Number, waitMs: 0 };
        await orders.start(
          { version, deadLetter: false },
          (data, context) => applied.includes(data) || fail(data, context),
          { store },
        );
        const backdate = `UPDATE ${schema}.parked SET parked_at = parked_at - ${hourMs}`;
        for (const one of versions) {
          await orders.emit(one);
          await eventually(async () => (await postgres.pool.query(backdate)).rowCount === 1, patiently);
        }
        await orders.follow(rule);
        await orders.expectEachEventOnce(2);
        await orders.expectHandled(...applied);
      });
    });
  },
  { withoutEmbedded: true, needs: ['nack'], hasOwnStreams: true },
);
