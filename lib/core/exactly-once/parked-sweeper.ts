import { describeError } from '../errors/describe.js';
import type { ParkedGap } from '../store/event-store.js';
import { realTimeOf } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';
import { inTransaction } from './gated-handler.js';
import type { ParkedEvents } from './parked-events.js';
import { pruneInbox } from './prune-inbox.js';
import { omitRetriedGaps, toVersionName } from './retried-versions.js';

/** Every `store.sweepMs`, dispatches parked events that are due, reports gaps that stay open, and prunes old ids. */
export class ParkedSweeper {
  private readonly sweeps: PeriodicTask;
  private stopped = false;
  private failing = false;
  /** Whether the current sweep has exceeded its timeout. */
  private isUnresponsive = false;
  private reason: string | undefined;
  private writtenAtMs = -Infinity;
  private prunedAtMs = -Infinity;
  private pruning: Promise<void> | undefined;
  /** The age at which each gap is reported next. */
  private readonly reported = new Map<string, number>();
  /** The gaps whose version was waiting for a retry at the last check. */
  private retried = new Set<string>();
  private open: readonly ParkedGap[] = [];
  private nextGapsAtMs = -Infinity;
  private pauseMs: number;
  private readonly duePace = new Pace();
  private readonly gapsPace = new Pace();
  private countAfterSweep = 0;

  constructor(
    private readonly setup: GateSetup,
    private readonly handlers: readonly GatedHandler[],
    private readonly parked: ParkedEvents,
    /** The age at which a gap is reported, by consumer; empty if no handler parks events. */
    private readonly gapWarnMs: ReadonlyMap<string, number>,
    /** `version.first` of the handlers of a gap's stream; `undefined` if this server has none. */
    private readonly getFirst: (gap: ParkedGap) => number | undefined,
    private readonly onFailure: (error: unknown) => void,
  ) {
    this.pauseMs = setup.store.sweepMs;
    this.sweeps = new PeriodicTask({ clock: setup.clock, intervalMs: () => this.pauseMs, run: () => this.sweep() });
  }

  /** Gaps that were open for longer than their `gapWarnMs` at the last sweep. */
  get openGaps(): readonly ParkedGap[] {
    return this.open;
  }

  /** Why the last sweep has failed. */
  get problem(): string | undefined {
    return this.reason;
  }

  /** A successful write proves that the store is writable. */
  hasWritten(): void {
    this.writtenAtMs = this.setup.clock.nowMs();
  }

  start(): void {
    if (!this.stopped) this.sweeps.start();
  }

  /** Resolves when the current sweep has ended, or at once if the store is unresponsive. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.sweeps.stop();
    if (this.isUnresponsive) return;
    await this.sweeps.whenIdle();
    await this.pruning;
  }

  /** Never rejects. */
  private async sweep(): Promise<void> {
    let cancelTimeout = this.startTimeout(storeTimeoutMs);
    try {
      await this.assertWritable();
      await this.resumeDue();
      cancelTimeout();
      cancelTimeout = this.startTimeout(gapsTimeoutMs);
      await this.checkGaps();
      this.failing = false;
      this.reason = undefined;
    } catch (error) {
      this.reason = describeError(error).message;
      this.failed(error);
    }
    cancelTimeout();
    this.isUnresponsive = false;
    this.startPruning();
  }

  private startTimeout(ms: number): () => void {
    return realTimeOf(this.setup.clock).after(ms, () => {
      this.isUnresponsive = true;
      this.reason ??= unresponsiveReason;
    });
  }

  private async assertWritable(): Promise<void> {
    const { store, clock } = this.setup;
    if (this.reason === undefined && clock.nowMs() - this.writtenAtMs < writableCheckIntervalMs) return;
    await store.assertWritable?.();
    this.hasWritten();
  }

  /** Reported once per outage, since it is tried every second. */
  private failed(error: unknown): void {
    if (!this.failing) this.onFailure(error);
    this.failing = true;
  }

  private async resumeDue(): Promise<void> {
    const { store, clock } = this.setup;
    this.pauseMs = store.sweepMs;
    const consumers = [...this.gapWarnMs.keys()];
    const { parked } = this;
    if (consumers.length === 0 || parked.count >= maxWaiting) return;
    const full = parked.fullSubjects();
    const isMoving = full.length > 0 && parked.count !== this.countAfterSweep;
    // Events that are already dispatched are still due, and must not crowd out the others.
    const limit = sweepLimit * 5 + parked.count;
    const begunAtMs = realTimeOf(clock).nowMs();
    const due = await store.dueParked(consumers, clock.epochMs(), limit, full);
    const pauseMs = this.duePace.pauseAfter(realTimeOf(clock).nowMs() - begunAtMs);
    this.pauseMs = Math.max(store.sweepMs, Math.min(pauseMs, maxPauseMs));
    const found = due.filter((entity) => !parked.has(entity));
    // Sweep again soon if more events are due, or a full queue is draining.
    if (isMoving || found.length > sweepLimit) this.pauseMs = Math.min(store.sweepMs, soonMs);
    if (!this.stopped) await parked.resumeAll(randomSlice(found, sweepLimit));
    this.countAfterSweep = parked.count;
  }

