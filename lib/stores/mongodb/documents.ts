import { digestSeparator, latestDigests } from '../../core/store/digest-history.js';
import type { EntityVersion, ParkedEvent } from '../../core/store/event-store.js';
import { toStoreKey } from '../../core/store/store-keys.js';
import type { MongoDocument } from './driver.js';

/** Checks a value before it enters a filter, where an object would be an operator. Apps call the store directly too. */
export const toKey = (value: unknown, name: string): string => toStoreKey(value, name, 'MongoEventStore');

/** The `_id` of an entity's version document. MongoDB compares it field by field, in this order. */
export function entityId({ consumer, stream, key }: Omit<EntityVersion, 'version'>): Omit<EntityVersion, 'version'> {
  return { consumer: toKey(consumer, 'consumer'), stream: toKey(stream, 'stream'), key: toKey(key, 'key') };
}

/** `prependDigest()` as an expression on an entity's version document. */
export function toExtendedDigests(digest: string): object {
  const earlier = { $ifNull: [{ $split: ['$digest', digestSeparator] }, []] };
  const kept = {
    $cond: [
      { $lte: [{ $size: earlier }, latestDigests] },
      earlier,
      { $concatArrays: [{ $slice: [earlier, latestDigests - 1] }, { $slice: [earlier, -1] }] },
    ],
  };
  const append = { $concat: ['$$value', digestSeparator, '$$this'] };
  return { $reduce: { input: kept, initialValue: { $literal: digest }, in: append } };
}

/** The filter for one parked event. */
export function toVersionFilter(entity: EntityVersion): EntityVersion {
  // eslint-disable-next-line @typescript-eslint/no-unnecessary-type-conversion -- a JavaScript caller may pass an object
  return { ...entityId(entity), version: Number(entity.version) };
}

/** The fields of a parked event other than its version. `due` is set once its predecessor has been applied. */
export function toDocument(parked: ParkedEvent): MongoDocument {
  return {
    handler: parked.handler,
    subject: parked.subject,
    sequence: parked.sequence,
    timestampNs: parked.timestampNs,
    headerText: parked.headerText,
    payload: parked.payload,
    parkedAtMs: parked.parkedAtMs,
    attempts: parked.attempts,
    notBeforeMs: parked.notBeforeMs,
    lastError: parked.lastError ?? null,
    due: false,
  };
}

export function toParkedEvent(document: MongoDocument): ParkedEvent {
  const stored = document as unknown as StoredParkedEvent;
  return {
    ...toVersionFilter(stored),
    handler: stored.handler,
    subject: stored.subject,
    sequence: stored.sequence,
    timestampNs: stored.timestampNs,
    headerText: stored.headerText,
    payload: toBuffer(stored.payload),
    parkedAtMs: stored.parkedAtMs,
    attempts: stored.attempts,
    notBeforeMs: stored.notBeforeMs,
    lastError: stored.lastError ?? undefined,
  };
}

interface StoredParkedEvent extends Omit<ParkedEvent, 'payload' | 'lastError'> {
  readonly payload: Buffer | { readonly buffer: Uint8Array };
  readonly lastError: string | null;
}

/** Drivers before version 4 return a `Binary` regardless of `promoteBuffers`. */
export function toBuffer(payload: StoredParkedEvent['payload']): Buffer {
  return Buffer.isBuffer(payload) ? payload : Buffer.from(payload.buffer);
}

/** Drivers before version 6 wrap the result of `findOneAndUpdate()` and `findOneAndDelete()`. */
export function foundDocument(result: MongoDocument | null): MongoDocument | null {
  return result !== null && 'lastErrorObject' in result ? (result['value'] as MongoDocument | null) : result;
}
