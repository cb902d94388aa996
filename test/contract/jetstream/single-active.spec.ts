// With `singleActive`, a deferred or failed event blocks only its own lane, whichever instance is active.
import { connect, createInbox } from '@nats-io/transport-node';
import type { Msg } from '@nats-io/transport-node';
import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerMinor } from '../../support/real-server.js';

contract(
  'a deferred event with singleActive',
  (t) => {
    const group = async () => {
      const subject = fresh('changed');
      const options = {
        ...durableQueue(fresh('orders')),
        startAt: 'first',
        singleActive: true,
        ackWaitMs: 2_000,
      } as const;
      const ended: number[] = [];
      const deferredIds: number[] = [];
      const start = (delayMs: number) => {
        const handle = (id: number) => {
          if (id > 0 || deferredIds.length > 0) return void ended.push(id);
          deferredIds.push(id);
          throw new RetryLaterException(delayMs);
        };
        return t.app({
          controllers: [listenerFor(subject, { ...options, lane: (id: number) => String(id % 2) }, handle)],
        });
      };
      await emitAll(await t.client(), subject, upTo(6));
      return { subject, start, ended };
    };

    it.skipIf(natsServerMinor() < 11)('is redelivered when due, before the next event of its lane', async () => {
      const { start, ended } = await group();
      await start(3_000);
      await t.eventually(() => expect(ended).toEqual([1, 3, 5]));
      await t.eventually(() => expect(ended).toEqual([1, 3, 5, 0, 2, 4]));
    });

    it.skipIf(natsServerMinor() < 11)(
      'goes to the next active instance immediately, which would otherwise be blocked',
      async () => {
        const { start, ended } = await group();
        const reader = await start(600_000);
        await t.eventually(() => expect(ended).toEqual([1, 3, 5]));
        await reader.close();
        await start(0);
        await t.eventually(() => expect(ended).toEqual([1, 3, 5, 0, 2, 4]));
      },
    );
  },
  { needs: ['nack'] },
);

contract(
  'a failed event with singleActive',
  (t) => {
    const ackWaitMs = 1_000;
    const failFirstEvent = async () => {
      const subject = fresh('changed');
      const options = { ...durableQueue(fresh('orders')), startAt: 'first', singleActive: true, ackWaitMs } as const;
      const started: number[] = [];
      const handle = (id: number) => {
        started.push(id);
        if (started.length === 1) throw new Error('not yet');
      };
      const { request } = await connectToApi(t.broker.url);
      await emitAll(await t.client(), subject, upTo(2));
      await t.app({ controllers: [listenerFor(subject, { ...options, lane: () => 'one' }, handle)] });
      const [stream] = (await request('STREAM.NAMES', { subject }))['streams']!;
      const [consumer] = (await request(`CONSUMER.NAMES.${stream}`, {}))['consumers']!;
      await t.eventually(() => expect(started).toEqual([0]));
      return { started, request, stream, consumer };
    };

    it.skipIf(natsServerMinor() < 11)('blocks its lane for as long as its redelivery is delayed', async () => {
      const { started, request, stream, consumer } = await failFirstEvent();
      await request(`CONSUMER.PAUSE.${stream}.${consumer}`, { pause_until: '2100-01-01T00:00:00Z' });
      await t.pass(3 * ackWaitMs);
      await request(`CONSUMER.PAUSE.${stream}.${consumer}`, {});
      await t.eventually(() => expect(started).toEqual([0, 0, 1]));
    });

    it.skipIf(natsServerMinor() < 11)('frees its lane if it is purged from the stream', async () => {
      const { started, request, stream } = await failFirstEvent();
      await request(`STREAM.PURGE.${stream}`, { keep: 1 });
      await t.eventually(() => expect(started).toEqual([0, 1]));
    });
  },
  { needs: ['nack'] },
);

contract(
  'a takeover with singleActive',
  (t) => {
    it.skipIf(natsServerMinor() < 11).each([
      ['a redelivered event', 1, [1, 2]],
      ['an event that a restarted server has delivered as new', 3, [0, 1]],
    ])('keeps the order if the previous reader acks %s late', async (_, ackedSequence, expected) => {
      const subject = fresh('changed');
      const options = {
        ...durableQueue(fresh('orders')),
        startAt: 'first',
        singleActive: true,
        lane: () => 'one',
      } as const;
      const started: number[] = [];
      const start = () =>
        t.app({ controllers: [listenerFor(subject, options, (id: number) => void started.push(id))] });
      await (await start()).close();
      await emitAll(await t.client(), subject, upTo(3));
      const { connection, request } = await connectToApi(t.broker.url);
      const [stream] = (await request('STREAM.NAMES', { subject }))['streams']!;
      const [consumer] = (await request(`CONSUMER.NAMES.${stream}`, {}))['consumers']!;
      const pull = async () => {
        const body = JSON.stringify({ batch: 1, group: 'active' });
        const inbox = connection.subscribe(createInbox(), { max: 1 });
        connection.publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`, body, { reply: inbox.getSubject() });
        const message = (await inbox[Symbol.asyncIterator]().next()).value as Msg;
        await request(`CONSUMER.UNPIN.${stream}.${consumer}`, { group: 'active' });
        return message.reply!;
      };
      const [first, second] = [await pull(), await pull()];
      await connection.request(first, '-NAK');
      await start();
      await t.eventually(async () =>
        expect(await request(`CONSUMER.INFO.${stream}.${consumer}`, {})).toMatchObject({ num_ack_pending: 3 }),
      );

      // The new reader has as many events as are pending now, but event 1 is not among them.
      await connection.request(first.split('.').with(-4, String(ackedSequence)).join('.'), '+ACK');
      await t.pass(1_000);
      await connection.request(second, '-NAK');
      await t.eventually(() => expect(started).toEqual(expected));
    });
  },
  { needs: ['nack'] },
);

async function connectToApi(url: string) {
  const connection = await connect({ servers: url });
  cleanUpAfterTest(() => connection.close());
  const request = async (name: string, body: object) => {
    const reply = await connection.request(`$JS.API.${name}`, JSON.stringify(body));
    expect(reply.json()).not.toHaveProperty('error');
    return reply.json<Record<string, readonly string[]>>();
  };
  return { connection, request };
}
