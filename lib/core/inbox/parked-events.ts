import { backoffDelayMs } from '../backoff.js';
import { Delivery } from '../delivery/delivery.js';
import type { Origin } from '../delivery/delivery.js';
import { FailureHandler } from '../delivery/failure-handler.js';
import { FailureMemory } from '../delivery/failure-policy.js';
import type { DriverMessage } from '../driver/driver.js';
import { describeError } from '../errors/describe.js';
import { printableLines } from '../errors/printable.js';
import type { EntityVersion, ParkedEvent, StanEventStore } from '../event-store.js';
import { inParallel } from '../in-parallel.js';
import { getDefaults } from '../options/rules.js';
import { covers } from '../options/subject-patterns.js';
import { RetryOptions } from '../options/subscription.js';
import type { ResolvedRetryOptions } from '../options/subscription.js';
import { inTransaction } from './gated-handler.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';

/**
 * Gives parked events to their handlers once their predecessor has counted: right after its commit, or by the sweeper if that
 * process has died. One that fails stays parked, and so do its successors.
 */
export class ParkedEvents {
  private stopped = false;
  private isStoreFailing = false;
  /** Entities with an event at its handler, or on the way there, and the newest of their versions that is known to be due. */
  private readonly here = new Map<string, number>();
  /** How many events of each subject are at their handler. */
  private readonly atHandler = new Map<string, { count: number; readonly enough: number }>();

  constructor(
    private readonly setup: GateSetup,
    private readonly handlers: readonly GatedHandler[],
    private readonly onStoreFailure: (error: unknown) => void,
  ) {}

  /** How many wait for their handler or run in it. */
  get count(): number {
    return this.here.size;
  }

  /** Whether an event of the entity is here. */
  has(entity: EntityVersion): boolean {
    return this.here.has(toEntityKey(entity));
  }

  /** Subjects whose handlers have enough to do, as during a pause: more of their events would only take memory. */
  fullSubjects(): string[] {
    return [...this.atHandler].filter(([, { count, enough }]) => count >= enough).map(([subject]) => subject);
  }

  /** Gives the first parked event of an entity to its handler if it is not newer than `due`. Never rejects. */
  async resume(due: EntityVersion): Promise<void> {
    const name = toEntityKey(due);
    const known = this.here.get(name);
    this.here.set(name, Math.max(known ?? due.version, due.version));
    // If one is here, the next one follows it.
    if (known === undefined) await this.dispatchNext(due);
  }

