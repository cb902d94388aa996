import type { StanSubscriptionOptions } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import type { Contract } from '../support/contract.js';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, latch, quietFor } from '../support/wait.js';
import { watchConnection } from './watch.js';

const quick = {
  // STAN 0.17 waits 500 ms for the previous session of a client id before it replies.
  connectTimeoutMs: 1_000,
  pingIntervalMs: 1_000,
  maxPingsOut: 2,
  reconnect: { initialDelayMs: 50, maxDelayMs: 500 },
};

/** The event that reports a ping timeout. */
const lossOf = (t: Contract) => (t.broker.features.sessions ? 'sessionLost' : 'transportLost');

/** An app behind a proxy, which can end the session by dropping all bytes until the pings time out. */
async function startBehindProxy(
  t: Contract,
  subject: string,
  options: StanSubscriptionOptions,
  handle: (id: number) => unknown,
) {
  const proxy = await startTcpProxy(() => t.broker.port);
  const app = await t.app({
    server: { ...quick, servers: proxy.url },
    controllers: [listenerFor(subject, options, handle)],
  });
  const watch = watchConnection(app.server);
  const skipped: { sequence: number; reason: string }[] = [];
  app.server.on('deliverySkipped', ({ sequence, reason }) => void skipped.push({ sequence, reason }));
  const loss = lossOf(t);
  const loseSession = async () => {
    const before = watch.count(loss);
    proxy.swallow();
    await eventually(() => watch.count(loss) > before, { what: 'the connection loss', timeoutMs: 20_000 });
  };
  const regainSession = async () => {
    proxy.restore();
    await eventually(() => watch.statuses.at(-1) === 'connected', { what: 'the next session', timeoutMs: 20_000 });
  };
  return { app, watch, skipped, loseSession, regainSession };
}

