// @module-tag slow
import { describe, expect, it } from 'vitest';
import { brokers } from '../../support/brokers.js';
import { eventually } from '../../support/wait.js';
import { usePostgres } from './database.js';
import { startTestShop } from './test-shop.js';

describe('GET /health', () => {
  const postgres = usePostgres();

  it('returns 503 with the reason while the event bus is down, and 200 once it is back', async () => {
    const broker = await brokers[0]!.start({ clock: 'real' });
    const shop = await startTestShop(broker, postgres.url, 1);
    const [url] = shop.instances.urlsOf('orders');
    const expectHealth = async (status: number, stan: string) => {
      const reply = await fetch(`${url!}/health`);
      expect(reply.status).toBe(status);
      expect(await reply.json()).toMatchObject({ details: { stan: { status: stan }, database: { status: 'up' } } });
    };
    await expectHealth(200, 'up');
    await broker.kill();
    await eventually(() => expectHealth(503, 'down'), { what: 'the outage to be reported', timeoutMs: 30_000 });
    await broker.restart();
    await eventually(() => expectHealth(200, 'up'), { what: 'the recovery to be reported', timeoutMs: 30_000 });
  });

  it('stays ready and accepts requests while the event bus is down, and publishes their events afterwards', async () => {
    const broker = await brokers[0]!.start({ clock: 'real' });
    const shop = await startTestShop(broker, postgres.url, 1);
    const [url] = shop.instances.urlsOf('tickets');
    const reports = async (status: string) => {
      const response = await fetch(`${url!}/health/ready`);
      expect([response.status, await response.json()]).toMatchObject([200, { details: { stan: { status } } }]);
    };
    await eventually(() => reports('up'), { timeoutMs: 30_000 });
    await broker.kill();
    await eventually(() => reports('degraded'), { timeoutMs: 30_000 });
    expect(await shop.ask('tickets', 'POST', '/tickets', { title: 'Concert', price: 20 })).toMatchObject({
      status: 201,
    });
    await broker.restart();
    await eventually(
      async () =>
        expect((await shop.ask('orders', 'GET', '/ticket-copies')).body).toMatchObject([{ title: 'Concert' }]),
      { timeoutMs: 60_000 },
    );
  });

  it('returns 503 when only the database is down', async () => {
    const broker = await brokers[0]!.start({ clock: 'real' });
    const shop = await startTestShop(broker, postgres.url, 1);
    const [url] = shop.instances.urlsOf('tickets');
    // Blocks the instance from reconnecting, but keeps the test's own connection.
    await shop.databases.orders.query('ALTER DATABASE sample_tickets ALLOW_CONNECTIONS false');
    await shop.databases.orders.query(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'sample_tickets'",
    );
    const reply = await fetch(`${url!}/health`);
    expect(reply.status).toBe(503);
    expect(await reply.json()).toMatchObject({ details: { stan: { status: 'up' }, database: { status: 'down' } } });
    await shop.databases.orders.query('ALTER DATABASE sample_tickets ALLOW_CONNECTIONS true');
  });
});
