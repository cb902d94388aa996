import { Logger } from '@nestjs/common';
import { randomUUID } from 'node:crypto';

import { NoTransactionError } from '../../core/errors/delivery.js';
import { describeValue } from '../../core/errors/describe.js';
import { createDroppedError } from '../../core/store/dropped-tables.js';
import { scheduleServicePrefix } from '../../core/store/outbox-schedules.js';
import type { OutboxReadScope } from '../../core/store/outbox-schedules.js';
import type { CommitListeners } from '../../core/outbox/commit-listeners.js';
import type { NewOutboxEvent, OutboxRound, OutboxStats, OutboxStore } from '../../core/store/outbox-store.js';
import { scanTimeoutMs, storeTimeoutMs } from '../../core/store/store-timeout.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { StanMongo } from './adapters.js';
import { findMissingCollections, hasCode, ignoreCode, loseRace, namespaceExists, unauthorized } from './driver.js';
import type { MongoAddress, MongoDatabase, MongoSession } from './driver.js';
import { getOutboxCollections, readOutboxStats } from './outbox-collections.js';
import type { OutboxCollections, OutboxDocument } from './outbox-collections.js';
import { reservePositions } from './outbox-positions.js';
import { MongoOutboxRound } from './outbox-round.js';
import type { TransactionHandle } from './outbox-round.js';
import { MongoSchedules } from './outbox-schedules.js';
import type { Transactions } from './transactions.js';

/** The outbox of one service in a `MongoEventStore`. */
export class MongoOutbox<Session> implements OutboxStore<Session> {
  readonly schedules: MongoSchedules<Session>;
  private readonly handles = new WeakMap<MongoSession, TransactionHandle>();
  private readonly hostWarnings = new WarningFilter(20);
  /** The hosts of the store's client, from `prepare()` on. */
  private hosts: string | undefined;

  constructor(private readonly setup: MongoOutboxSetup<Session>) {
    this.schedules = new MongoSchedules(this, setup.service);
  }

