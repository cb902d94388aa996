import { describe, expect, it } from 'vitest';
import type { InstanceView } from '../../../sample-app/playground/shop/service-instance.js';
import { brokers } from '../../support/brokers.js';
import { eventually } from '../../support/wait.js';
import { ask, startShopProcess } from './npm-start.js';
import type { RunningShop } from './npm-start.js';

// Not describeBrokers(): this file runs in the project for the real STAN server.
const row = brokers.find(({ name }) => name === 'jetstream')!;
const { missing } = row;
if (missing && process.env['CI'] === 'true') throw new Error(`${row.title} is missing in CI: ${missing}`);
const skipped = missing ? ` (skipped: ${missing})` : '';

describe.for([
  { args: [], broker: 'nats-server with JetStream', skip: skipped },
  { args: ['--embedded'], broker: 'embedded JetStream', skip: '' },
])('NATS_DRIVER=jetstream npm start on $broker', ({ args, broker, skip }) => {
  it.skipIf(skip)(`sells a ticket, resumes after a kill -9 of an instance, and stops on Ctrl-C${skip}`, async () => {
    const shop = await startShopProcess(args, { NATS_DRIVER: 'jetstream' });
    expect(shop.printed()).toMatch(new RegExp(`event bus +nats:.*${broker}`));
    const ticket = await ask<{ id: string }>(shop, 'POST', 'tickets', { title: 'Concert', price: 20 });
    await copyShows(shop, { id: ticket.id, version: 0, price: 20 });

    const [orders] = (await ask<InstanceView[]>(shop, 'GET', 'instances')).filter(
      ({ service }) => service === 'orders',
    );
    process.kill(orders!.pid!, 'SIGKILL');
    await ask(shop, 'PATCH', `tickets/${ticket.id}`, { price: 25 });
    await copyShows(shop, { id: ticket.id, version: 1, price: 25 });

    const order = await ask<{ id: string }>(shop, 'POST', 'orders', { ticketId: ticket.id });
    await copyShows(shop, { id: ticket.id, version: 2, orderId: order.id });

    shop.signal('SIGINT');
    expect(await shop.ended()).toBe(0);
    expect(shop.printed()).toMatch(/Stopped\.\s*$/);
    expect(shop.printed()).not.toMatch(/ERROR|WARN/);
  });
});

function copyShows(shop: RunningShop, copy: object): Promise<unknown> {
  return eventually(async () => expect(await ask<object[]>(shop, 'GET', 'ticket-copies')).toMatchObject([copy]), {
    what: `the copy in orders to be ${JSON.stringify(copy)}`,
    // A busy machine takes long to start the killed instance again.
    timeoutMs: 60_000,
  });
}
