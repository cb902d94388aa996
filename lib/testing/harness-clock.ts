import { performance, setTimeout } from '../broker/base/real-timers.js';
import { VirtualClock } from '../broker/clock/virtual-clock.js';
import type { StanBroker } from '../broker/index.js';
import { isDoneWithin } from '../core/util/clock.js';
import type { Clock } from '../core/util/clock.js';
import type { ServerStan } from '../nest/server-stan.js';
import type { StanOutbox } from '../nest/stan-outbox.js';
import { createAppClock } from './app-clock.js';
import { harnessTuning } from './harness-tuning.js';

/** How long `advance()` waits at one stop for the handlers that it has started. Unit: milliseconds of real time. */
const maxHandlerWaitMs = 1_000;

/** Ends a chain of outbox events whose handlers each add the next one. */
const maxSettlePasses = 100;

/** Moves the broker, the servers and the outboxes of a test through time together. */
export class HarnessClock {
  private readonly servers: ServerStan[] = [];
  private readonly outboxes: StanOutbox[] = [];
  /** Both are undefined if the broker has a real clock. */
  private readonly virtual: VirtualClock | undefined;
  private readonly appClock: Clock | undefined;
  private isOutboxDue = false;

  constructor(
    private readonly broker: StanBroker,
    private readonly timeoutMs: number,
    hasVirtualRates: boolean,
  ) {
    this.virtual = broker.clock instanceof VirtualClock ? broker.clock : undefined;
    if (this.virtual !== undefined)
      this.appClock = createAppClock(this.virtual, () => (this.isOutboxDue = true), hasVirtualRates);
  }

  get advancedMs(): number {
    return this.virtual?.advancedMs ?? 0;
  }

  /** Call it before the server listens. */
  addServer(server: ServerStan, isFirstApp: boolean): void {
    this.servers.push(server);
    // Time stands still here. No event precedes the first app, so an age of 1 ms lets `startAt: 'new'` cover its own events.
    const ageMs = isFirstApp ? 1 : 0;
    if (this.appClock !== undefined) server.serverLifecycle.useClock(this.appClock, harnessTuning, ageMs);
  }

  addOutbox(outbox: StanOutbox): void {
    if (!outbox.isEnabled) return;
    this.outboxes.push(outbox);
    if (this.appClock !== undefined) outbox.followClock(this.appClock);
  }

  /**
   * At each stop, it waits for the handlers that have started, because they may schedule the next event. It does not wait
   * for those that were running before: a test blocks a handler in order to let its ack wait expire.
   */
  async advance(ms: number): Promise<void> {
    // The broker rejects the call with a clear error.
    if (this.virtual === undefined) return this.broker.advance(ms);
    await this.broker.settle();
    let blockedCount = this.countRunning();
    this.isOutboxDue = true;
    const settleStop = async (): Promise<void> => {
      await this.flushSchedules();
      if (this.isOutboxDue) await this.flushOutboxes();
      await this.broker.settle();
      const untilMs = performance.now() + maxHandlerWaitMs;
      while (this.countRunning() > blockedCount && performance.now() < untilMs) {
        await new Promise((resolve) => setTimeout(resolve, 1));
        await this.broker.settle();
      }
      blockedCount = this.countRunning();
    };
    await this.virtual.advance(ms, settleStop);
    // Rows that another process has added are published only now.
    if (this.outboxes.length > 0) await this.settle();
  }

  async settle(): Promise<void> {
    await this.flushSchedules();
    for (let pass = 0; pass < maxSettlePasses; pass += 1) {
      await this.broker.settle();
      if (!(await this.flushOutboxes())) return;
    }
  }

  private countRunning(): number {
    return this.servers.flatMap((server) => server.load()).reduce((sum, { running }) => sum + running, 0);
  }

  private async flushSchedules(): Promise<void> {
    const jobs = this.servers.flatMap(({ serverLifecycle }) => serverLifecycle.subscriptions?.cronJobs ?? []);
    await isDoneWithin(this.timeoutMs, Promise.all(jobs.map((cronJobs) => cronJobs.flush())));
  }

  /** Resolves with true if a relay has published since the last call, unless it timed out waiting for acks. */
  private async flushOutboxes(): Promise<boolean> {
    this.isOutboxDue = false;
    if (this.outboxes.length === 0) return false;
    const flushed = Promise.all(this.outboxes.map((outbox) => outbox.flush()));
    return (await isDoneWithin(this.timeoutMs, flushed)) && (await flushed).includes(true);
  }
}