  /** The collections have no migration number, because earlier releases refuse to start if they find one. */
  async prepare(): Promise<void> {
    const { client, database } = await this.setup.mongo.connect();
    this.hosts = formatHosts((client as { readonly options?: MongoAddress }).options);
    const { events, keys, leases } = await this.getCollections();
    // The leases are created after the events, so they show that the outbox has existed.
    const missing = await findMissingCollections(database as MongoDatabase, [
      events.collectionName,
      leases.collectionName,
    ]);
    if (missing.length === 1 && missing[0] === events.collectionName)
      throw createDroppedError(this.setup.prefix, missing, `drop "${leases.collectionName}" too`);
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

  /** A session holds no connection between its operations, so this never has to use the app's transaction. */
  async readClock(): Promise<number> {
    const { database } = await this.setup.mongo.connect();
    const { localTime } = await (database as MongoDatabase).command({ hello: 1 });
    return Number(localTime);
  }

  add(tx: Session, event: NewOutboxEvent): Promise<TransactionHandle | undefined> {
    return this.addMany(tx, [event]);
  }

  addMany(tx: Session, added: readonly NewOutboxEvent[]): Promise<TransactionHandle | undefined> {
    return this.writeDocuments(tx, this.setup.service, added);
  }

  cancel(tx: Session, subject: string, id: string): Promise<boolean> {
    return this.deleteDelayedDocument(tx, this.setup.service, subject, id);
  }

  async findDelayed(subject: string, id: string, within: OutboxReadScope<Session>): Promise<number | undefined> {
    const filter = { service: this.setup.service, subject, id, isDelayed: true };
    const [found] = await this.findDocuments(within, subject, filter, { projection: { payload: 0 } });
    return found?.dueAtMs ?? undefined;
  }

  async findDocuments(
    within: OutboxReadScope<Session>,
    subject: string,
    filter: object,
    options?: object,
  ): Promise<OutboxDocument[]> {
    const transaction = 'tx' in within ? this.identify(within.tx) : undefined;
    const { events } = await this.getCollections('tx' in within ? undefined : storeTimeoutMs);
    const scope = 'tx' in within && { session: assertInTransaction(within.tx, transaction, subject) };
    return (await events.find(filter, { ...options, ...scope }).toArray()) as unknown as OutboxDocument[];
  }

  async writeDocuments(
    tx: Session,
    service: string,
    added: readonly NewOutboxEvent[],
  ): Promise<TransactionHandle | undefined> {
    const transaction = this.identify(tx);
    // If the transaction ends meanwhile, the driver would write outside of it, or in the session's next one.
    const getSession = (): MongoSession => assertInTransaction(tx, transaction, added[0]?.subject ?? '');
    const { events, keys } = await this.getCollections();
    this.warnIfOtherHosts(getSession());
    const takePosition = await reservePositions(keys, service, added, getSession);
    const [inserted, upserts]: [object[], object[]] = [[], []];
    for (const { subject, id, key, headerText, payload, ttlMs, addedAtMs, dueAtMs } of added) {
      const position = key === undefined ? addedAtMs * 1_000 : takePosition(key);
      const identity = { service, subject, id, isDelayed: dueAtMs !== undefined };
      const content = { headerText, payload, bytes: payload.length, ttlMs: ttlMs ?? null, addedAtMs, position };
      const state = { key: key ?? null, dueAtMs: dueAtMs ?? null, refusals: 0, error: null };
      if (identity.isDelayed) {
        const update = { $set: { ...content, ...state }, $setOnInsert: { _id: randomUUID() } };
        upserts.push({ updateOne: { filter: identity, update, upsert: true } });
      } else inserted.push({ _id: randomUUID(), ...identity, ...content, ...state });
    }
    if (upserts.length > 0) await events.bulkWrite(upserts, { session: getSession() }).catch(loseRace);
    if (inserted.length === 0) return undefined;
    const session = getSession();
    await events.insertMany(inserted, { session });
    return this.setup.commitListeners.add(tx, this.getHandle(session), this.setup.onCommit);
  }

  async deleteDelayedDocument(tx: Session, service: string, subject: string, id: string): Promise<boolean> {
    const transaction = this.identify(tx);
    const { events } = await this.getCollections();
    const session = assertInTransaction(tx, transaction, subject);
    const filter = { service, subject, id, isDelayed: true };
    return (await events.deleteOne(filter, { session })).deletedCount > 0;
  }

  identify(tx: Session): unknown {
    return (tx as Partial<MongoSession> | null | undefined)?.transaction;
  }

  async round<T>(work: (round: OutboxRound) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const { service, transactions } = this.setup;
    return work(new MongoOutboxRound(await this.getCollections(storeTimeoutMs), service, transactions, signal));
  }

  async stats(now: number): Promise<OutboxStats> {
    const { service } = this.setup;
    const filter = { $or: [{ service }, { service: scheduleServicePrefix + service, dueAtMs: { $lte: now } }] };
    const stats = await readOutboxStats((await this.getCollections(scanTimeoutMs)).events, filter, now, service);
    return stats.get(service) ?? { waiting: 0, refused: 0, later: 0, oldestMs: 0 };
  }

  /** Before version 6, the driver accepts a session of another deployment, and keeps retrying the transaction that then fails. */
  private warnIfOtherHosts(session: MongoSession): void {
    const hosts = formatHosts(session.clientOptions);
    if (hosts === this.hosts || hosts === undefined || this.hosts === undefined) return;
    if (!this.hostWarnings.allows(hosts)) return;
    new Logger('MongoEventStore').warn(
      `the outbox was given a session of a client for ${describeValue(hosts)}, but the store's client is for ` +
        `${describeValue(this.hosts)}. A transaction cannot span two deployments: start the session with the ` +
        "store's client",
    );
  }

  private getHandle(session: MongoSession): TransactionHandle {
    const known = this.handles.get(session);
    if (known !== undefined && known.transaction === session.transaction) return known;
    const handle = { session, transaction: session.transaction };
    this.handles.set(session, handle);
    return handle;
  }

  async getCollections(timeoutMs?: number): Promise<OutboxCollections> {
    return getOutboxCollections((await this.setup.mongo.connect()).database, this.setup.prefix, timeoutMs);
  }
}

interface MongoOutboxSetup<Session> {
  readonly mongo: StanMongo<Session>;
  readonly transactions: Transactions<Session>;
  readonly prefix: string;
  readonly service: string;
  readonly commitListeners: CommitListeners;
  readonly onCommit: () => void;
}

const keyLifetimeSeconds = 86_400;

function formatHosts(address: MongoAddress | undefined): string | undefined {
  return address?.srvHost ?? address?.hosts?.map(String).sort().join(',');
}

function assertInTransaction(tx: unknown, transaction: unknown, subject: string): MongoSession {
  const session = tx as Partial<MongoSession> | null | undefined;
  if (session?.inTransaction?.() === true && session.transaction === transaction) return tx as MongoSession;
  throw new NoTransactionError(subject, { outboxTx: { received: tx } });
}