contract(
  'a session that is lost and restored',
  (t) => {
    it('F46 resumes a non-durable subscription after its last settled event, without gaps or duplicates', async () => {
      const subject = fresh('orders');
      const handled: number[] = [];
      const client = await t.client();
      await emitAll(client, subject, [-2, -1]);
      // A server that has not noticed the loss still delivers to the old connection, and redelivers after the ack wait.
      const behind = await startBehindProxy(t, subject, { ackWaitMs: 3_000 }, (id) => void handled.push(id));
      await emitAll(client, subject, upTo(10));
      await eventually(() => handled.length === 10);

      await behind.loseSession();
      await emitAll(client, subject, [10, 11, 12]);
      await behind.regainSession();
      await emitAll(client, subject, [13]);
      // Order is guaranteed only if deliveries belong to a session.
      const inOrder = () => (t.broker.features.sessions ? handled : handled.toSorted((left, right) => left - right));
      await eventually(() => expect(inOrder()).toEqual(upTo(14)));
    });

    it('F46 redelivers only the unsettled events of a non-durable subscription', async () => {
      const subject = fresh('orders');
      const handled: number[] = [];
      let fails = true;
      const client = await t.client();
      // A consumer that outlives the connection redelivers after its ack wait, a new session immediately.
      const behind = await startBehindProxy(t, subject, { ackWaitMs: 3_000 }, (id) => {
        if (id === 3 && fails) throw new Error('not now');
        handled.push(id);
      });
      await emitAll(client, subject, upTo(6));
      await eventually(() => expect(handled).toEqual([0, 1, 2, 4, 5]));
      fails = false;

      await behind.loseSession();
      await behind.regainSession();
      await eventually(() => expect(handled).toEqual([0, 1, 2, 4, 5, 3]));
      await emitAll(client, subject, [6]);
      await eventually(() => expect(handled).toEqual([0, 1, 2, 4, 5, 3, 6]));
      await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
    });

    it('F46 misses no event if a new-only subscription is interrupted before its first delivery', async () => {
      const subject = fresh('orders');
      const handled: number[] = [];
      const client = await t.client();
      await emitAll(client, subject, [-2, -1]);
      await quietFor(50);
      const behind = await startBehindProxy(t, subject, {}, (id) => void handled.push(id));
      await behind.loseSession();
      await emitAll(client, subject, [0, 1]);
      await behind.regainSession();
      await eventually(() => expect(handled).toEqual([0, 1]));
    });

    it.each(['afterHandler', 'onDelivery'] as const)(
      'F46 handles no event twice after a restart with state that outlasts the session (%s)',
      async (ackMode) => {
        const subject = fresh('orders');
        const handled: number[] = [];
        const client = await t.client({ ...quick, publishTimeoutMs: 20_000 });
        const app = await t.app({
          server: quick,
          controllers: [listenerFor(subject, { ackMode }, (id: number) => void handled.push(id))],
        });
        const watch = watchConnection(app.server);
        await emitAll(client, subject, upTo(10));
        await eventually(() => handled.length === 10);

        await t.broker.kill();
        await eventually(() => watch.count(lossOf(t)) === 1, { what: 'the connection loss', timeoutMs: 20_000 });
        await t.broker.restart({ state: 'kept' });
        await emitAll(client, subject, [10, 11]);
        await eventually(() => expect(new Set(handled)).toEqual(new Set(upTo(12))), { timeoutMs: 20_000 });
        if (t.broker.features.sessions)
          expect(watch.events).toContainEqual(
            expect.objectContaining({ type: 'sessionRestored', serverChanged: true }),
          );
        // A sentinel, which arrives after any redelivery.
        await emitAll(client, subject, [12]);
        await eventually(() => expect(handled).toContain(12));
        expect(handled).toEqual(upTo(13));
      },
    );

    t.only('sessions', 'rereads all unacked events if a group without a durable was recreated past them', async () => {
      const subject = fresh('orders');
      const options = { queueGroup: fresh('mail'), ackWaitMs: 600_000 };
      const handled: number[] = [];
      let fails = true;
      const behind = await startBehindProxy(t, subject, options, (id) => {
        if (fails && id % 2 === 0) throw new Error('not now');
        handled.push(id);
      });
      await emitAll(await t.client(), subject, upTo(6));
      await eventually(() => expect(handled).toEqual([1, 3, 5]));

      await behind.loseSession();
      await t.broker.kill();
      await t.broker.restart({ state: 'kept' });
      // A client with the same id ends the old session, and the server deletes the group with its last member.
      await (await t.rawClient(behind.app.clientId)).close();
      await t.app({ controllers: [listenerFor(subject, options, () => undefined)] });
      fails = false;
      await behind.regainSession();
      await eventually(() => expect(handled).toEqual([1, 3, 5, 0, 2, 4]));
    });

    it('F48 lets a running handler finish, and acks its event in the next session without rerunning it', async () => {
      const subject = fresh('orders');
      const [started, mayEnd] = [latch(), latch()];
      let runs = 0;
      const behind = await startBehindProxy(t, subject, durableQueue(fresh('orders')), async () => {
        runs += 1;
        started.open();
        await mayEnd.promise;
      });
      const client = await t.client();
      await emitAll(client, subject, [1]);
      await started.wait();

      await behind.loseSession();
      await behind.regainSession();
      // On a broker without sessions, the delivery stays valid.
      if (t.broker.features.sessions)
        await eventually(() => expect(behind.skipped).toEqual([{ sequence: 1, reason: 'running' }]));
      expect(await t.broker.facts.pendingCount(subject)).toBe(1);
      mayEnd.open();
      await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
      expect(runs).toBe(1);
    });

    it('F48 acks the redelivery without rerunning a handler that finished while disconnected', async () => {
      const subject = fresh('orders');
      const [started, mayEnd, ended] = [latch(), latch(), latch()];
      let runs = 0;
      const behind = await startBehindProxy(t, subject, durableQueue(fresh('orders')), async () => {
        runs += 1;
        started.open();
        await mayEnd.promise;
        ended.open();
      });
      const client = await t.client();
      await emitAll(client, subject, [1]);
      await started.wait();

      await behind.loseSession();
      mayEnd.open();
      await ended.wait();
      await behind.regainSession();
      if (t.broker.features.sessions)
        await eventually(() => expect(behind.skipped).toEqual([{ sequence: 1, reason: 'handled' }]));
      await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
      expect(runs).toBe(1);
    });

    it('F48 leaves the event to be redelivered if its handler fails while disconnected', async () => {
      const subject = fresh('orders');
      const [started, mayEnd] = [latch(), latch()];
      let runs = 0;
      const behind = await startBehindProxy(
        t,
        subject,
        { ...durableQueue(fresh('orders')), ackWaitMs: 3_000 },
        async () => {
          runs += 1;
          if (runs > 1) return;
          started.open();
          await mayEnd.promise;
          throw new Error('not now');
        },
      );
      const client = await t.client();
      await emitAll(client, subject, [1]);
      await started.wait();

      await behind.loseSession();
      mayEnd.open();
      await behind.regainSession();
      await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
      expect(runs).toBe(2);
    });
  },
  { clock: 'real' },
);
