import { getRelayStates } from '../../core/outbox/heartbeat.js';
import type { OutboxAdmin, OutboxEntry, OutboxFilter, OutboxSnapshot } from '../../core/store/outbox-admin.js';
import type { OutboxStats } from '../../core/store/outbox-store.js';
import { toBuffer } from './documents.js';
import { hasCode } from './driver.js';
import type { MongoCollection } from './driver.js';
import { getOutboxCollections, readOutboxStats, scheduleServices } from './outbox-collections.js';
import type { OutboxDocument } from './outbox-collections.js';

export class MongoOutboxAdmin implements OutboxAdmin {
  private readonly events: MongoCollection;
  private readonly leases: MongoCollection;

  constructor(database: unknown, prefix: string, timeoutMs?: number) {
    ({ events: this.events, leases: this.leases } = getOutboxCollections(database, prefix, timeoutMs));
  }

  exists(): Promise<boolean> {
    return this.events.indexExists('delayed').catch((error: unknown) => {
      if (hasCode(error, namespaceNotFound)) return false;
      throw error;
    });
  }

  stats(now: number, filter: OutboxFilter = {}): Promise<Map<string, OutboxStats>> {
    return readOutboxStats(this.events, toMatch(filter), now);
  }

  async relays(): Promise<Map<string, 'running' | 'stopped'>> {
    const leases = await this.leases.aggregate([{ $project: { isHeld: { $gt: ['$until', '$$NOW'] } } }]).toArray();
    return getRelayStates(leases.map(({ _id, isHeld }) => ({ name: String(_id), isHeld: isHeld === true })));
  }

  async list(filter: OutboxFilter, now: number, limit: number): Promise<OutboxEntry[]> {
    const found = await this.events
      .aggregate([
        { $match: { ...toMatch(filter), ...(filter.isDelayed === true && { refusals: 0, dueAtMs: { $gt: now } }) } },
        { $project: { payload: 0 } },
        { $set: { isRefused: { $gt: ['$refusals', 0] } } },
        { $sort: { isRefused: -1, addedAtMs: 1, position: 1 } },
        { $limit: limit },
      ])
      .toArray();
    return (found as unknown as OutboxDocument[]).map((document) => {
      const { _id, service, subject, id, headerText, bytes, addedAtMs, dueAtMs, refusals, error } = document;
      const state = refusals > 0 ? 'refused' : (dueAtMs ?? now) > now ? 'later' : 'waiting';
      const times = { addedAtMs, dueAtMs: dueAtMs ?? undefined };
      return {
        ref: _id,
        service,
        subject,
        id,
        state,
        headerText,
        bytes,
        ...times,
        refusals,
        error: error ?? undefined,
      };
    });
  }

  async retry(filter: OutboxFilter): Promise<number> {
    const refused = { ...toMatch(filter), refusals: { $gt: 0 } };
    return (await this.events.updateMany(refused, { $set: { dueAtMs: null } })).matchedCount;
  }

  async discard({ ref, addedAtMs }: OutboxEntry): Promise<boolean> {
    return (await this.events.deleteOne({ _id: ref, addedAtMs })).deletedCount > 0;
  }

  async discardAll(filter: OutboxFilter): Promise<number> {
    return (await this.events.deleteMany(toMatch(filter))).deletedCount;
  }

  async snapshot(filter: OutboxFilter): Promise<OutboxSnapshot> {
    const found = await this.events.aggregate([{ $match: toMatch(filter) }, { $project: { addedAtMs: 1 } }]).toArray();
    const discardAll = async (narrower: OutboxFilter): Promise<number> => {
      let count = 0;
      for (let start = 0; start < found.length; start += deleteBatchSize) {
        const batch = found.slice(start, start + deleteBatchSize);
        const ids = batch.map(({ _id }) => _id);
        // A rescheduled event keeps its `_id`.
        const $expr = { $in: [['$_id', '$addedAtMs'], batch.map(({ _id, addedAtMs }) => [_id, addedAtMs])] };
        count += (await this.events.deleteMany({ ...toMatch(narrower), _id: { $in: ids }, $expr })).deletedCount;
      }
      return count;
    };
    return { discardAll };
  }

  async readPayload({ ref }: OutboxEntry): Promise<Buffer | undefined> {
    const found = (await this.events.findOne({ _id: ref })) as unknown as OutboxDocument | null;
    return found === null ? undefined : toBuffer(found.payload);
  }
}

const namespaceNotFound = 26;
const deleteBatchSize = 500;

function toMatch({ service, subject, id }: OutboxFilter): object {
  const given = Object.entries({ subject, id }).filter(([, value]) => value !== undefined);
  return {
    service: { $not: scheduleServices, ...(service !== undefined && { $eq: service }) },
    ...Object.fromEntries(given),
  };
}
