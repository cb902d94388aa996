// @module-tag slow
import { randomUUID } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Test } from '@nestjs/testing';
import { StanTestHarness } from 'nestjs-stan/testing';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { Database } from '../database/database.js';
import { EmbeddedPostgres } from '../database/embedded-postgres.js';
import { Mailer } from './mailer.js';
import type { Order } from './order.js';
import { OrdersModule } from './orders.module.js';
import { OrdersService } from './orders.service.js';
import { SalesController } from './sales.controller.js';

let postgres: EmbeddedPostgres;
let harness: StanTestHarness;
const mailer = { send: vi.fn<Mailer['send']>() };

// The harness replaces the broker, but not the database. Never give it one that a running service uses.
beforeAll(async () => {
  postgres = await EmbeddedPostgres.start({ folder: await mkdtemp(join(tmpdir(), 'orders-test-')), port: 0 });
  vi.stubEnv('DATABASE_URL', postgres.url);
});

afterAll(async () => {
  await postgres.stop();
  await rm(postgres.folder, { recursive: true });
});

beforeEach(async () => {
  mailer.send.mockReset();
  const module = Test.createTestingModule({ imports: [OrdersModule] })
    .overrideProvider(Mailer)
    .useValue(mailer);
  harness = await StanTestHarness.start({ module, broker: 'jetstream' });
});

afterEach(async () => {
  await harness.get(Database).query('TRUNCATE sales, nestjs_stan.outbox');
  await harness.close();
});

/** Orders a ticket, and emits what the service `tickets` would. */
async function placeOrder(): Promise<Order> {
  const ticketId = randomUUID();
  const ticket = { id: ticketId, version: 0, title: 'Front row', price: 20 };
  await harness.emit('ticket:created', ticket);
  await harness.acked('ticket:created');
  const order = await harness.get(OrdersService).place({ ticketId });
  await harness.emit('ticket:updated', { ...ticket, version: 1, orderId: order.id });
  await harness.acked('ticket:updated');
  return order;
}

it('cancels an order that is not paid within 15 minutes', async () => {
  const { id } = await placeOrder();

  await harness.advance('16m');

  expect((await harness.emitted('order:cancelled')).data).toMatchObject({ id });
  expect(await harness.get(OrdersService).find(id)).toMatchObject({ status: 'cancelled', payment: 'expired' });
});

it('counts a payment once if its event arrives twice', async () => {
  const paid = { id: randomUUID(), version: 0, ticketId: randomUUID(), price: 20 };

  await harness.emit('order:paid', paid);
  await harness.emit('order:paid', paid);
  await harness.settle();

  expect(await harness.get(SalesController).list()).toMatchObject([{ payments: 1, revenue: 20 }]);
});

it('mails the receipt when the mail provider is back, and counts the payment meanwhile', async () => {
  mailer.send.mockRejectedValue(new Error('the provider is down'));
  const { id } = await placeOrder();
  await harness.get(OrdersService).pay(id);
  await harness.failed('order:paid');
  await harness.handled('order:paid');
  expect(await harness.get(SalesController).list()).toMatchObject([{ payments: 1 }]);

  mailer.send.mockReset();
  await harness.advance('6s'); // past the ack wait, instantly

  expect((await harness.emitted('receipt:sent')).data).toMatchObject({ id });
  await harness.advance('1m');
  expect(mailer.send).toHaveBeenCalledOnce();
});
