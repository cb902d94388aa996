import { randomUUID } from 'node:crypto';

import { scheduleServicePrefix } from '../../core/store/outbox-schedules.js';
import type {
  OutboxOccurrence,
  OutboxReadScope,
  OutboxSchedule,
  OutboxScheduleInfo,
  OutboxScheduleName,
  OutboxScheduleQuery,
  OutboxSchedules,
} from '../../core/store/outbox-schedules.js';
import type { NewOutboxEvent } from '../../core/store/outbox-store.js';
import { storeTimeoutMs } from '../../core/store/store-timeout.js';
import { toBuffer } from './documents.js';
import type { OutboxCollections, OutboxDocument } from './outbox-collections.js';

/** The schedules of one service, as documents of the collection `outbox`. */
export class MongoSchedules<Session> implements OutboxSchedules<Session> {
  private readonly service: string;

  constructor(
    private readonly outbox: ScheduleHost<Session>,
    service: string,
  ) {
    this.service = scheduleServicePrefix + service;
  }

  async get(
    { subject, id }: OutboxScheduleName,
    within: OutboxReadScope<Session>,
  ): Promise<OutboxSchedule | undefined> {
    const filter = { service: this.service, subject, id, isDelayed: true };
    const [found] = await this.outbox.findDocuments(within, subject, filter);
    return found === undefined ? undefined : toSchedule(found);
  }

  async list(query: OutboxScheduleQuery, within: OutboxReadScope<Session>): Promise<OutboxScheduleInfo[]> {
    const { subject, idPrefix, afterId, limit } = query;
    // The server's dialect lacks some escapes of `RegExp.escape()`.
    const $regex = `^${idPrefix.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&')}`;
    const filter = { service: this.service, subject, id: { $gt: afterId, $regex }, isDelayed: true };
    const options = { sort: { id: 1 }, limit, projection: { payload: 0 } };
    const found = await this.outbox.findDocuments(within, subject, filter, options);
    return found.map(({ id, headerText, addedAtMs }) => ({ subject, id, headerText, dueAtMs: addedAtMs }));
  }

  /** It needs no lock: the write that follows conflicts with any change after the transaction's snapshot. */
  async lock(tx: Session, names: readonly OutboxScheduleName[]): Promise<OutboxSchedule[]> {
    const schedules: OutboxSchedule[] = [];
    for (const [subject, ofSubject] of Map.groupBy(names, (name) => name.subject)) {
      const filter = { service: this.service, subject, id: { $in: ofSubject.map(({ id }) => id) }, isDelayed: true };
      for (const found of await this.outbox.findDocuments({ tx }, subject, filter)) schedules.push(toSchedule(found));
    }
    return schedules;
  }

  async save(tx: Session, schedules: readonly OutboxSchedule[]): Promise<void> {
    const events = schedules.map((schedule) => ({ ...schedule, key: undefined, addedAtMs: schedule.dueAtMs }));
    await this.outbox.writeDocuments(tx, this.service, events);
  }

  async delete(tx: Session, { subject, id }: OutboxScheduleName): Promise<void> {
    await this.outbox.deleteDelayedDocument(tx, this.service, subject, id);
  }

  async findNextDueTime(afterMs: number): Promise<number | undefined> {
    const { events } = await this.outbox.getCollections(storeTimeoutMs);
    const options = { sort: { dueAtMs: 1 }, projection: { dueAtMs: 1 } };
    const next = await events.findOne({ service: this.service, dueAtMs: { $gt: afterMs } }, options);
    return next === null ? undefined : Number(next['dueAtMs']);
  }
}

/** The operations of the outbox that also serve its schedules. */
interface ScheduleHost<Session> {
  getCollections(timeoutMs?: number): Promise<OutboxCollections>;
  findDocuments(
    within: OutboxReadScope<Session>,
    subject: string,
    filter: object,
    options?: object,
  ): Promise<OutboxDocument[]>;
  writeDocuments(tx: Session, service: string, events: readonly NewOutboxEvent[]): Promise<unknown>;
  deleteDelayedDocument(tx: Session, service: string, subject: string, id: string): Promise<boolean>;
}

export function toSchedule({ subject, id, headerText, addedAtMs, payload, ttlMs }: OutboxDocument): OutboxSchedule {
  return { subject, id, headerText, dueAtMs: addedAtMs, payload: toBuffer(payload), ttlMs: ttlMs ?? undefined };
}

export function toOccurrenceDocument(
  schedule: OutboxDocument,
  occurrence: OutboxOccurrence,
  position = occurrence.addedAtMs * 1_000,
): OutboxDocument {
  return {
    ...schedule,
    ...occurrence,
    _id: randomUUID(),
    service: schedule.service.slice(scheduleServicePrefix.length),
    position,
    isDelayed: false,
    dueAtMs: null,
  };
}
