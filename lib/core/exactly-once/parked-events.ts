import { DeliveryPipeline } from '../delivery/delivery-pipeline.js';
import type { Source } from '../delivery/sources.js';
import type { DriverMessage } from '../driver/driver.js';
import { describeError } from '../errors/describe.js';
import { printableLines } from '../errors/printable.js';
import { getDefaults } from '../options/read-options.js';
import { covers } from '../options/subject-patterns.js';
import { RetryOptions } from '../options/subscription.js';
import type { ResolvedRetryOptions } from '../options/subscription.js';
import type { EntityVersion, ParkedEvent, StanEventStore } from '../store/event-store.js';
import { backoffDelayMs } from '../util/backoff.js';
import { inParallel } from '../util/in-parallel.js';
import { inTransaction, toEntityKey } from './gated-handler.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';

/**
 * Dispatches parked events once their predecessor has been applied: right after its commit, or from the sweeper if that
 * process died. A failed event stays parked, and so do its successors.
 */
export class ParkedEvents {
  private stopped = false;
  private isStoreFailing = false;
  /** Entities with an event in progress, each with the newest version known to be due. */
  private readonly here = new Map<string, number>();
  /** The number of dispatched events per subject. */
  private readonly atHandler = new Map<string, { count: number; readonly enough: number }>();

  constructor(
    private readonly setup: GateSetup,
    private readonly handlers: readonly GatedHandler[],
    private readonly onStoreFailure: (error: unknown) => void,
  ) {}

  /** The number of dispatched events, waiting or running. */
  get count(): number {
    return this.here.size;
  }

  /** Whether an event of the entity is in progress. */
  has(entity: EntityVersion): boolean {
    return this.here.has(toEntityKey(entity));
  }

  /** Subjects whose queues are full, as during a pause. Loading more of their events would only use memory. */
  fullSubjects(): string[] {
    return [...this.atHandler].filter(([, { count, enough }]) => count >= enough).map(([subject]) => subject);
  }

  /** Dispatches the first parked event of an entity, unless it is newer than `due`. Never rejects. */
  async resume(due: EntityVersion): Promise<void> {
    const name = toEntityKey(due);
    const known = this.here.get(name);
    this.here.set(name, Math.max(known ?? due.version, due.version));
    // If an event is in progress, its successor is dispatched when it ends.
    if (known === undefined) await this.dispatchNext(due);
  }

  /** Like `resume()`, with a single read for all entities. */
  async resumeAll(due: readonly EntityVersion[]): Promise<void> {
    const { store } = this.setup;
    if (store.listParkedVersions === undefined) {
      await inParallel(due, maxConcurrentReads, (entity) => this.resume(entity));
      return;
    }
    const begun: EntityVersion[] = [];
    for (const entity of due) {
      if (this.has(entity)) continue;
      this.here.set(toEntityKey(entity), entity.version);
      begun.push(entity);
    }
    const found = await store.listParkedVersions(begun).catch((error: unknown) => {
      this.storeFailed(error);
      return [];
    });
    const byName = new Map(found.map((parked) => [toEntityKey(parked), parked]));
    for (const entity of begun) {
      const parked = byName.get(toEntityKey(entity));
      // It may have failed since the sweep found it due.
      if (parked === undefined || parked.notBeforeMs > this.setup.clock.epochMs() || this.stopped)
        this.advance(entity, false);
      else this.dispatch(parked);
    }
  }

  stop(): void {
    this.stopped = true;
  }

  /** Called after the transaction that applied a parked event has committed. */
  applied(parked: ParkedEvent, mayHaveNext: boolean): void {
    this.isStoreFailing = false;
    if (mayHaveNext) void this.resume({ ...parked, version: parked.version + 1 });
  }

  /** A parked event has left its handler. */
  left(parked: ParkedEvent, isStillParked: boolean): void {
    const atHandler = this.atHandler.get(parked.subject);
    if (atHandler !== undefined && (atHandler.count -= 1) === 0) this.atHandler.delete(parked.subject);
    this.advance(parked, isStillParked);
  }

  /** Returns the date of a retry in `waitMs`. The first sweep after that date dispatches the event. */
  scheduleRetry(waitMs: number): number {
    const { clock, store } = this.setup;
    const dateMs = clock.epochMs() + waitMs;
    clock.stopAt?.(dateMs + store.sweepMs);
    return dateMs;
  }

  /** Updates a parked event. If that fails, the event is unchanged and the sweeper retries it. */
  async change(action: string, work: (store: StanEventStore, tx: unknown) => Promise<unknown>): Promise<void> {
    const { store } = this.setup;
    try {
      await inTransaction(store, action, (tx) => work(store, tx));
    } catch (error) {
      this.storeFailed(error);
    }
  }

  /** Reports only the first failure until an event is applied, since the sweeper retries every second. */
  storeFailed(error: unknown): void {
    if (!this.isStoreFailing) this.onStoreFailure(error);
    this.isStoreFailing = true;
  }

  private advance(entity: EntityVersion, isStillParked: boolean): void {
    const due = this.here.get(toEntityKey(entity)) ?? 0;
    if (!isStillParked && due > entity.version) void this.dispatchNext(entity);
    else this.here.delete(toEntityKey(entity));
  }

