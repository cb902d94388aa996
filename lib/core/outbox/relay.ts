import { randomUUID } from 'node:crypto';

import { Backoff } from '../backoff.js';
import { afterAtMost, isDoneWithin, systemClock } from '../clock.js';
import type { Clock } from '../clock.js';
import type { StanStatus } from '../driver/driver.js';
import { errorText } from '../errors/describe.js';
import type { OutboxRound, OutboxState, OutboxStore, StoredOutboxEvent } from '../outbox-store.js';
import { KeyQueues, retryStalledMs, windowSize } from './key-queues.js';
import type { RoundPlan } from './key-queues.js';

const leaseMs = 3_000;
/** The lease is renewed when less than this is left. */
const renewBelowMs = 2_000;

/** Rounds start at least this far apart unless there is a backlog, so that concurrent commits share a round. */
const minGapMs = 5;
const maxGapMs = 50;
/** The interval of rounds while some instance holds the lease. */
const busyIntervalMs = 20;
const slowRoundMs = 50;
/** A longer pause could let the lease expire. */
const maxPauseWithLeaseMs = 250;
const retryFailedRoundMs = 500;

/** An open transaction is polled after half its age, within these limits. After `forMs` the sweep interval applies. */
const commitPoll = { minMs: 2, maxMs: 50, forMs: 60_000 };

const flushOnStopMs = 2_000;
const releaseOnStopMs = 1_000;

/**
 * Publishes the events of an outbox. It works in rounds: each stores the outcomes of earlier publishes and reads the next
 * events, which are then published outside of any transaction.
 *
 * One instance of a service at a time holds the lease. The lease only reduces duplicates: two relays that run at once neither
 * lose nor reorder events, because each publishes a key from its oldest stored event on.
 */
export class OutboxRelay {
  /** Why the last round failed, if it did. */
  failure: string | undefined;
  private readonly owner = randomUUID();
  private readonly queues: KeyQueues;
  /** Transactions of this process that have added events and may still be open, with the time of their last `add()`. */
  private readonly transactions = new Map<unknown, number>();
  private readonly flushWaiters: (() => void)[] = [];
  private readonly connectBackoff = new Backoff({ delayMs: 1_000, maxDelayMs: 30_000, jitter: 0.2 });
  private status: StanStatus = 'connecting';
  private lease: OutboxState['lease'] = 'free';
  private running: Promise<void> | undefined;
  private isStopped = false;
  private leaseUntilMs = -Infinity;
  private connectAtMs = -Infinity;
  private sweepAtMs = -Infinity;
  /** The pause after the last round, which no wake-up shortens. */
  private pause = { fromMs: 0, ms: 0 };
  private nextRoundAtMs = Infinity;
  /** Set while the relay sleeps between two rounds. */
  private resetTimer: (() => void) | undefined;

  constructor(
    private readonly setup: OutboxRelaySetup,
    private readonly clock: Clock = systemClock,
  ) {
    const host = {
      publish: setup.publish,
      now: setup.now,
      holdsLease: () => clock.nowMs() < this.leaseUntilMs,
      requestRound: () => this.wake(),
    };
    this.queues = new KeyQueues(host, clock, setup.maxBytes);
  }

  /** All rounds run in the async context of this call. In the context of `add()`, nestjs-cls would join the app's transaction. */
  start(): void {
    this.running ??= this.run();
  }

  /** Publishes what is ready for a short while, then releases the lease. Never rejects. */
  async stop(): Promise<void> {
    await isDoneWithin(flushOnStopMs, this.flush(), this.clock);
    this.isStopped = true;
    this.leaseUntilMs = -Infinity;
    this.wake();
    await isDoneWithin(releaseOnStopMs, this.running ?? Promise.resolve(), this.clock);
  }

  /** Resolves once a round that began after this call has found nothing that can be published now, or has failed. */
  flush(): Promise<void> {
    if (this.running === undefined || this.isStopped) return Promise.resolve();
    this.wake();
    return new Promise((resolve) => this.flushWaiters.push(resolve));
  }

