import { NoTransactionError } from '../core/errors/delivery.js';
import { TransactionRolledBackError } from '../core/errors/stores-and-tools.js';
import { prependDigest } from '../core/store/digest-history.js';
import { StanEventStore } from '../core/store/event-store.js';
import type {
  Advance,
  EntityVersion,
  ParkedEvent,
  ParkedFailure,
  ParkedGap,
  ParkedStream,
  ParkedQuery,
  VersionedEntity,
} from '../core/store/event-store.js';
import type { OutboxStore } from '../core/store/outbox-store.js';
import { runTransaction } from '../core/store/run-transaction.js';
import { Mutex } from '../core/util/synchronization.js';
import { MemoryOutbox } from './memory-outbox.js';

/**
 * An in-memory event store for tests. Transactions run one at a time. Handlers' own writes are rolled back only if the
 * option `transaction` provides a real transaction.
 * @publicApi
 */
export class MemoryEventStore<Tx = MemoryTransaction> extends StanEventStore<Tx> {
  override readonly sweepMs: number;
  private readonly inbox = new Map<string, number>();
  private readonly versions = new Map<string, { version: number; parkedTo: number; digest?: string | undefined }>();
  /** By entity, sorted by version. */
  private readonly parked = new Map<string, readonly ParkedEvent[]>();
  private readonly begin: NonNullable<MemoryEventStoreOptions<Tx>['transaction']>;
  private readonly transactions = new Mutex();
  /** The undo log of the running transaction, applied in reverse order. */
  private undo: (() => void)[] = [];
  /** The running transaction, and the changes to the outbox that its commit applies. */
  private running: { readonly tx: Tx; readonly onCommit: (() => void)[] } | undefined;
  private readonly outboxes = new Map<string, MemoryOutbox<Tx>>();
  /** Only the store's own `MemoryTransaction`s, since a mock may stand for many transactions. */
  private readonly failed = new WeakSet<object>();
  /** Also has mocks, which may be running again. */
  private readonly rolledBack = new WeakSet<object>();

  constructor({ sweepMs = 1_000, transaction }: MemoryEventStoreOptions<Tx> = {}) {
    super();
    this.sweepMs = sweepMs;
    // Without the option, `Tx` is `MemoryTransaction`.
    this.begin =
      transaction ??
      ((work) => {
        const tx: MemoryTransaction = { undo: this.undo };
        return work(tx as Tx).catch((error: unknown) => {
          this.failed.add(tx);
          throw error;
        });
      });
  }

