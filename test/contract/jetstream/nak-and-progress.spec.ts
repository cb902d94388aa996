// @module-tag slow
// JetStream's other acknowledgements: nak with a delay, and in progress.
import type { Msg, NatsConnection } from '@nats-io/transport-node';
import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually, latch } from '../../support/wait.js';

contract(
  'delayed naks and in-progress acks',
  (t) => {
    const pending = (subject: string) => t.broker.facts.pendingCount(subject);

    it('RetryLaterException defers an event on the server beyond the ack wait, with a single redelivery', async () => {
      const [subject, seen] = [fresh('orders'), new Recorder()];
      const skipped: unknown[] = [];
      const { server } = await t.app({
        controllers: [
          listenerFor(subject, { ...durableQueue('orders'), ackWaitMs: 1_000 }, (data, context) => {
            seen.add(data, context);
            if (seen.count === 1) throw new RetryLaterException(2_500);
          }),
        ],
      });
      server.on('deliverySkipped', (event) => skipped.push(event));
      await (await t.client()).emitAsync(subject, 1);
      await eventually(() => seen.count === 2, { what: 'the deferred retry' });
      const [first, second] = seen.deliveries;
      expect(second!.atMs - first!.atMs).toBeGreaterThanOrEqual(2_490);
      // STAN would have redelivered it every second, and this process would have held it back.
      expect([second!.redeliveryCount, skipped]).toEqual([1, []]);
      await eventually(async () => expect(await pending(subject)).toBe(0));
    });

    it('a deferred event goes to another member if its own member has left', async () => {
      const subject = fresh('orders');
      const group = { ...durableQueue('orders'), ackWaitMs: 30_000 };
      const leaving = await t.app({
        controllers: [
          listenerFor(subject, group, () => {
            throw new RetryLaterException(1_500);
          }),
        ],
      });
      const failed = latch();
      leaving.server.on('handlerError', () => failed.open());
      await (await t.client()).emitAsync(subject, 1);
      await failed.wait();
      await leaving.close();
      const seen = new Recorder();
      await t.app({ controllers: [listenerFor(subject, group, (data, context) => seen.add(data, context))] });
      await eventually(() => seen.count === 1, { what: 'the event, long before its ack wait' });
      expect(seen.deliveries).toMatchObject([{ data: 1, redeliveryCount: 1 }]);
    });

    it('a slow handler keeps its event with extendAckWait, and gets a redelivery without it', async () => {
      for (const extendAckWait of [true, false]) {
        const [subject, started, mayEnd] = [fresh('orders'), latch(), latch()];
        const skipped: string[] = [];
        let runs = 0;
        const { server, close } = await t.app({
          server: { driver: jetstream({ extendAckWait }) },
          controllers: [
            listenerFor(subject, { ...durableQueue('orders'), ackWaitMs: 1_000 }, async () => {
              runs += 1;
              started.open();
              await mayEnd.wait();
            }),
          ],
        });
        server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
        await (await t.client()).emitAsync(subject, 1);
        await started.wait();
        if (extendAckWait) await t.pass(3_500);
        else await eventually(() => skipped.length > 0, { what: 'the second delivery' });
        expect([runs, new Set(skipped)]).toEqual([1, new Set(extendAckWait ? [] : ['running'])]);
        mayEnd.open();
        await eventually(async () => expect(await pending(subject)).toBe(0));
        await close();
      }
    });

    it('the waiting events of a long job go to a member that is added, without losing a delivery', async () => {
      const [subject, mayEnd, seen] = [fresh('exports'), latch(), new Recorder()];
      const job = { ...durableQueue('exports'), ackWaitMs: 1_000, timeoutMs: 600_000, concurrency: 1, maxInFlight: 3 };
      const busy = await t.app({ controllers: [listenerFor(subject, job, () => mayEnd.promise)] });
      await emitAll(await t.client(), subject, upTo(3));
      await eventually(() => busy.server.load()[0]?.waiting === 2);
      const failed = new Map<number, number>();
      const { server } = await t.app({
        controllers: [
          listenerFor(subject, job, (data, context) => (seen.add(data, context), Promise.reject(new Error()))),
        ],
      });
      server.on('handlerError', ({ sequence, deliveries }) => failed.has(sequence) || failed.set(sequence, deliveries));
      await t.eventually(() => failed.size === 2);
      mayEnd.open();
      expect([...failed.values()]).toEqual([1, 1]);
      expect(seen.deliveries[0]?.redeliveryCount).toBeGreaterThan(0);
    });

    it('a slow event goes to the next member one ack wait after its process has died', async () => {
      const [subject, started] = [fresh('orders'), latch()];
      const group = { ...durableQueue('orders'), ackWaitMs: 1_000 };
      const driver = jetstream({ extendAckWait: true });
      const gone = await t.app({
        server: { driver, drainTimeoutMs: 50 },
        controllers: [
          listenerFor(subject, group, () => {
            started.open();
            return new Promise(() => undefined);
          }),
        ],
      });
      await (await t.client()).emitAsync(subject, 1);
      await started.wait();
      const native = gone.server.unwrap<NatsConnection>();
      await native.close();
      const seen = new Recorder();
      await t.app({ server: { driver }, controllers: [listenerFor(subject, group, (data, c) => seen.add(data, c))] });
      await eventually(() => expect(seen.data).toEqual([1]), { what: 'the event at the next member' });
    });

    it('the context exposes the native message and connection, and bytes that the handler may modify', async () => {
      const subject = fresh('orders');
      const native: Msg[] = [];
      const raw: string[] = [];
      const { server } = await t.app({
        controllers: [
          listenerFor(subject, { startAt: 'first' }, (_data, context) => {
            native.push(context.getMessage<Msg>());
            raw.push(context.getRawData().fill('x').toString(), context.getRawData().toString());
          }),
        ],
      });
      await (await t.client()).emitAsync(subject, 'ü');
      await eventually(() => native.length === 1);
      expect(native[0]!.subject).toBe(subject);
      expect(native[0]!.reply).toMatch(/^\$JS\.ACK\./);
      expect(native[0]!.headers?.get('Nats-Msg-Id')).not.toBe('');
      expect(raw).toEqual(['xxxx', '"ü"']);
      expect(server.unwrap<NatsConnection>().info?.jetstream).toBe(true);
    });

    it("delivery continues after a stray message on the subscription's inbox", async () => {
      const [subject, seen] = [fresh('orders'), [] as unknown[]];
      const driver = t.broker.driver;
      const spy = (await t.client()).unwrap<NatsConnection>();
      const inboxes: string[] = [];
      const watching = spy.subscribe('$JS.API.CONSUMER.MSG.NEXT.>', {
        callback: (_, { reply = '' }) => void inboxes.push(reply),
      });
      await spy.flush();
      await t.app({
        server: { driver },
        controllers: [listenerFor(subject, { startAt: 'first' }, (data) => seen.push(data))],
      });
      const [inbox = ''] = await eventually(() => inboxes.length > 0 && inboxes);
      watching.unsubscribe();
      for (const garbage of ['no message', '', '\u00ff']) spy.publish(inbox, garbage);
      spy.publish(inbox, 'forged', { reply: '$JS.ACK.a.b' });
      await emitAll(await t.client(), subject, upTo(3));
      await eventually(() => expect(seen).toEqual([0, 1, 2]));
    });
  },
  { clock: 'real', needs: ['nack'] },
);
