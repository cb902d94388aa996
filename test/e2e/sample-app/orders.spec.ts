// @module-tag slow
import { randomUUID } from 'node:crypto';
import { ConflictException, NotFoundException } from '@nestjs/common';
import { beforeAll, describe, expect, it } from 'vitest';
import type { Database } from '../../../sample-app/database/database.js';
import { OrdersRepository } from '../../../sample-app/orders/orders.repository.js';
import { ordersSchema } from '../../../sample-app/orders/orders.schema.js';
import { OrdersService } from '../../../sample-app/orders/orders.service.js';
import { TicketCopiesRepository } from '../../../sample-app/orders/ticket-copies.repository.js';
import { usePostgres } from './database.js';
import { openOutbox, readOutbox } from './open-outbox.js';

describe('the orders service', () => {
  const postgres = usePostgres();
  const copies = new TicketCopiesRepository();
  let database: Database;
  let orders: OrdersService;

  beforeAll(async () => {
    database = await postgres.emptyDatabase('orders', ordersSchema);
    orders = new OrdersService(database, new OrdersRepository(), copies, await openOutbox(database, 'orders'));
  });

  const knownTicket = async () => {
    const id = randomUUID();
    await copies.insert(database, { id, version: 0, title: 'concert', price: 20 });
    return id;
  };
  /** Places an order, and applies the event with which `tickets` confirms it. */
  const confirmedOrder = async (ticketId: string, price = 20) => {
    const order = await orders.place({ ticketId });
    await copies.replace(database, { id: ticketId, version: 1, title: 'concert', price, orderId: order.id });
    return order;
  };
  const outboxOf = async (ticketId: string) => {
    const rows = await readOutbox(database, ticketId);
    return rows.map(({ subject, event }) => `${event.turn} ${subject}`);
  };

  it('sells a ticket once under concurrent requests', async () => {
    const ticketId = await knownTicket();
    const outcomes = await Promise.allSettled(Array.from({ length: 6 }, () => orders.place({ ticketId })));
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    const reasons = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
    for (const reason of reasons) expect(reason).toBeInstanceOf(ConflictException);
  });

  it('returns the original order for a repeated request', async () => {
    const [id, ticketId] = [randomUUID(), await knownTicket()];
    const first = await orders.place({ id, ticketId });
    expect(await orders.place({ id, ticketId })).toEqual(first);
    expect(await outboxOf(ticketId)).toEqual(['0 order:created']);
  });

  it('keeps the price at which the order was placed', async () => {
    const ticketId = await knownTicket();
    const { id } = await orders.place({ ticketId });
    await copies.replace(database, { id: ticketId, version: 1, title: 'concert', price: 90, orderId: null });
    expect(await orders.find(id)).toMatchObject({ price: 20 });
  });

  it('cancels an order once, and frees its ticket for another order', async () => {
    const ticketId = await knownTicket();
    const { id } = await orders.place({ ticketId });
    const outcomes = await Promise.all([orders.cancel(id), orders.cancel(id), orders.cancel(id)]);
    for (const outcome of outcomes) expect(outcome).toMatchObject({ status: 'cancelled', version: 1 });
    expect(await outboxOf(ticketId)).toEqual(['0 order:created', '1 order:cancelled']);
    expect(await orders.place({ ticketId })).toMatchObject({ status: 'created' });
  });

  it('numbers the events of a ticket consecutively across orders', async () => {
    const ticketId = await knownTicket();
    const { id } = await orders.place({ ticketId });
    await orders.cancel(id);
    await orders.place({ ticketId });
    expect(await outboxOf(ticketId)).toEqual(['0 order:created', '1 order:cancelled', '2 order:created']);
  });

  const scheduledExpiries = async (id: string) => {
    const sql = `SELECT FROM nestjs_stan.outbox WHERE subject = 'order:expired' AND id = $1 AND due_at IS NOT NULL`;
    return (await database.query(sql, [id])).rowCount;
  };

  it.each(['pay', 'cancel'] as const)('schedules the expiry of an order, and %s() cancels it', async (action) => {
    const { id } = await confirmedOrder(await knownTicket());
    expect(await scheduledExpiries(id)).toBe(1);
    await orders[action](id);
    expect(await scheduledExpiries(id)).toBe(0);
  });

  it('expires an unpaid order once, and rejects a late payment', async () => {
    const ticketId = await knownTicket();
    const { id } = await orders.place({ ticketId });
    await Promise.all([orders.expire(id), orders.expire(id)]);
    expect(await orders.find(id)).toMatchObject({ status: 'cancelled', payment: 'expired', version: 1 });
    expect(await outboxOf(ticketId)).toEqual(['0 order:created', '1 order:cancelled']);
    await expect(orders.pay(id)).rejects.toThrow('has expired');
  });

  it('keeps a paid order whose expiry was already published', async () => {
    const ticketId = await knownTicket();
    const { id } = await confirmedOrder(ticketId);
    await orders.pay(id);
    await orders.expire(id);
    expect(await orders.find(id)).toMatchObject({ status: 'created', payment: 'paid' });
    expect(await outboxOf(ticketId)).toEqual(['0 order:created']);
  });

  it('refuses to cancel a paid order, so its ticket is not sold again', async () => {
    const ticketId = await knownTicket();
    const { id } = await confirmedOrder(ticketId);
    await orders.pay(id);
    await expect(orders.cancel(id)).rejects.toThrow('is paid, and cannot be cancelled');
    await expect(orders.place({ ticketId })).rejects.toThrow('is reserved');
  });

  it('refuses a payment if the order was placed at an outdated price', async () => {
    const { id } = await confirmedOrder(await knownTicket(), 99);
    await expect(orders.pay(id)).rejects.toThrow('the ticket costs 99.00, not 20.00');
    expect(await orders.find(id)).toMatchObject({ payment: 'unpaid' });
  });

  it('refuses a payment while the reservation is not confirmed', async () => {
    const { id } = await orders.place({ ticketId: await knownTicket() });
    await expect(orders.pay(id)).rejects.toThrow('is not confirmed yet');
  });

  it('returns the original order for a request that is repeated after a price change', async () => {
    const request = { id: randomUUID(), ticketId: await knownTicket(), price: 20 };
    const first = await orders.place(request);
    await copies.replace(database, { id: request.ticketId, version: 1, title: 'concert', price: 90, orderId: null });
    expect(await orders.place(request)).toEqual(first);
  });

  it('rejects an order for a ticket whose event has not arrived', async () => {
    await expect(orders.place({ ticketId: randomUUID() })).rejects.toThrow(NotFoundException);
  });
});