  /** As `resume()`, with one read of the store for all of them. */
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
      if (parked === undefined || this.stopped) this.advance(entity, false);
      else this.dispatch(parked);
    }
  }

  stop(): void {
    this.stopped = true;
  }

  /** The transaction in which a parked event has counted is committed. */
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

  /** Changes a parked event. If that fails, it is unchanged in the store, and the sweeper comes back to it. */
  async change(action: string, work: (store: StanEventStore, tx: unknown) => Promise<unknown>): Promise<void> {
    const { store } = this.setup;
    try {
      await inTransaction(store, action, (tx) => work(store, tx));
    } catch (error) {
      this.storeFailed(error);
    }
  }

  /** Reports only the first failure until an event counts: the sweeper tries every second. */
  storeFailed(error: unknown): void {
    if (!this.isStoreFailing) this.onStoreFailure(error);
    this.isStoreFailing = true;
  }

  private advance(entity: EntityVersion, isStillParked: boolean): void {
    const due = this.here.get(toEntityKey(entity)) ?? 0;
    if (!isStillParked && due > entity.version) void this.dispatchNext(entity);
    else this.here.delete(toEntityKey(entity));
  }

  /** Gives the first parked event of an entity to its handler if it is due. Never rejects. */
  private async dispatchNext(entity: EntityVersion): Promise<void> {
    const name = toEntityKey(entity);
    let due: number | undefined;
    // While the store is read, a version may count whose successor is parked: then it is read again.
    while (due !== this.here.get(name) && !this.stopped) {
      due = this.here.get(name) ?? 0;
      const parked = await this.readFirst(entity);
      if (parked === undefined || parked.version > due || parked.notBeforeMs > Date.now()) continue;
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
    const origin = new ParkedOrigin(parked, this, (handler ?? sibling)?.options.retry);
    const message = toMessage(parked);
    const atHandler = this.atHandler.get(parked.subject) ?? { count: 0, enough: getQueueLimit(handler ?? sibling) };
    atHandler.count += 1;
    this.atHandler.set(parked.subject, atHandler);
    if (handler !== undefined) handler.take(message, origin);
    else if (sibling === undefined) origin.left();
    else void this.giveUp(new Delivery(message, 0, () => undefined, origin), parked, sibling);
  }

  /** The handler is gone: the options of another one of the service say what becomes of its events. */
  private async giveUp(delivery: Delivery, parked: ParkedEvent, { options }: GatedHandler): Promise<void> {
    const { consumer: service, handler: handlerName } = parked;
    // The subscription of its dead letter is not known: that of the other handler would take the event at a replay.
    const own = { ...options, queueGroup: undefined, durableName: undefined };
    const setup = { ...this.setup, options: own, service, handlerName, getTraceId: () => undefined };
    const error = new Error(`service "${service}" has no handler "${handlerName}" any more`);
    delivery.tries = 1;
    const failureContext = { ackWaitLeftMs: Infinity, mayRetryHere: false };
    await new FailureHandler(setup, new FailureMemory(1), undefined).handlerFailed(delivery, error, failureContext);
    delivery.origin?.left(delivery.isSettled());
  }

  /** By what is counted, which belongs to one handler; by its name if the subject has no handler. */
  private findHandler({ consumer, stream, handler, subject }: ParkedEvent): GatedHandler | undefined {
    const own = this.handlers.filter(
      ({ service, options }) => service === consumer && options.version?.stream === stream,
    );
    const ofSubject = own.filter((candidate) => covers(candidate.subject, subject));
    // Patterns may overlap.
    return ofSubject.find(({ name }) => name === handler) ?? ofSubject[0] ?? own.find(({ name }) => name === handler);
  }
}

/** Where a parked event stands until it has counted: in the event store. */
export class ParkedOrigin implements Origin {
  private isStillParked = true;

  constructor(
    readonly parked: ParkedEvent,
    private readonly events: ParkedEvents,
    private readonly retry: ResolvedRetryOptions | undefined,
  ) {}

  /** No other process takes it until it has counted or failed. */
  ackWaitLeftMs(): number {
    return Infinity;
  }

  /** The transaction in which it has left the store is committed. */
  applied(mayHaveNext: boolean): void {
    this.isStillParked = false;
    this.events.applied(this.parked, mayHaveNext);
  }

  async postpone(error: unknown, deliveries: number, laterMs: number | undefined): Promise<void> {
    const waitMs = laterMs ?? backoffDelayMs(this.retry ?? getDefaults(RetryOptions), deliveries);
    const { name, message } = describeError(error);
    // Databases refuse some control characters, and commands print the text.
    const lastError = printableLines(`${name}: ${message}`).slice(0, 1_000);
    const failure = { notBeforeMs: Date.now() + waitMs, lastError };
    await this.events.change('count a failure', (store, tx) => store.failParked(tx, this.parked, failure));
  }

  /** If it fails after the event became a dead letter, there will be a second one, whose replay finds that the version has counted. */
  async remove(): Promise<void> {
    await this.events.change('remove an event that is given up', async (store, tx) => {
      // A look for due events locks them for a moment, and takeParked() skips locked events. This one waits.
      await store.retryParked(tx, this.parked);
      await store.takeParked(tx, this.parked);
    });
  }

  left(): void {
    this.events.left(this.parked, this.isStillParked);
  }
}

/** Events that are read at the same time, each over a connection of the pool that handlers use too. */
const maxConcurrentReads = 4;

/** So many that none of its places stays free before the next look for due events. */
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
    // The server has had its ack when the event was parked.
    ack: () => true,
  };
}

function toEntityKey({ consumer, stream, key }: EntityVersion): string {
  return JSON.stringify([consumer, stream, key]);
}