  setStatus(status: StanStatus): void {
    this.status = status;
    if (status === 'connected') this.connectBackoff.reset();
    this.wake();
  }

  /** Polls for the end of a transaction that has added an event. */
  watch(transaction: unknown): void {
    if (this.status !== 'connected' || this.isStopped) return;
    this.transactions.set(transaction, this.clock.nowMs());
    if (this.lease !== 'other') this.wake(commitPoll.minMs);
  }

  /** Called after a commit that has added events. */
  onCommit(): void {
    if (this.status === 'connected' && this.lease !== 'other') this.wake();
  }

  /** Starts a round after `delayMs` at the latest. */
  private wake(delayMs = 0): void {
    const atMs = this.clock.nowMs() + delayMs;
    if (atMs >= this.nextRoundAtMs) return;
    this.nextRoundAtMs = atMs;
    this.resetTimer?.();
  }

  private async run(): Promise<void> {
    while (!this.isStopped) {
      const startedAtMs = this.clock.nowMs();
      const flushCount = this.flushWaiters.length;
      this.nextRoundAtMs = Infinity;
      if (flushCount > 0) this.sweepAtMs = -Infinity;
      this.connectIfGivenUp();
      const result = await this.runRound();
      if (result?.hasWork !== true) for (const resolve of this.flushWaiters.splice(0, flushCount)) resolve();
      this.scheduleRound(startedAtMs, result);
      await this.sleep();
    }
    if (this.lease === 'mine' || this.queues.planRound().acked.length > 0) await this.runRound();
    for (const resolve of this.flushWaiters.splice(0)) resolve();
  }

  /** Resolves with `undefined` if the round fails. */
  private async runRound(): Promise<RoundResult | undefined> {
    const startedAtMs = this.clock.nowMs();
    const plan = this.queues.planRound();
    let result: RoundResult;
    try {
      result = await this.setup.store.round((round) => this.executeRound(round, plan));
    } catch (error) {
      this.failure = errorText(error, 500);
      this.setup.onTrouble();
      return undefined;
    }
    const hasRecovered = this.failure !== undefined;
    this.failure = undefined;
    this.lease = result.lease;
    this.leaseUntilMs = result.lease === 'mine' ? startedAtMs + renewBelowMs : -Infinity;
    this.queues.confirm(plan);
    if (!this.isStopped) this.queues.enqueue(result.events);
    if (hasRecovered || plan.refusals.length > 0) this.setup.onTrouble();
    return result;
  }

  private async executeRound(round: OutboxRound, { acked, refusals, query }: RoundPlan): Promise<RoundResult> {
    const { owner } = this;
    const state = await round.inspect(owner, [...this.transactions.keys()]);
    for (const transaction of state.ended) this.transactions.delete(transaction);
    const mayPublish = this.status === 'connected' && !this.isStopped;
    // Renewed before the writes, which may wait for a slow disk or a replica.
    const isRenewed =
      mayPublish &&
      state.lease === 'mine' &&
      (state.leaseLeftMs >= renewBelowMs || (await round.acquireLease(owner, leaseMs)));
    if (acked.length > 0) await round.remove(acked);
    if (refusals.length > 0) await round.refuse(refusals);

    if (!mayPublish) {
      if (state.lease === 'mine') await round.releaseLease(owner);
      // A short-lived process may stop before its first connection is up.
      return { lease: 'free', events: [], hasWork: this.status === 'connecting' && state.hasReadyEvents };
    }

    const hasReadyEvents = (await this.sweepIfDue(round)) > 0 || state.hasReadyEvents;
    if (state.lease !== 'mine' && !hasReadyEvents) return { ...idle, lease: state.lease };
    const holdsLease = isRenewed || (state.lease === 'free' && (await round.acquireLease(owner, leaseMs)));
    if (!holdsLease) return { lease: 'other', events: [], hasWork: true };

    const events = query.limit > 0 && query.maxBytes > 0 ? await round.read(query) : [];
    if (events.length > 0 || query.exceptRefs.length > 0)
      return { lease: 'mine', events, hasWork: true, isBatchFull: events.length >= query.limit };
    await round.releaseLease(owner);
    return idle;
  }

