import type { OutboxAdmin, OutboxEntry } from '../../core/outbox/outbox-admin.js';
import { decodeHeaders } from '../../core/payload/headers.js';
import { MongoOutboxAdmin } from '../../stores/mongodb/outbox-admin.js';
import { PostgresOutboxAdmin } from '../../stores/postgres/outbox-admin.js';
import { isMongoUrl, withMongo, withPostgres } from './database.js';
import type { EventStoreLocation } from './database.js';

/**
 * Runs `work` on the outbox in a database. Resolves with `undefined` if the database has none.
 * @throws CommandError if the database cannot be queried
 */
export function withOutbox<T>(
  location: EventStoreLocation,
  access: 'read' | 'write',
  work: (outbox: OutboxAdmin) => Promise<T>,
): Promise<T | undefined> {
  const run = async (outbox: OutboxAdmin): Promise<T | undefined> =>
    (await outbox.exists()) ? work(outbox) : undefined;
  return isMongoUrl(location.url)
    ? withMongo(location, access, (database) => run(new MongoOutboxAdmin(database, location.schema)))
    : withPostgres(location, access, (query) => run(new PostgresOutboxAdmin(query, location.schema)));
}

export function describeMissingOutbox(schema: string): string {
  return `the database has no outbox in the schema or with the prefix "${schema}"; check the URL and --schema`;
}

/** An event of the outbox in `--json` output. */
export function toOutboxJson(entry: OutboxEntry): object {
  const { service, subject, id, state, headerText, bytes, addedAtMs, dueAtMs, refusals, error } = entry;
  const toTime = (ms: number): string => new Date(ms).toISOString();
  return {
    ...{ service, subject, id, state, bytes, refusals, error },
    headers: Object.fromEntries(decodeHeaders(headerText)),
    ...(state === 'later' ? { dueAt: toTime(dueAtMs ?? addedAtMs) } : { waitingSince: toTime(addedAtMs) }),
    ...(state === 'refused' && dueAtMs !== undefined && { retryAt: toTime(dueAtMs) }),
  };
}
