// @module-tag slow
import { beforeEach, describe, expect, it } from 'vitest';
import { contract, upTo } from '../../support/contract.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { natsServerMinor } from '../../support/real-server.js';

contract(
  'a start after events were removed from the stream',
  (t) => {
    describe.each([0, 1])('with a durable that has acked %i events', (ackedCount) => {
      beforeEach(({ skip }) => {
        skip(ackedCount === 0 && natsServerMinor() < 11, 'nats-server 2.10 may hide removals before the first ack');
      });

      /** A stream of one subject, whose service has run once. */
      async function createStoppedService(config: object) {
        const shop = await createOperatorStream(t, config);
        await shop.manager.streams.update(shop.stream, { subjects: [shop.subject] });
        const app = await shop.serve();
        await shop.publish(...upTo(ackedCount));
        await t.eventually(() => shop.seen.length === ackedCount);
        await app.close();
        return shop;
      }

      it('logs their number once and stays healthy if the limit was raised meanwhile', async () => {
        const { manager, stream, subject, publish, serve, seen } = await createStoppedService({ max_msgs: 20 });
        await publish(...upTo(60));
        await manager.streams.update(stream, { max_msgs: 1_000 });

        const app = await serve();
        await t.eventually(() => seen.length === ackedCount + 20);
        expect(app.warnings()).toEqual([
          expect.stringContaining(`up to 40 events of ${subject} (sequences ${ackedCount + 1}-${ackedCount + 40})`),
        ]);
        expect(app.server.problems()).toEqual([]);
        await app.close();
        expect((await serve()).warnings()).toEqual([]);
      });

      it('logs their number and stays healthy if they have expired by their TTL', async ({ skip }) => {
        skip(natsServerMinor() < 11, 'TTLs need nats-server 2.11');
        const { manager, stream, subject, client, serve } = await createStoppedService({ allow_msg_ttl: true });
        await manager.streams.purge(stream);
        for (const id of upTo(3)) await client.emitAsync(subject, id, { ttlMs: 1_000 });
        await t.eventually(async () => (await manager.streams.info(stream)).state.messages === 0);

        const app = await serve();
        expect(app.warnings()).toEqual([expect.stringContaining('up to 3 events')]);
        expect(app.server.problems()).toEqual([]);
      });

      it('logs their number if a backlog has aged out of a stream that allows TTLs', async () => {
        const { manager, stream, publish, serve } = await createStoppedService({ allow_msg_ttl: true });
        await manager.streams.update(stream, { max_age: 1e9, duplicate_window: 1e9 });
        await publish(...upTo(5));
        await t.eventually(async () => (await manager.streams.info(stream)).state.messages === 0);
        await manager.streams.update(stream, { max_age: 3_600e9 });

        expect((await serve()).warnings()).toEqual([expect.stringContaining('up to 5 events')]);
      });

      it('reports only a loss if the stream is still full', async () => {
        const { publish, serve } = await createStoppedService({ max_msgs: 20 });
        await publish(...upTo(60));

        const app = await serve();
        expect(app.warnings()).toEqual([]);
        expect(app.server.problems()).toEqual([expect.stringContaining('at least 40 unhandled events')]);
      });
    });
  },
  { hasOwnStreams: true },
);
