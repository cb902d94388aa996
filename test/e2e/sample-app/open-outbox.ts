import { Test } from '@nestjs/testing';
import { StanModule, StanOutbox } from 'nestjs-stan';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import type { Database } from '../../../sample-app/database/database.js';

/** A service's outbox in an app that is never started: no relay runs, so a test can read what was added. */
export async function openOutbox(database: Database, service: string) {
  const store = new PostgresEventStore(database.sql);
  const module = await Test.createTestingModule({
    imports: [StanModule.forRoot({ service, store, outbox: true })],
  }).compile();
  return module.get(StanOutbox);
}

/** The events of one key, in the order in which they would be published. */
export async function readOutbox(database: Database, key: string) {
  const sql = 'SELECT subject, payload FROM nestjs_stan.outbox WHERE key = $1 ORDER BY position';
  const { rows } = await database.query<{ subject: string; payload: Buffer }>(sql, [key]);
  return rows.map(({ subject, payload }) => ({ subject, event: JSON.parse(payload.toString()) }));
}
