import { randomUUID } from 'node:crypto';
import { ConflictException, Injectable, NotFoundException } from '@nestjs/common';
import { StanOutbox } from 'nestjs-stan';
import { Database } from '../database/database.js';
import type { Queryable } from '../database/database.js';
import type { ShopEvents } from '../shared/shop-events.js';
import { maxPaymentSeconds } from './order-requests.js';
import type { PlaceOrder } from './order-requests.js';
import type { Order } from './order.js';
import { OrdersRepository } from './orders.repository.js';
import { TicketCopiesRepository } from './ticket-copies.repository.js';

/** The operations on orders. Each change and its events are one transaction. */
@Injectable()
export class OrdersService {
  constructor(
    private readonly database: Database,
    private readonly orders: OrdersRepository,
    private readonly tickets: TicketCopiesRepository,
    private readonly outbox: StanOutbox<ShopEvents, Queryable>,
  ) {}

  async list(): Promise<Order[]> {
    return this.orders.list(this.database);
  }

  async find(id: string): Promise<Order> {
    return this.existing(this.database, id);
  }

  /** Reserves the ticket, and schedules the order's expiry. */
  async place({ id = randomUUID(), ticketId, payWithinSeconds = maxPaymentSeconds }: PlaceOrder): Promise<Order> {
    return this.database.transaction(async (transaction) => {
      const ticket = await this.tickets.find(transaction, ticketId);
      if (!ticket) throw new NotFoundException(`there is no ticket ${ticketId} (or its event has not arrived yet)`);
      const { price } = ticket;
      const expiresAt = new Date(Date.now() + payWithinSeconds * 1_000);
      const order: Order = { id, version: 0, status: 'created', ticketId, price, payment: 'unpaid', expiresAt };
      if (!(await this.orders.insert(transaction, order))) return this.sameOrder(transaction, order);
      const turn = await this.tickets.nextTurn(transaction, ticketId);
      await this.outbox.add(transaction, 'order:created', { id, version: 0, ticketId, turn, price }, { key: ticketId });
      await this.outbox.add(transaction, 'order:expired', { id, version: 0, ticketId }, { id, at: expiresAt });
      return order;
    });
  }

  /** Records the payment and cancels the expiry. Idempotent. */
  async pay(id: string): Promise<Order> {
    return this.database.transaction(async (transaction) => {
      const order = await this.locked(transaction, id);
      if (order.status === 'cancelled') {
        const reason = order.payment === 'expired' ? 'has expired' : 'was cancelled';
        throw new ConflictException(`order ${id} ${reason}; order the ticket again`);
      }
      if (order.payment === 'paid') return order;
      const paid: Order = { ...order, payment: 'paid' };
      await this.orders.update(transaction, paid);
      await this.outbox.cancel(transaction, 'order:expired', order.id);
      const { version, ticketId, price } = paid;
      await this.outbox.add(transaction, 'order:paid', { id: order.id, version, ticketId, price });
      return paid;
    });
  }

  /** Idempotent. */
  async cancel(id: string): Promise<Order> {
    return this.database.transaction(async (transaction) => {
      const order = await this.locked(transaction, id);
      if (order.status === 'cancelled') return order;
      await this.outbox.cancel(transaction, 'order:expired', order.id);
      return this.release(transaction, order);
    });
  }

  /** Cancels the order unless it is paid: a payment can commit just after the delayed event was published. */
  async expire(id: string): Promise<void> {
    await this.database.transaction(async (transaction) => {
      const order = await this.locked(transaction, id);
      if (order.status === 'created' && order.payment === 'unpaid')
        await this.release(transaction, { ...order, payment: 'expired' });
    });
  }

  private async release(transaction: Queryable, order: Order): Promise<Order> {
    const cancelled: Order = { ...order, version: order.version + 1, status: 'cancelled' };
    const { id, version, ticketId } = cancelled;
    await this.orders.update(transaction, cancelled);
    const turn = await this.tickets.nextTurn(transaction, ticketId);
    await this.outbox.add(transaction, 'order:cancelled', { id, version, ticketId, turn }, { key: ticketId });
    return cancelled;
  }

  /** A repeated request gets the order that it created; any other is rejected, because the ticket is taken. */
  private async sameOrder(transaction: Queryable, { id, ticketId }: Order): Promise<Order> {
    const earlier = await this.orders.find(transaction, id);
    if (earlier?.ticketId === ticketId) return earlier;
    throw new ConflictException(`ticket ${ticketId} is reserved by another order`);
  }

  /** Locked until the transaction ends, so that payment, cancellation and expiry happen one after the other. */
  private async locked(transaction: Queryable, id: string): Promise<Order> {
    await this.orders.lock(transaction, id);
    return this.existing(transaction, id);
  }

  private async existing(on: Queryable, id: string): Promise<Order> {
    const order = await this.orders.find(on, id);
    if (!order) throw new NotFoundException(`there is no order ${id}`);
    return order;
  }
}