  /** Dispatches the first parked event of an entity if it is due. Never rejects. */
  private async dispatchNext(entity: EntityVersion): Promise<void> {
    const name = toEntityKey(entity);
    let due: number | undefined;
    // Read again if another version was applied during the read.
    while (due !== this.here.get(name) && !this.stopped) {
      due = this.here.get(name) ?? 0;
      const parked = await this.readFirst(entity);
      if (parked === undefined || parked.version > due || parked.notBeforeMs > this.setup.clock.epochMs()) continue;
      this.dispatch(parked);
      return;
    }
    this.here.delete(name);
  }

  private async readFirst({ consumer, stream, key }: EntityVersion): Promise<ParkedEvent | undefined> {
    try {
      const [first] = await this.setup.store.listParked(consumer, { stream, key, limit: 1 });
      return first;
    } catch (error) {
      this.storeFailed(error);
      return undefined;
    }
  }

  private dispatch(parked: ParkedEvent): void {
    const handler = this.findHandler(parked);
    const sibling = this.handlers.find(({ service }) => service === parked.consumer);
    const source = new ParkedSource(parked, this, (handler ?? sibling)?.options.retry);
    const message = toMessage(parked);
    const atHandler = this.atHandler.get(parked.subject) ?? { count: 0, enough: getQueueLimit(handler ?? sibling) };
    atHandler.count += 1;
    this.atHandler.set(parked.subject, atHandler);
    if (handler !== undefined) handler.take(message, source);
    else if (sibling === undefined) source.left();
    else this.createOrphanPipeline(parked, sibling).acceptFrom(message, source);
  }

  /** The event's handler has been removed, so it fails, with the failure options of another handler of the service. */
  private createOrphanPipeline(parked: ParkedEvent, { options }: GatedHandler): DeliveryPipeline {
    const { consumer: service, handler: handlerName } = parked;
    return new DeliveryPipeline({
      ...this.setup,
      // Leave the subscription out of the dead letter, or a replay would go to that other handler.
      options: { ...options, queueGroup: undefined, durableName: undefined, lane: undefined, sparesOutages: undefined },
      service,
      handlerName,
      decode: () => undefined,
      handle: () => Promise.reject(new Error(`service "${service}" has no handler "${handlerName}" any more`)),
      hasListeners: () => false,
      getTraceId: () => undefined,
    });
  }

  /** Matches by consumer, stream and subject; falls back to the handler's name if no subject matches. */
  private findHandler({ consumer, stream, handler, subject }: ParkedEvent): GatedHandler | undefined {
    const own = this.handlers.filter(
      ({ service, options }) => service === consumer && options.version?.stream === stream,
    );
    const ofSubject = own.filter((candidate) => covers(candidate.subject, subject));
    // Patterns may overlap.
    return ofSubject.find(({ name }) => name === handler) ?? ofSubject[0] ?? own.find(({ name }) => name === handler);
  }
}

/** The event store as the source of a parked event. */
export class ParkedSource implements Source {
  readonly kind = 'parked';
  private isStillParked = true;

  constructor(
    readonly parked: ParkedEvent,
    private readonly events: ParkedEvents,
    private readonly retry: ResolvedRetryOptions | undefined,
  ) {}

  /** Called after the transaction that removed the event from the store has committed. */
  applied(mayHaveNext: boolean): void {
    this.isStillParked = false;
    this.events.applied(this.parked, mayHaveNext);
  }

  async postpone(error: unknown, deliveries: number, deferMs: number | undefined, isUncounted = false): Promise<void> {
    const waitMs = deferMs ?? backoffDelayMs(this.retry ?? getDefaults(RetryOptions), deliveries);
    const { name, message } = describeError(error);
    // Databases refuse some control characters, and commands print the text.
    const lastError = printableLines(`${name}: ${message}`).slice(0, 1_000);
    const failure = { notBeforeMs: this.events.scheduleRetry(waitMs), lastError, ...(isUncounted && { isUncounted }) };
    await this.events.change('count a failure', (store, tx) => store.failParked(tx, this.parked, failure));
  }

  /**
   * If this fails after the event was dead-lettered, it is dead-lettered again. The version gate skips the duplicate on
   * replay.
   */
  async remove(): Promise<void> {
    await this.events.change('remove an event that is given up', async (store, tx) => {
      // The sweeper's query locks due events briefly, and takeParked() skips locked rows. retryParked() waits for the
      // lock.
      await store.retryParked(tx, this.parked);
      await store.takeParked(tx, this.parked);
    });
  }

  left(): void {
    this.events.left(this.parked, this.isStillParked);
  }
}

/** Each read takes a connection from the pool that handlers use too. */
const maxConcurrentReads = 4;

/** Enough events to keep all of the handler's slots busy until the next sweep. */
function getQueueLimit(handler: GatedHandler | undefined): number {
  return Math.max(100, (handler?.options.concurrency ?? 0) * 2);
}

function toMessage({ subject, sequence, timestampNs, headerText, payload, attempts }: ParkedEvent): DriverMessage {
  return {
    subject,
    sequence,
    timestampNs,
    headerText,
    data: payload,
    redelivered: true,
    redeliveryCount: attempts,
    native: undefined,
    // The event was acked when it was parked.
    ack: () => true,
  };
}
