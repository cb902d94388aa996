import { scheduleServicePrefix } from '../../core/store/outbox-schedules.js';
import type { OutboxStats } from '../../core/store/outbox-store.js';
import { getCollection } from './driver.js';
import type { MongoCollection } from './driver.js';

export function getOutboxCollections(database: unknown, prefix: string, timeoutMs?: number): OutboxCollections {
  const get = (name: string): MongoCollection => getCollection(database, `${prefix}.${name}`, timeoutMs);
  return { events: get('outbox'), keys: get('outbox_keys'), leases: get('outbox_relays') };
}

export type OutboxCollections = Readonly<Record<'events' | 'keys' | 'leases', MongoCollection>>;

/** Matches the field `service` of a schedule. */
export const scheduleServices = new RegExp(`^${scheduleServicePrefix}`);

/** A document of the collection `outbox`. */
export interface OutboxDocument {
  readonly _id: string;
  readonly service: string;
  readonly subject: string;
  readonly id: string;
  readonly key: string | null;
  /** Orders the events of one key. Events of different keys may have the same position. */
  readonly position: number;
  readonly headerText: string;
  /** Drivers before version 4 return a `Binary`. */
  readonly payload: Buffer | { readonly buffer: Uint8Array };
  readonly bytes: number;
  readonly ttlMs: number | null;
  readonly addedAtMs: number;
  /** True until the sweep has made a delayed event ready. */
  readonly isDelayed: boolean;
  /** When a delayed event is due, or a refused event is retried. Null if the event is ready. */
  readonly dueAtMs: number | null;
  readonly refusals: number;
  readonly error: string | null;
}

/**
 * The stats of each service that has events which match the filter.
 * @param asService - counts all of them for this service
 */
export async function readOutboxStats(
  events: MongoCollection,
  filter: object,
  now: number,
  asService?: string,
): Promise<Map<string, OutboxStats>> {
  const isLater = { $and: ['$isDelayed', { $gt: ['$dueAtMs', now] }] };
  const group = {
    _id: asService === undefined ? '$service' : { $literal: asService },
    total: { $sum: 1 },
    refused: { $sum: { $cond: [{ $gt: ['$refusals', 0] }, 1, 0] } },
    later: { $sum: { $cond: [isLater, 1, 0] } },
    oldest: { $min: { $cond: [isLater, now, '$addedAtMs'] } },
  };
  const found = await events.aggregate([{ $match: filter }, { $group: group }, { $sort: { _id: 1 } }]).toArray();
  return new Map(
    found.map(({ _id, total, refused, later, oldest }) => [
      String(_id),
      {
        waiting: Number(total) - Number(refused) - Number(later),
        refused: Number(refused),
        later: Number(later),
        oldestMs: Math.max(0, now - Number(oldest)),
      },
    ]),
  );
}
