import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, emitAll, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, latch, quietFor } from '../support/wait.js';

contract(
  'unacked events of a JetStream queue group',
  (t) => {
    /** The ack wait is longer than any test, so only the driver can cause a redelivery. */
    async function createGroup(maxInFlight = 1) {
      const subject = fresh('entries');
      const options = { ...durableQueue(fresh('ledger')), startAt: 'first', ackWaitMs: 600_000, maxInFlight } as const;
      const client = await t.client();
      const started: string[] = [];
      const release = latch();
      const join = async (handle: (entry: string) => unknown = () => undefined, clientId = fresh('ledger')) => {
        const proxy = await startTcpProxy(() => t.broker.port);
        const app = await t.app({
          server: { clientId, servers: proxy.url, reconnect: { initialDelayMs: 20 }, drainTimeoutMs: 100 },
          controllers: [listenerFor(subject, options, (entry: string) => (started.push(entry), handle(entry)))],
        });
        cleanUpAfterTest(() => release.open());
        const reconnect = () =>
          new Promise<void>((resolve) => {
            app.server.on('transportRestored', () => resolve());
            proxy.cut();
          });
        return { ...app, proxy, reconnect };
      };
      const hangAt = (stuck: string) => (entry: string) => (entry === stuck ? release.promise : undefined);
      const emit = (...entries: string[]) => emitAll(client, subject, entries);
      const untilStarted = (...entries: string[]) => eventually(() => expect(started).toEqual(entries));
      /** Like 459d449: rewrites the ack-wait entry, pulls one event, and does not announce itself. */
      return { join, hangAt, emit, started, untilStarted };
    }

    it.each(['the same', 'another'])('come first when the only instance restarts with %s client id', async (id) => {
      const { join, hangAt, emit, untilStarted } = await createGroup();
      const crashed = await join(hangAt('b'));
      await emit('a', 'b', 'c');
      await untilStarted('a', 'b');
      crashed.proxy.refuse();
      await join(undefined, id === 'the same' ? crashed.clientId : undefined);
      await untilStarted('a', 'b', 'b', 'c');
    });

    it('stay with a disconnected member when the first member restarts', async () => {
      const { join, hangAt, emit, untilStarted } = await createGroup();
      const first = await join(hangAt('a'));
      await emit('a');
      await untilStarted('a');
      const second = await join(hangAt('b'));
      await emit('b', 'c');
      await untilStarted('a', 'b');
      for (const { proxy } of [first, second]) proxy.refuse();
      await join(undefined, first.clientId);
      await untilStarted('a', 'b', 'c');
    });

    it('come first after a crash when the instance took over an idle consumer', async () => {
      const { join, hangAt, emit, untilStarted } = await createGroup();
      await (await join()).close();
      const crashed = await join(hangAt('a'));
      await emit('a', 'b');
      await untilStarted('a');
      crashed.proxy.refuse();
      await join(undefined, crashed.clientId);
      await untilStarted('a', 'a', 'b');
    });

    it.each([1, 8])('come first when one is lost with the connection, at maxInFlight %i', async (maxInFlight) => {
      const { join, emit, untilStarted } = await createGroup(maxInFlight);
      const { proxy, reconnect } = await join();
      proxy.loseNext('"lost"');
      await emit('lost');
      await eventually(() => proxy.hasNothingToLose);
      await reconnect();
      await emit('next');
      await untilStarted('lost', 'next');
    });

    it('stay with a member whose window is full when another member starts', async () => {
      const { join, hangAt, emit, untilStarted } = await createGroup();
      await join(hangAt('a'));
      await emit('a', 'b');
      await untilStarted('a');
      await join();
      await untilStarted('a', 'b');
    });

    it('stay with a member that reconnects later than the other', async () => {
      const { join, hangAt, emit, untilStarted } = await createGroup();
      const busy = latch();
      const early = await join((entry) => (entry === 'a' ? busy.promise : undefined));
      await emit('a');
      await untilStarted('a');
      const late = await join(hangAt('b'));
      await emit('b');
      await untilStarted('a', 'b');

      late.proxy.refuse();
      await early.reconnect();
      busy.open();
      await emit('c');
      await untilStarted('a', 'b', 'c');
    });

    it('keep their delay if the only instance deferred them and shut down', async () => {
      const { join, emit, started, untilStarted } = await createGroup(8);
      const first = await join(() => {
        throw new RetryLaterException(590_000);
      });
      await emit('deferred');
      await untilStarted('deferred');
      await quietFor(50);
      await first.close();
      await join(undefined, first.clientId);
      await emit('next');
      await eventually(() => started.length > 1);
      expect(started).toEqual(['deferred', 'next']);
    });
  },
  { needs: ['nack'] },
);
