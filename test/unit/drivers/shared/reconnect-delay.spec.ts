import { ClientStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { ReconnectDelay } from '../../../../lib/drivers/shared/reconnect-delay.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { ScriptedNats } from '../../../support/scripted-nats.js';
import { startTcpProxy } from '../../../support/tcp-proxy.js';
import { eventually } from '../../../support/wait.js';

const options = { initialDelayMs: 250, maxDelayMs: 10_000, jitter: 0.2, giveUpAfterMs: undefined };

describe('the reconnect delay', () => {
  it('grows with the outage, not with the number of attempts', async () => {
    const clock = new FakeClock();
    const delay = new ReconnectDelay({ ...options, firstConnectTimeoutMs: 0 }, clock, () => 0);
    delay.connectionLost();
    const after = async (ms: number) => {
      await clock.advance(ms);
      return [delay.currentMs(), delay.currentMs()];
    };
    expect(await after(0)).toEqual([250, 250]);
    expect(await after(1_000)).toEqual([250, 250]);
    expect(await after(19_000)).toEqual([2_500, 2_500]);
    expect(await after(600_000)).toEqual([10_000, 10_000]);
    delay.connectionRestored();
    expect(await after(60_000)).toEqual([250, 250]);
  });

  it('varies between clients by the jitter', () => {
    const delays = [0, 1].map((random) => {
      const delay = new ReconnectDelay({ ...options, firstConnectTimeoutMs: 0 }, new FakeClock(), () => random);
      delay.connectionLost();
      return delay.currentMs();
    });
    expect(delays).toEqual([250, 200]);
  });

  it('stays far below the maximum during a short outage', async () => {
    const nats = await ScriptedNats.start(({ subject }) => {
      if (subject === '$JS.API.STREAM.NAMES') return { streams: ['orders'] };
      return subject === 'orders' ? { stream: 'orders', seq: 1 } : { config: { name: 'orders', subjects: ['orders'] } };
    });
    const proxy = await startTcpProxy(() => Number(new URL(nats.url).port));
    const client = new ClientStan({
      clientId: 'tickets',
      servers: proxy.url,
      driver: jetstream(),
      reconnect: { initialDelayMs: 20, maxDelayMs: 600_000 },
    });
    cleanUpAfterTest(() => client.close());
    await client.emitAsync('orders', 1);
    const before = proxy.acceptedCount;
    proxy.refuse();
    await eventually(() => proxy.acceptedCount >= before + 4, { what: 'several attempts' });
    proxy.restore();
    expect(await client.emitAsync('orders', 2)).toMatchObject({ subject: 'orders' });
  });
});
