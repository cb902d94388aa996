import { describe, expect, it } from 'vitest';
import type { Order } from '../../../sample-app/orders/order.js';
import type { Ticket } from '../../../sample-app/tickets/ticket.js';
import { brokers } from '../../support/brokers.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import { usePostgres } from './database.js';
import type { RunningShop } from './npm-start.js';
import { ask, startShopProcess } from './npm-start.js';

const postgres = usePostgres();

// Not describeBrokers(): this file runs in the project for the real STAN server.
for (const row of brokers.filter(({ name }) => name === 'real' || name === 'jetstream')) {
  if (row.missing && process.env['CI'] === 'true') throw new Error(`${row.title} is missing in CI: ${row.missing}`);
  const skipped = row.missing ? ` (skipped: ${row.missing})` : '';

  describe.skipIf(row.missing)(`npm start with NATS_URL and DATABASE_URL | ${row.title}${skipped}`, () => {
    it('keeps tickets, orders and sales across a restart of the shop and the broker, and resumes their events', async () => {
      const broker = await row.start();
      cleanUpAfterTest(() => broker.close());
      const env = {
        NATS_DRIVER: row.name === 'jetstream' ? 'jetstream' : 'stan',
        NATS_URL: broker.url,
        NATS_CLUSTER_ID: broker.clusterId,
        DATABASE_URL: postgres.url,
      };
      const first = await startShopProcess(['--fresh'], env);
      const sold = await ask<Ticket>(first, 'POST', 'tickets', { title: 'Concert', price: 20 });
      const reserved = await ask<Ticket>(first, 'POST', 'tickets', { title: 'Opera', price: 80 });
      await returns(first, 'ticket-copies', [{ version: 0 }, { version: 0 }]);
      const paid = await ask<Order>(first, 'POST', 'orders', { ticketId: sold.id });
      await eventually(() => ask(first, 'POST', `orders/${paid.id}/payment`), { timeoutMs: 60_000 });
      await returns(first, 'sales', [{ payments: 1, revenue: 20 }]);
      // Its event may be anywhere between the outbox and the handler when the shop stops.
      const open = await ask<Order>(first, 'POST', 'orders', { ticketId: reserved.id });
      first.signal('SIGINT');
      expect(await first.ended()).toBe(0);
      await broker.restart();

      const second = await startShopProcess([], env);
      await returns(second, 'orders', [{ id: paid.id, payment: 'paid' }, open]);
      await returns(second, 'tickets', [
        { id: sold.id, version: 1, orderId: paid.id },
        { id: reserved.id, version: 1, orderId: open.id },
      ]);
      await ask(second, 'DELETE', `orders/${open.id}`);
      const released = expect.objectContaining({ id: reserved.id, version: 2, orderId: null });
      await returns(second, 'ticket-copies', expect.arrayContaining([released]));
      await returns(second, 'sales', [{ payments: 1, revenue: 20 }]);
      expect(await ask(second, 'GET', 'dead-letters')).toEqual([]);
    });
  });
}

function returns(shop: RunningShop, path: string, expected: object): Promise<unknown> {
  const check = async () => expect({ body: await ask(shop, 'GET', path) }).toMatchObject({ body: expected });
  return eventually(check, { what: `${path} to match`, timeoutMs: 60_000, intervalMs: 100 });
}