  override transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    return this.transactions.run(() => this.runAlone(work));
  }

  override recordInbox(tx: Tx, consumer: string, id: string, now: number): Promise<boolean> {
    if (this.running?.tx !== tx && this.rolledBack.has(tx as object))
      return Promise.reject(new TransactionRolledBackError());
    return this.insertInboxId(consumer, id, now);
  }

  override recordRun(_tx: Tx, consumer: string, runId: string, now: number): Promise<boolean> {
    // Not through `recordInbox()`: a subclass may override that for event ids only.
    return this.insertInboxId(consumer, runId, now);
  }

  override async hasRecords(consumer: string, stream?: string): Promise<boolean> {
    const prefix = (stream === undefined ? toMapKey(consumer) : toMapKey(consumer, stream)).slice(0, -1);
    return [...(stream === undefined ? this.inbox : this.versions).keys()].some((name) => name.startsWith(prefix));
  }

  private async insertInboxId(consumer: string, id: string, now: number): Promise<boolean> {
    const name = toMapKey(consumer, id);
    if (this.inbox.has(name)) return false;
    this.change(this.inbox, name, now);
    return true;
  }

  override async recordInboxMany(tx: Tx, consumer: string, ids: readonly string[], now: number): Promise<string[]> {
    const newIds: string[] = [];
    for (const id of ids) if (await this.recordInbox(tx, consumer, id, now)) newIds.push(id);
    return newIds;
  }

  override async advance(_tx: Tx, entity: VersionedEntity): Promise<Advance> {
    const { version, first, mode, unknownKey } = entity;
    const stored = this.versions.get(entityName(entity));
    const last = stored?.version ?? (unknownKey === 'any' && mode === 'every' ? version - 1 : first - 1);
    if (last >= version) return 'stale';
    if (mode === 'every' && last < version - 1) return 'early';
    const parkedTo = stored?.parkedTo ?? -1;
    const digest = prependDigest(entity.digest, stored?.digest);
    this.change(this.versions, entityName(entity), { version, parkedTo, digest });
    return parkedTo > version ? 'nextAndParked' : 'next';
  }

  override async readDigest(_tx: Tx, entity: EntityVersion): Promise<string | undefined> {
    return this.versions.get(entityName(entity))?.digest;
  }

  override async park(
    _tx: Tx,
    parked: ParkedEvent,
    first: number,
    onExisting?: (existing: ParkedEvent) => void,
  ): Promise<boolean> {
    const name = entityName(parked);
    const stored = this.versions.get(name) ?? { version: first - 1, parkedTo: -1 };
    if (stored.version >= parked.version - 1) return false;
    this.change(this.versions, name, { ...stored, parkedTo: Math.max(stored.parkedTo, parked.version) });
    const others = this.getParked(parked);
    const existing = others.find(({ version }) => version === parked.version);
    if (existing === undefined) this.setParked(parked, [...others, parked]);
    else onExisting?.(existing);
    return true;
  }

  override async takeParked(_tx: Tx, entity: EntityVersion): Promise<ParkedEvent | undefined> {
    const all = this.getParked(entity);
    const taken = all.find(({ version }) => version === entity.version);
    if (taken !== undefined) this.setParked(entity, without(all, taken));
    return taken;
  }

  override async dueParked(
    consumers: readonly string[],
    now: number,
    limit: number,
    exceptSubjects: readonly string[] = [],
  ): Promise<EntityVersion[]> {
    const due: EntityVersion[] = [];
    for (const events of this.parked.values()) {
      const last = this.getVersion(events[0]);
      for (const { consumer, stream, key, version, subject, notBeforeMs } of events) {
        if (due.length === limit) return due;
        if (version > last + 1) break;
        const isSelected = consumers.includes(consumer) && !exceptSubjects.includes(subject);
        if (isSelected && notBeforeMs <= now) due.push({ consumer, stream, key, version });
      }
    }
    return due;
  }

  override async listParkedVersions(entities: readonly EntityVersion[]): Promise<ParkedEvent[]> {
    return entities.flatMap((entity) => this.getParked(entity).filter(({ version }) => version === entity.version));
  }

  override async failParked(_tx: Tx, entity: EntityVersion, failure: ParkedFailure): Promise<void> {
    const all = this.getParked(entity);
    const failed = all.find(({ version }) => version === entity.version);
    if (failed === undefined) return;
    const { isUncounted = false, ...change } = failure;
    const attempts = failed.attempts + (isUncounted ? 0 : 1);
    this.setParked(entity, [...without(all, failed), { ...failed, ...change, attempts }]);
  }

  override async listParked(consumer: string, { stream, key, limit }: ParkedQuery): Promise<ParkedEvent[]> {
    if (stream !== undefined && key !== undefined) return this.getParked({ consumer, stream, key }).slice(0, limit);
    return [...this.parked.values()]
      .flat()
      .filter((parked) => parked.consumer === consumer)
      .filter((parked) => stream === undefined || parked.stream === stream)
      .filter((parked) => key === undefined || parked.key === key)
      .sort((a, b) => compare(a.stream, b.stream) || compare(a.key, b.key) || a.version - b.version)
      .slice(0, limit);
  }

  override async gaps(consumers: readonly string[], parkedBefore: number): Promise<ParkedGap[]> {
    return [...this.parked.values()].flatMap((events) => {
      const [first] = events;
      const expected = this.getVersion(first) + 1;
      if (first === undefined || !consumers.includes(first.consumer) || first.version <= expected) return [];
      const sinceMs = events.reduce((earliest, { parkedAtMs }) => Math.min(earliest, parkedAtMs), Infinity);
      const { consumer, stream, key } = first;
      return sinceMs > parkedBefore ? [] : [{ consumer, stream, key, expected, parked: events.length, sinceMs }];
    });
  }

  override async parkedByStream(consumers: readonly string[]): Promise<ParkedStream[]> {
    const found = new Map<string, ParkedStream>();
    for (const { consumer, stream, parkedAtMs } of [...this.parked.values()].flat()) {
      if (!consumers.includes(consumer)) continue;
      const { parked, sinceMs } = found.get(stream) ?? { parked: 0, sinceMs: Infinity };
      found.set(stream, { stream, parked: parked + 1, sinceMs: Math.min(sinceMs, parkedAtMs) });
    }
    return [...found.values()].sort((a, b) => (a.stream < b.stream ? -1 : 1));
  }

  override async skip(_tx: Tx, entity: EntityVersion): Promise<void> {
    const stored = this.versions.get(entityName(entity)) ?? { version: -1, parkedTo: -1 };
    const version = Math.max(stored.version, entity.version);
    this.change(this.versions, entityName(entity), { ...stored, version });
    this.setParked(
      entity,
      this.getParked(entity).filter((parked) => parked.version > entity.version),
    );
  }

  override async retryParked(_tx: Tx, entity: Omit<EntityVersion, 'version'>): Promise<number> {
    const all = this.getParked(entity);
    this.setParked(
      entity,
      all.map((parked) => ({ ...parked, notBeforeMs: 0 })),
    );
    return all.length;
  }

  override async prune(handledBefore: number): Promise<number> {
    return this.removeIds(handledBefore, () => true);
  }

  override async pruneRuns(handledBefore: number, consumers: readonly string[]): Promise<number> {
    const prefixes = consumers.map((consumer) => toMapKey(consumer).slice(0, -1));
    return this.removeIds(handledBefore, (name) => prefixes.some((prefix) => name.startsWith(prefix)));
  }

  private removeIds(handledBefore: number, isSelected: (name: string) => boolean): number {
    const old = [...this.inbox].filter(([name, handledAt]) => handledAt < handledBefore && isSelected(name));
    for (const [name] of old) this.inbox.delete(name);
    return old.length;
  }

  /** An event that is added outside of this store's `transaction()` is published at once, even if the app then rolls back. */
  override openOutbox(service: string, onCommit: () => void): OutboxStore<Tx> {
    const outbox =
      this.outboxes.get(service) ??
      new MemoryOutbox<Tx>(
        (tx, commit, rollBack) => {
          if (this.running === undefined || this.running.tx !== tx) commit();
          else {
            this.running.onCommit.push(commit);
            this.undo.push(rollBack);
          }
        },
        (tx, subject) => {
          if (this.failed.has(tx as object)) throw new NoTransactionError(subject, { outboxTx: { received: tx } });
        },
      );
    this.outboxes.set(service, outbox);
    outbox.commitListeners.add(onCommit);
    return outbox;
  }

  private async runAlone<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    this.undo = [];
    const onCommit: (() => void)[] = [];
    try {
      const result = await runTransaction<Tx, T>(this.begin, (tx) => {
        this.running = { tx, onCommit };
        return work(tx);
      });
      for (const commit of onCommit) commit();
      return result;
    } catch (error) {
      for (const undo of this.undo.reverse()) undo();
      const tx = this.running?.tx;
      if (Object(tx) === tx) this.rolledBack.add(tx as object);
      throw error;
    } finally {
      this.running = undefined;
    }
  }

  private change<Value>(map: Map<string, Value>, name: string, value: Value | undefined): void {
    const before = map.get(name);
    this.undo.push(() => set(map, name, before));
    set(map, name, value);
  }

  private getParked(entity: Omit<EntityVersion, 'version'>): readonly ParkedEvent[] {
    return this.parked.get(entityName(entity)) ?? [];
  }

  private setParked(entity: Omit<EntityVersion, 'version'>, events: readonly ParkedEvent[]): void {
    const sorted = [...events].sort((a, b) => a.version - b.version);
    this.change(this.parked, entityName(entity), sorted.length === 0 ? undefined : sorted);
  }

  private getVersion(entity: Omit<EntityVersion, 'version'> | undefined): number {
    return entity === undefined ? -1 : (this.versions.get(entityName(entity))?.version ?? -1);
  }
}