  /** Throttled: the query slows down with the number of parked events, and is not urgent. */
  private async checkGaps(): Promise<void> {
    const clock = realTimeOf(this.setup.clock);
    const begunAtMs = clock.nowMs();
    if (begunAtMs < this.nextGapsAtMs) return;
    await this.reportGaps();
    this.nextGapsAtMs = clock.nowMs() + this.gapsPace.pauseAfter(clock.nowMs() - begunAtMs);
  }

  private async reportGaps(): Promise<void> {
    if (this.gapWarnMs.size === 0) return;
    const { store, clock, findWaitingStream } = this.setup;
    const now = Date.now();
    const youngest = Math.min(...this.gapWarnMs.values());
    const gaps = await store.gaps([...this.gapWarnMs.keys()], now - youngest);
    const isBelowFirst = (gap: ParkedGap): boolean => gap.expected < (this.getFirst(gap) ?? 0);
    await this.skipAll(gaps.filter(isBelowFirst).slice(0, sweepLimit));
    const old = gaps.filter((gap) => !isBelowFirst(gap) && now - gap.sinceMs >= this.getWarnMs(gap));
    const missing = await omitRetriedGaps(old, (service) => findWaitingStream?.(service), clock.epochMs());
    // A retry that ends during the read hides its record, so such a gap is reported only by the next check.
    const open = missing.filter((gap) => !this.retried.has(gapName(gap)));
    this.retried = new Set(old.map(gapName));
    for (const gap of missing) this.retried.delete(gapName(gap));
    this.open = open;
    const names = new Set(open.map((gap) => gapName(gap)));
    for (const name of this.reported.keys()) if (!names.has(name)) this.reported.delete(name);
    for (const gap of open) this.reportGap(gap, now - gap.sinceMs);
  }

  /** Events that were parked before `first` was raised wait for a version that does not exist. */
  private async skipAll(gaps: readonly ParkedGap[]): Promise<void> {
    const { store } = this.setup;
    for (const { consumer, stream, key, expected: version } of gaps) {
      if (this.stopped) return;
      await inTransaction(store, 'skip versions', (tx) => store.skip(tx, { consumer, stream, key, version }));
    }
  }

  private reportGap(gap: ParkedGap, ageMs: number): void {
    const name = gapName(gap);
    if (ageMs < (this.reported.get(name) ?? 0)) return;
    let nextMs = this.getWarnMs(gap);
    while (nextMs <= ageMs) nextMs *= 2;
    this.reported.set(name, nextMs);
    const { consumer, stream, key, expected, parked, sinceMs } = gap;
    const isFirst = expected === this.getFirst(gap);
    this.setup.emit({
      type: 'gapOpen',
      consumer,
      stream,
      key,
      expected,
      ...(isFirst && { isFirst }),
      parked,
      since: new Date(sinceMs),
    });
  }

  private getWarnMs({ consumer }: ParkedGap): number {
    return this.gapWarnMs.get(consumer) ?? Infinity;
  }

  /** Runs alongside the sweeps, since pruning millions of ids takes minutes. */
  private startPruning(): void {
    const { clock } = this.setup;
    if (this.failing || this.pruning !== undefined || clock.nowMs() - this.prunedAtMs < pruneEveryMs) return;
    this.prunedAtMs = clock.nowMs();
    this.pruning = pruneInbox(this.setup.store, this.handlers, () => this.stopped)
      .catch((error: unknown) => this.failed(error))
      .finally(() => (this.pruning = undefined));
  }
}

/** How long after a successful write the writability check is skipped. Unit: milliseconds. */
const writableCheckIntervalMs = 5_000;

/** How long a query may take before health reports it. The gaps query gets longer. Unit: milliseconds. */
const storeTimeoutMs = 10_000;
const gapsTimeoutMs = 60_000;

const unresponsiveReason =
  'the database does not respond, or handlers hold all connections of its pool and wait for another one';

/** Limits a slow query to about a twentieth of the time. */
class Pace {
  private lastMs = 0;

  pauseAfter(tookMs: number): number {
    // Use the faster of the last two runs, so that a single stall during an outage does not cause a long pause.
    const usualMs = Math.min(tookMs, this.lastMs);
    this.lastMs = tookMs;
    return usualMs * pauseFactor;
  }
}

const pauseFactor = 20;

/** The longest that a due event waits if the process that should have run it died. Unit: milliseconds. */
const maxPauseMs = 10_000;

/** The maximum number of events dispatched per sweep. */
const sweepLimit = 100;

/** The pause before the next sweep if there may be more. Unit: milliseconds. */
const soonMs = 50;

/** The maximum number of parked events held in memory. */
const maxWaiting = 10_000;

/** How often expired ids are pruned. Unit: milliseconds. */
const pruneEveryMs = 60_000;

/** Every process finds the same events, so a random offset reduces contention. */
function randomSlice<Item>(items: readonly Item[], count: number): readonly Item[] {
  if (items.length <= count) return items;
  const from = Math.floor(Math.random() * (items.length - count));
  return items.slice(from, from + count);
}

function gapName(gap: ParkedGap): string {
  return toVersionName({ ...gap, version: gap.expected });
}
