import { randomUUID } from 'node:crypto';

import { NoTransactionError } from '../../core/errors/delivery.js';
import type { NewOutboxEvent, OutboxRound, OutboxStats, OutboxStore } from '../../core/outbox-store.js';
import type { StanMongo } from './adapters.js';
import { foundDocument } from './documents.js';
import { hasCode, ignoreCode, loseRace, namespaceExists } from './driver.js';
import type { MongoDatabase, MongoSession } from './driver.js';
import { getOutboxCollections, readOutboxStats } from './outbox-collections.js';
import type { OutboxCollections } from './outbox-collections.js';
import { MongoOutboxRound } from './outbox-round.js';
import type { TransactionHandle } from './outbox-round.js';
import type { Transactions } from './transactions.js';

/** The outbox of one service in a `MongoEventStore`. */
export class MongoOutbox<Session> implements OutboxStore<Session> {
  private readonly handles = new WeakMap<MongoSession, TransactionHandle>();

  constructor(private readonly setup: MongoOutboxSetup<Session>) {}

  /** The collections have no migration number, because earlier releases refuse to start if they find one. */
  async prepare(): Promise<void> {
    const { database } = await this.setup.mongo.connect();
    const { events, keys, leases } = await this.getCollections();
    // Two transactions that create the same collection would conflict.
    for (const { collectionName } of [events, keys, leases])
      await (database as MongoDatabase)
        .createCollection(collectionName)
        .catch(ignoreCode(namespaceExists, unauthorized));
    const delayed = { name: 'delayed', unique: true, partialFilterExpression: { isDelayed: true } };
    try {
      await keys.createIndex({ usedAt: 1 }, { expireAfterSeconds: keyLifetimeSeconds });
      await events.createIndex({ service: 1, isDelayed: 1, position: 1 });
      await events.createIndex({ service: 1, dueAtMs: 1 });
      await events.createIndex({ service: 1, subject: 1, id: 1 }, delayed);
    } catch (error) {
      // A user who may only read and write can start once somebody else has created them.
      if (!hasCode(error, unauthorized) || !(await events.indexExists(delayed.name).catch(() => false))) throw error;
    }
  }

  async add(tx: Session, event: NewOutboxEvent): Promise<TransactionHandle | undefined> {
    const { subject, id, key, headerText, payload, ttlMs, addedAtMs, dueAtMs } = event;
    const { service } = this.setup;
    const transaction = this.identify(tx);
    const { events, keys } = await this.getCollections();
    const session = assertInTransaction(tx, transaction, subject);
    const position = key === undefined ? addedAtMs * 1_000 : await takePosition(keys, { service, key }, session);
    const identity = { service, subject, id, isDelayed: dueAtMs !== undefined };
    const content = { headerText, payload, bytes: payload.length, ttlMs: ttlMs ?? null, addedAtMs, position };
    const state = { key: key ?? null, dueAtMs: dueAtMs ?? null, refusals: 0, error: null };
    // If the transaction has ended meanwhile, the driver would write outside of it, or in the session's next one.
    assertInTransaction(tx, transaction, subject);
    if (identity.isDelayed) {
      const change = { $set: { ...content, ...state }, $setOnInsert: { _id: randomUUID() } };
      await events.updateOne(identity, change, { session, upsert: true }).catch(loseRace);
      return undefined;
    }
    await events.insertOne({ _id: randomUUID(), ...identity, ...content, ...state }, { session });
    this.setup.onAdded(tx);
    return this.getHandle(session);
  }

  async cancel(tx: Session, subject: string, id: string): Promise<boolean> {
    const transaction = this.identify(tx);
    const { events } = await this.getCollections();
    const session = assertInTransaction(tx, transaction, subject);
    const filter = { service: this.setup.service, subject, id, isDelayed: true };
    return (await events.deleteOne(filter, { session })).deletedCount > 0;
  }

  identify(tx: Session): unknown {
    return (tx as Partial<MongoSession> | null | undefined)?.transaction;
  }

  async round<T>(work: (round: OutboxRound) => Promise<T>): Promise<T> {
    const { service, transactions } = this.setup;
    return work(new MongoOutboxRound(await this.getCollections(), service, transactions));
  }

  async stats(now: number): Promise<OutboxStats> {
    const { service } = this.setup;
    const stats = await readOutboxStats((await this.getCollections()).events, { service }, now);
    return stats.get(service) ?? { waiting: 0, refused: 0, later: 0, oldestMs: 0 };
  }

  private getHandle(session: MongoSession): TransactionHandle {
    const known = this.handles.get(session);
    if (known !== undefined && known.transaction === session.transaction) return known;
    const handle = { session, transaction: session.transaction };
    this.handles.set(session, handle);
    return handle;
  }

  private async getCollections(): Promise<OutboxCollections> {
    return getOutboxCollections((await this.setup.mongo.connect()).database, this.setup.prefix);
  }
}

interface MongoOutboxSetup<Session> {
  readonly mongo: StanMongo<Session>;
  readonly transactions: Transactions<Session>;
  readonly prefix: string;
  readonly service: string;
  /** Called with each transaction that has added an event. */
  readonly onAdded: (session: Session) => void;
}

const unauthorized = 13;
const keyLifetimeSeconds = 86_400;

function assertInTransaction(tx: unknown, transaction: unknown, subject: string): MongoSession {
  const session = tx as Partial<MongoSession> | null | undefined;
  if (session?.inTransaction?.() === true && session.transaction === transaction) return tx as MongoSession;
  throw new NoTransactionError(subject, { outboxTx: { received: tx } });
}

/**
 * Updates the document of a key, so that two transactions with the same key conflict and one is retried. The position is at
 * least the server's time in microseconds, so it keeps growing after the document has expired.
 */
async function takePosition(keys: OutboxCollections['keys'], _id: object, session: MongoSession): Promise<number> {
  const position = { $max: [{ $add: ['$position', 1] }, { $multiply: [{ $toLong: '$$NOW' }, 1_000] }] };
  const options = { session, upsert: true, returnDocument: 'after', returnOriginal: false };
  const found = await keys
    .findOneAndUpdate({ _id }, [{ $set: { position, usedAt: '$$NOW' } }], options)
    .catch(loseRace);
  return Number(foundDocument(found)?.['position']);
}
