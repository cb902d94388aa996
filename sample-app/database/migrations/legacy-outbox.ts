import { Injectable } from '@nestjs/common';
import type { OnModuleInit } from '@nestjs/common';
import { StanOutbox } from 'nestjs-stan';
import { Database } from '../database.js';
import type { Queryable } from '../database.js';
import { hasTable } from './migrate.js';
import type { ShopEvents, Subject } from '../../shared/shop-events.js';

interface LegacyRow {
  readonly aggregate_id: string;
  readonly subject: Subject;
  readonly event: ShopEvents[Subject];
  /** Missing in schema version 1. */
  readonly headers?: Record<string, string>;
}

/**
 * Moves the events that an earlier release left in its own `outbox` table to the transport's outbox. It runs before the
 * service accepts work, so the events keep their order.
 */
@Injectable()
export class LegacyOutbox implements OnModuleInit {
  constructor(
    private readonly database: Database,
    private readonly outbox: StanOutbox<ShopEvents, Queryable>,
  ) {}

  async onModuleInit(): Promise<void> {
    if (!(await hasTable(this.database, 'outbox'))) return;
    await this.database.transaction(async (transaction) => {
      const { rows } = await transaction.query<LegacyRow>(
        'WITH moved AS (DELETE FROM outbox RETURNING *) SELECT * FROM moved ORDER BY id',
      );
      for (const { subject, event, aggregate_id: key, headers = {} } of rows)
        await this.outbox.add(transaction, subject, event, { key, headers });
    });
  }
}
