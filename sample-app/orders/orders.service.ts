import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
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

/** How long a payment waits for `tickets` to confirm the reservation, and how often it checks. */
const confirmation = { timeoutMs: 5_000, intervalMs: 50 };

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
  async place(request: PlaceOrder): Promise<Order> {
    const { id = randomUUID(), ticketId, payWithinSeconds = maxPaymentSeconds } = request;
    return this.database.transaction(async (transaction) => {
      const ticket = await this.tickets.find(transaction, ticketId);
      if (!ticket) throw new NotFoundException(`there is no ticket ${ticketId} (or its event has not arrived yet)`);
      const { price } = ticket;
      const expiresAt = new Date(Date.now() + payWithinSeconds * 1_000);
      const order: Order = { id, version: 0, status: 'created', ticketId, price, payment: 'unpaid', expiresAt };
      if (!(await this.orders.insert(transaction, order))) return this.sameOrder(transaction, id, request);
      if (request.price !== undefined && request.price !== price) {
        throw new ConflictException(
          `orders has the price ${price.toFixed(2)} for this ticket, not ${request.price.toFixed(2)}: ` +
            'the price has changed; order again when both services agree on it',
        );
      }
      const turn = await this.tickets.nextTurn(transaction, ticketId);
      await this.outbox.add(transaction, 'order:created', { id, version: 0, ticketId, turn, price }, { key: ticketId });
      await this.outbox.add(transaction, 'order:expired', { id, version: 0, ticketId }, { id, at: expiresAt });
      return order;
    });
  }

  /** Records the payment and cancels the expiry. Idempotent. */
  async pay(id: string): Promise<Order> {
    await this.waitForConfirmation(id);
    return this.database.transaction(async (transaction) => {
      const order = await this.locked(transaction, id);
      if (order.status === 'created' && order.payment === 'paid') return order;
      assertOpen(order);
      await this.assertPriceConfirmed(transaction, order);
      const paid: Order = { ...order, payment: 'paid' };
      await this.orders.update(transaction, paid);
      await this.outbox.cancel(transaction, 'order:expired', order.id);
      const { version, ticketId, price } = paid;
      await this.outbox.add(transaction, 'order:paid', { id: order.id, version, ticketId, price });
      return paid;
    });
  }

  /** Idempotent. The shop has no refunds, so a paid order cannot be cancelled. */
  async cancel(id: string): Promise<Order> {
    return this.database.transaction(async (transaction) => {
      const order = await this.locked(transaction, id);
      if (order.status === 'cancelled') return order;
      if (order.payment === 'paid') throw new ConflictException(`order ${id} is paid, and cannot be cancelled`);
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

  /** A repeated request gets the order that it created; any other is rejected, because its id or its ticket is taken. */
  private async sameOrder(transaction: Queryable, id: string, { ticketId, price }: PlaceOrder): Promise<Order> {
    const earlier = await this.orders.find(transaction, id);
    if (!earlier) throw new ConflictException(`ticket ${ticketId} is reserved by another order`);
    if (earlier.ticketId === ticketId && earlier.price === (price ?? earlier.price)) return earlier;
    throw new ConflictException(`the id ${id} belongs to an order with another ticket or price; use a new id`);
  }

  /** A payment that closely follows its order can arrive before the reservation's `ticket:updated`. */
  private async waitForConfirmation(id: string): Promise<void> {
    for (const end = performance.now() + confirmation.timeoutMs; performance.now() < end;) {
      const order = await this.find(id);
      if (order.payment === 'paid') return;
      assertOpen(order);
      if ((await this.tickets.find(this.database, order.ticketId))?.orderId === order.id) return;
      await delay(confirmation.intervalMs);
    }
  }

  /** The order's price came from a copy, which may have been behind. A reserved ticket's price is final. */
  private async assertPriceConfirmed(transaction: Queryable, { id, ticketId, price }: Order): Promise<void> {
    const ticket = await this.tickets.find(transaction, ticketId);
    if (ticket?.orderId !== id)
      throw new ConflictException(`the reservation of order ${id} is not confirmed yet; pay again when it is`);
    if (ticket.price !== price) {
      throw new ConflictException(
        `the ticket costs ${ticket.price.toFixed(2)}, not ${price.toFixed(2)}; cancel order ${id} and order again`,
      );
    }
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

/** Checks the deadline too, since the event that expires an order can be late, or become a dead letter. */
function assertOpen({ id, status, payment, expiresAt }: Order): void {
  const isOverdue = status === 'created' && expiresAt !== null && expiresAt.getTime() <= Date.now();
  if (payment === 'expired' || isOverdue) throw new ConflictException(`order ${id} has expired, and cannot be paid`);
  if (status === 'cancelled') throw new ConflictException(`order ${id} was cancelled; order the ticket again`);
}
