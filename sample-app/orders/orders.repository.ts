import { Injectable } from '@nestjs/common';
import type { Queryable } from '../database/database.js';
import type { Order } from './order.js';

interface OrderRow {
  readonly id: string;
  readonly version: number;
  readonly status: Order['status'];
  readonly ticket_id: string;
  readonly price: string;
  readonly payment: Order['payment'];
  readonly expires_at: Date | null;
}

const columns = 'id, version, status, ticket_id, price, payment, expires_at';

/** The table `orders`. */
@Injectable()
export class OrdersRepository {
  async list(on: Queryable): Promise<Order[]> {
    const { rows } = await on.query<OrderRow>(`SELECT ${columns} FROM orders ORDER BY created_at, id`);
    return rows.map(toOrder);
  }

  async find(on: Queryable, id: string): Promise<Order | undefined> {
    const { rows } = await on.query<OrderRow>(`SELECT ${columns} FROM orders WHERE id = $1`, [id]);
    return rows[0] && toOrder(rows[0]);
  }

  /** False if the order exists already, or another order reserves the ticket. */
  async insert(on: Queryable, order: Order): Promise<boolean> {
    const { rowCount } = await on.query(
      `INSERT INTO orders (${columns}) VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING`,
      [order.id, order.version, order.status, order.ticketId, order.price, order.payment, order.expiresAt],
    );
    return rowCount === 1;
  }

  /** Locks the order until the transaction ends. */
  async lock(transaction: Queryable, id: string): Promise<void> {
    await transaction.query('SELECT FROM orders WHERE id = $1 FOR UPDATE', [id]);
  }

  /** The caller holds the order's lock. */
  async update(transaction: Queryable, { id, version, status, payment }: Order): Promise<void> {
    const sql = 'UPDATE orders SET version = $2, status = $3, payment = $4 WHERE id = $1';
    await transaction.query(sql, [id, version, status, payment]);
  }
}

function toOrder({ id, version, status, ticket_id, price, payment, expires_at }: OrderRow): Order {
  return { id, version, status, ticketId: ticket_id, price: Number(price), payment, expiresAt: expires_at };
}