  private async sweepIfDue(round: OutboxRound): Promise<number> {
    if (this.clock.nowMs() < this.sweepAtMs) return 0;
    const count = await round.sweep(this.setup.now(), windowSize);
    // After a full batch the next round sweeps again.
    if (count < windowSize) this.sweepAtMs = this.clock.nowMs() + this.setup.sweepMs - minGapMs;
    return count;
  }

  private scheduleRound(startedAtMs: number, result: RoundResult | undefined): void {
    const now = this.clock.nowMs();
    for (const [transaction, addedAtMs] of this.transactions) {
      if (this.status !== 'connected' || now - addedAtMs > commitPoll.forMs) this.transactions.delete(transaction);
      else if (this.lease === 'free') this.wake(Math.min(commitPoll.maxMs, (now - addedAtMs) / 2));
    }
    if (result === undefined) {
      this.pause = { fromMs: now, ms: retryFailedRoundMs };
      this.wake();
      return;
    }
    this.pause = { fromMs: now, ms: getPauseMs(result, Math.max(0, now - startedAtMs)) };
    this.wake(result.lease === 'free' ? this.setup.sweepMs : busyIntervalMs);
    if (this.queues.hasRetries) this.wake(retryStalledMs);
  }

  private async sleep(): Promise<void> {
    let cancel: (() => void) | undefined;
    await new Promise<void>((resolve) => {
      this.resetTimer = () => {
        cancel?.();
        const now = this.clock.nowMs();
        // The clock jumps back when a test installs fake timers.
        const pausedMs = Math.max(0, now - this.pause.fromMs);
        const delayMs = Math.max(this.nextRoundAtMs - now, this.pause.ms - pausedMs);
        if (this.isStopped || delayMs < 0.5) resolve();
        else cancel = afterAtMost(this.clock, delayMs, resolve);
      };
      this.resetTimer();
    });
    this.resetTimer = undefined;
    cancel?.();
  }

  /** A client that has given up connects again only when asked to, and nothing else may ask it. */
  private connectIfGivenUp(): void {
    if (this.status !== 'disconnected' || this.clock.nowMs() < this.connectAtMs) return;
    this.connectAtMs = this.clock.nowMs() + this.connectBackoff.nextDelayMs();
    // The client logs its own failures.
    this.setup.connect().catch(() => undefined);
  }
}

interface OutboxRelaySetup {
  readonly store: OutboxStore;
  readonly sweepMs: number;
  /** The most payload bytes to keep in memory. */
  readonly maxBytes: number;
  /** Calls `done` exactly once, never synchronously. */
  readonly publish: (event: StoredOutboxEvent, done: (error: Error | undefined) => void) => void;
  readonly connect: () => Promise<void>;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  /** Called when a round has failed, has stored a refusal, or has succeeded after a failure. */
  readonly onTrouble: () => void;
}

interface RoundResult {
  readonly lease: OutboxState['lease'];
  readonly events: readonly StoredOutboxEvent[];
  /** Whether events are being published, or are about to be. */
  readonly hasWork: boolean;
  /** Whether the read stopped at its limit. */
  readonly isBatchFull?: boolean;
}

const idle: RoundResult = { lease: 'free', events: [], hasWork: false };

/** How long to pause after a round, even if a commit asks for the next one. */
function getPauseMs({ events: { length: count }, lease, isBatchFull = false }: RoundResult, tookMs: number): number {
  if (count >= windowSize / 2) return 0;
  // The more commits a round has collected, the longer the next one collects: each round costs the database the same.
  const gapMs = isBatchFull ? minGapMs : Math.min(maxGapMs, minGapMs * Math.max(1, count));
  // A round that had to skip many blocked events is expensive. Pausing for as long caps the load on the database.
  const restMs = count === 0 || tookMs > slowRoundMs ? tookMs : 0;
  return Math.max(gapMs - tookMs, lease === 'mine' ? Math.min(restMs, maxPauseWithLeaseMs) : restMs);
}
