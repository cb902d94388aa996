import { Controller, Get } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { StanTransaction } from 'nestjs-stan';
import { Database } from '../database/database.js';
import type { Queryable } from '../database/database.js';
import { OrderPaid } from '../shared/order-events.js';
import { shop } from '../shared/shop-events.js';

interface DailySales {
  readonly day: string;
  readonly payments: number;
  readonly revenue: number;
}

/** Sums up the payments of each day. */
@Controller('sales')
export class SalesController {
  constructor(private readonly database: Database) {}

  // Adding to a sum is not idempotent. The inbox records the order's id in the handler's transaction, and skips a duplicate.
  @shop.EventPattern('order:paid', { inbox: { id: (event: OrderPaid) => event.id } })
  async paid(@Payload() { price }: OrderPaid, @StanTransaction() transaction: Queryable): Promise<void> {
    await transaction.query(
      `INSERT INTO sales (day, payments, revenue)
       VALUES (current_date, 1, $1)
       ON CONFLICT (day) DO UPDATE SET payments = sales.payments + 1, revenue = sales.revenue + $1`,
      [price],
    );
  }

  @Get()
  async list(): Promise<DailySales[]> {
    const sql = 'SELECT day::text, payments, revenue::float8 FROM sales ORDER BY day';
    return (await this.database.query<DailySales>(sql)).rows;
  }
}
