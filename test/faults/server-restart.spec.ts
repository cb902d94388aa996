import { durableQueue } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';
import { startLoad } from './load.js';
import { watchConnection } from './watch.js';

const reconnect = { initialDelayMs: 50, maxDelayMs: 500 };

contract(
  'a server that is killed and restarted',
  (t) => {
    describe('with its state', () => {
      it.each([
        ['a third', 3_333],
        ['a half', 5_000],
      ])('F40 delivers all 10 000 events if it is killed after %s of them', async (_, killAt) => {
        const subject = fresh('orders');
        const handled: number[] = [];
        const app = await t.app({
          server: { reconnect },
          controllers: [
            listenerFor(
              subject,
              { ...durableQueue(fresh('orders')), ackWaitMs: 2_000 },
              (id: number) => void handled.push(id),
            ),
          ],
        });
        const watch = watchConnection(app.server);
        const client = await t.client({ reconnect });
        const load = startLoad(client, subject, { count: 10_000, width: 200 });
        await eventually(() => handled.length >= killAt, {
          what: `${killAt} events`,
          intervalMs: 1,
          timeoutMs: 30_000,
        });
        await t.broker.restart({ state: 'kept' });

        await load.done;
        expect(load.rejected).toEqual([]);
        await eventually(() => expect(new Set(handled).size).toBe(10_000), { what: 'all events', timeoutMs: 30_000 });
        await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0), { timeoutMs: 30_000 });
        // Only a retried publish may be handled twice. A redelivery after a lost ack starts no handler.
        const twice = handled.filter((id, index) => handled.indexOf(id) !== index);
        expect(twice.filter((id) => t.broker.features.dedup || !load.sentAgain.has(id))).toEqual([]);
        await eventually(() => expect(watch.statuses).toContain('reconnecting'), { timeoutMs: 30_000 });
        await eventually(() => expect(watch.statuses.at(-1)).toBe('connected'), { timeoutMs: 30_000 });
      });
    });

    describe('without its state', () => {
      it('F41 restores subscriptions and publishing, and reports it in the status', async () => {
        const subject = fresh('orders');
        const handled: number[] = [];
        const app = await t.app({
          server: { reconnect },
          controllers: [listenerFor(subject, durableQueue(fresh('orders')), (id: number) => void handled.push(id))],
        });
        const watch = watchConnection(app.server);
        const client = await t.client({ reconnect });
        const publisherWatch = watchConnection(client);
        await emitAll(client, subject, upTo(10));
        await eventually(() => handled.length === 10);

        await t.broker.restart({ state: 'lost' });
        await emitAll(client, subject, [10, 11, 12]);

        await eventually(() => expect(handled).toEqual(upTo(13)));
        await eventually(() => expect(watch.statuses.at(-1)).toBe('connected'));
        expect(watch.statuses).toEqual(['connected', 'reconnecting', 'connected']);
        if (t.broker.features.sessions) {
          expect(watch.count('sessionLost')).toBe(1);
          expect(watch.events).toContainEqual(
            expect.objectContaining({ type: 'sessionRestored', serverChanged: true }),
          );
        } else {
          // The warning reports that the stream was deleted, along with its pending redeliveries.
          await eventually(() => expect(watch.changes).toEqual(['transportLost', 'transportRestored', 'warning']));
        }
        expect(publisherWatch.statuses.slice(-2)).toEqual(['reconnecting', 'connected']);
        await eventually(async () => expect(await t.broker.facts.clientIds()).toContain(app.clientId));
        expect(await t.broker.facts.subscriptions(subject)).toMatchObject([{ is_offline: false, last_sent: 3 }]);
      });

      it.each(['new', 'first', 'lastReceived'] as const)(
        'F41 delivers new events to a non-durable subscription from %s, although their sequences start over',
        async (startAt) => {
          const subject = fresh('orders');
          const handled: number[] = [];
          const client = await t.client({ reconnect });
          await t.app({
            server: { reconnect },
            controllers: [listenerFor(subject, { startAt }, (id: number) => void handled.push(id))],
          });
          await emitAll(client, subject, upTo(10));
          await eventually(() => handled.length === 10);

          await t.broker.restart({ state: 'lost' });
          await emitAll(client, subject, [10, 11, 12]);
          await eventually(() => expect(handled).toEqual(upTo(13)));
        },
      );

      it('F41 delivers only the new events to a subscription that acks on delivery', async () => {
        const subject = fresh('orders');
        const handled: number[] = [];
        const client = await t.client({ reconnect });
        await t.app({
          server: { reconnect },
          controllers: [listenerFor(subject, { ackMode: 'onDelivery' }, (id: number) => void handled.push(id))],
        });
        await emitAll(client, subject, upTo(10));
        await eventually(() => handled.length === 10);

        await t.broker.restart({ state: 'lost' });
        await emitAll(client, subject, [10, 11, 12]);
        await eventually(() => expect(handled).toEqual(upTo(13)));
      });
    });
  },
  { clock: 'real' },
);
