import { setTimeout } from 'node:timers/promises';
import { Injectable, Logger } from '@nestjs/common';
import type { OnModuleDestroy, OnModuleInit } from '@nestjs/common';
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

const pollMs = 1_000;

/**
 * Moves the events that an earlier release left in its own `outbox` table to the transport's outbox: once before the service
 * accepts work, so they keep their order, and then every second, since old instances add rows during a rolling deploy.
 */
@Injectable()
export class LegacyOutbox implements OnModuleInit, OnModuleDestroy {
  private readonly logger = new Logger(LegacyOutbox.name);
  private readonly stopping = new AbortController();

  constructor(
    private readonly database: Database,
    private readonly outbox: StanOutbox<ShopEvents, Queryable>,
  ) {}

  async onModuleInit(): Promise<void> {
    if (!(await hasTable(this.database, 'outbox'))) return;
    await this.moveRows();
    void this.poll();
  }

  /** A move that the shutdown interrupts is rolled back, and another instance repeats it. */
  onModuleDestroy(): void {
    this.stopping.abort();
  }

  /** Ends at shutdown, or when the table has been dropped. */
  private async poll(): Promise<void> {
    const { signal } = this.stopping;
    let isFailing = false;
    for (;;) {
      try {
        await setTimeout(pollMs, undefined, { signal });
        if (!(await hasTable(this.database, 'outbox'))) return;
        await this.moveRows();
        isFailing = false;
      } catch (error) {
        if (signal.aborted) return;
        if (!isFailing)
          this.logger.warn(`cannot move the rows of the table "outbox", and will retry: ${String(error)}`);
        isFailing = true;
      }
    }
  }

  private async moveRows(): Promise<void> {
    await this.database.transaction(async (transaction) => {
      const { rows } = await transaction.query<LegacyRow>(
        'WITH moved AS (DELETE FROM outbox RETURNING *) SELECT * FROM moved ORDER BY id',
      );
      for (const { subject, event, aggregate_id: key, headers = {} } of rows)
        await this.outbox.add(transaction, subject, event, { key, headers });
    });
  }
}
