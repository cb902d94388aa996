// A STAN server may use an external NATS server (`-ns`), as in Kubernetes. When STAN restarts without its state, the
// NATS server id is unchanged, so the client cannot use it to detect the restart.
import { expect, it } from 'vitest';
import { brokers, describeBrokers } from '../support/brokers.js';
import { listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { connectRawClient } from '../support/raw-client.js';
import { startRealServer } from '../support/real-server.js';
import { startStanApp } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually } from '../support/wait.js';
import { watchConnection } from './watch.js';

const quick = {
  connectTimeoutMs: 500,
  pingIntervalMs: 1_000,
  maxPingsOut: 2,
  reconnect: { initialDelayMs: 50, maxDelayMs: 500 },
};

/** A STAN server behind an external NATS server, and a non-durable subscriber that has handled ten events. */
async function startFixture() {
  const nats = await startRealServer({ store: 'memory' });
  const stan = await startRealServer({ store: 'memory', args: ['-ns', nats.url] });
  const { clusterId } = stan;
  const proxy = await startTcpProxy(() => nats.port);
  const [subject, handled] = [fresh('orders'), [] as number[]];
  const app = await startStanApp({
    broker: { url: proxy.url, clusterId },
    server: quick,
    controllers: [listenerFor(subject, { startAt: 'first' }, (id: number) => void handled.push(id))],
  });
  const publish = async (ids: readonly number[]) => {
    const client = await connectRawClient({ url: nats.url, clusterId });
    for (const id of ids) await client.publish(subject, String(id));
    await client.close();
  };
  await publish(upTo(10));
  await eventually(() => expect(handled).toEqual(upTo(10)));
  return { stan, proxy, handled, publish, watch: watchConnection(app.server) };
}

/** Restarts STAN without its state, and stores new events before the subscriber reconnects. */
async function restartWithoutState({
  stan,
  proxy,
  handled,
  publish,
  watch,
}: Awaited<ReturnType<typeof startFixture>>): Promise<void> {
  proxy.refuse();
  await stan.restart({ state: 'lost' });
  await publish([10, 11]);
  proxy.restore();
  await eventually(() => expect(watch.types).toContain('sessionRestored'), { timeoutMs: 20_000 });
  await publish([12]);
  await eventually(() => expect(handled).toHaveLength(13), { what: 'all new events' });
}

describeBrokers(
  'a STAN server that loses its state while its external NATS server stays up',
  () => {
    it('F46 delivers all new events if the server reports an unknown client', async () => {
      const fixture = await startFixture();
      await restartWithoutState(fixture);
      expect(fixture.handled).toEqual(upTo(13));
    });

    it('F46 delivers all new events if the outage outlasts the session', async () => {
      const fixture = await startFixture();
      const { stan, watch } = fixture;
      await stan.kill();
      await eventually(
        () =>
          expect(
            watch.events.some(
              (event) => event.type === 'connectAttemptFailed' && event.error.code === 'STAN_CONNECT_TIMEOUT',
            ),
          ).toBe(true),
        {
          timeoutMs: 20_000,
        },
      );
      await restartWithoutState(fixture);
      expect(fixture.handled).toEqual(upTo(13));
    });
  },
  brokers.filter(({ name }) => name === 'real'),
);