/**
 * The options of {@link MemoryEventStore}.
 * @publicApi
 */
export interface MemoryEventStoreOptions<Tx = MemoryTransaction> {
  /**
   * How often to poll for parked and outbox events that are due. Unit: milliseconds.
   * @defaultValue 1000
   */
  readonly sweepMs?: number;
  /**
   * Runs `work` in a transaction of the test's own database, or with a mock. Handlers get the argument of `work`. For
   * TypeORM use `(work) => dataSource.transaction(work)`, for Prisma `(work) => prisma.$transaction(work)`. Give its
   * type explicitly: `new MemoryEventStore<EntityManager>({ … })`.
   */
  readonly transaction?: <T>(work: (tx: Tx) => Promise<T>) => Promise<T>;
}

/** The opaque transaction that handlers get without the option `transaction`. @publicApi */
export interface MemoryTransaction {
  /** @internal */
  readonly undo: (() => void)[];
}

function set<Value>(map: Map<string, Value>, name: string, value: Value | undefined): void {
  if (value === undefined) map.delete(name);
  else map.set(name, value);
}

function entityName({ consumer, stream, key }: Omit<EntityVersion, 'version'>): string {
  return toMapKey(consumer, stream, key);
}

function without(events: readonly ParkedEvent[], left: ParkedEvent): ParkedEvent[] {
  return events.filter((event) => event !== left);
}

function toMapKey(...parts: readonly string[]): string {
  return JSON.stringify(parts);
}

function compare(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
