import { setMaxListeners } from 'node:events';

import { pauseFor, systemClock } from '../../core/clock.js';
import type { Clock } from '../../core/clock.js';
import { Backoff } from '../../core/backoff.js';
import type { DriverEvent, DriverEventListener, StanStatus } from '../../core/driver/driver.js';
import { DriverEvents } from '../../core/driver/driver.js';
import { NotConnectedError } from '../../core/errors/connection.js';
import { StanClosedError } from '../../core/errors/connection.js';
import type { StanError } from '../../core/errors/base.js';
import type { ResolvedReconnectOptions } from '../../core/options/connection.js';

/** What it needs of its driver. */
export interface ReconnectorHost {
  /** Whether requests can be sent now. */
  isUp(): boolean;
  /** No further connection will be tried: called before anybody else hears of it. */
  onGivenUp(error: StanError): void;
}

/** What a driver takes from its surroundings; tests replace them. */
export interface DriverDependencies {
  readonly random?: (() => number) | undefined;
  readonly clock?: Clock | undefined;
}

interface Problem {
  readonly text: string;
  readonly untilMs: number;
}

/** An attempt that failed, and when the next one comes. */
export interface FailedAttempt {
  readonly attempt: number;
  readonly retryInMs: number;
  readonly error: StanError;
  /** True if the attempt before failed with the same words. */
  readonly isRepeated: boolean;
}

/** How often something is tried, and what is called after each attempt. */
export interface Attempts {
  /** What is tried, as in "the client was closed before it could …". */
  readonly action: string;
  /** The time allowed. The last attempt begins when it is over, and may still succeed. Unit: milliseconds. */
  readonly limitMs?: number | undefined;
  readonly isFinal: (error: StanError) => boolean;
  readonly onFailed: (failed: FailedAttempt) => void;
}

/**
 * Keeps a driver connected: the first connect, its status, callers that wait for it, pauses between attempts, giving up
 * and closing. The driver opens the connections.
 */
export class Reconnector {
  readonly clock: Clock;
  private readonly random: () => number;
  private readonly events = new DriverEvents();
  private readonly stopping = new AbortController();
  private status: StanStatus | undefined;
  private connecting: Promise<void> | undefined;
  private closing: Promise<void> | undefined;
  private givenUpWith: StanError | undefined;
  private readonly known = new Map<string | object, Problem>();
  /** Called once requests can be sent, or never will be. */
  private waiters: (() => void)[] = [];

  constructor(
    private readonly options: ResolvedReconnectOptions,
    private readonly host: ReconnectorHost,
    { random = Math.random, clock = systemClock }: DriverDependencies,
  ) {
    this.random = random;
    this.clock = clock;
    // Hundreds of subscriptions may pause at a time, and each pause listens to it.
    setMaxListeners(0, this.stopping.signal);
  }

  /** Aborted once the driver is closed or has given up. */
  get stopped(): AbortSignal {
    return this.stopping.signal;
  }

  get isConnected(): boolean {
    return this.status === 'connected';
  }

  on(listener: DriverEventListener): () => void {
    return this.events.on(listener);
  }

  emit(event: DriverEvent): void {
    this.events.emit(event);
  }

  setStatus(status: StanStatus): void {
    if (this.status === status || this.status === 'closed') return;
    this.status = status;
    this.events.emit({ type: 'status', status });
  }

  /**
   * Says once, by a warning, what keeps events from being handled or stored. `problems()` names it until it is solved, or
   * has not been reported again for `lastsMs`. `about` tells one problem from another: a name, or the thing that has it.
   */
  report(key: string | object, error: StanError, lastsMs = Infinity): void {
    if (this.note(key, error, lastsMs)) this.emit({ type: 'warning', error });
  }

  /** The same for a problem that another event tells of; returns false if it was known. */
  note(key: string | object, { message: text }: Pick<StanError, 'message'>, lastsMs = Infinity): boolean {
    const nowMs = this.clock.nowMs();
    const before = this.known.get(key);
    this.known.set(key, { text, untilMs: nowMs + lastsMs });
    return before?.text !== text || before.untilMs < nowMs;
  }

  solve(key: string | object): void {
    this.known.delete(key);
  }

  /** See the port's `problems`. */
  problems(): readonly string[] {
    const nowMs = this.clock.nowMs();
    return [...this.known.values()].filter(({ untilMs }) => untilMs >= nowMs).map(({ text }) => text);
  }

  /** Tries to attach a subscription until it works or `isFinal` says so; meanwhile the reason is one of the problems. */
  async attach(
    subscription: object,
    subject: string,
    attachOnce: () => Promise<void>,
    tries: Pick<Attempts, 'isFinal' | 'limitMs'>,
  ): Promise<void> {
    const onFailed: Attempts['onFailed'] = (failed) => {
      this.note(subscription, failed.error);
      this.emit({ type: 'subscribeAttemptFailed', subject, ...failed });
    };
    try {
      await this.repeat(attachOnce, { action: 'subscribe', ...tries, onFailed });
    } finally {
      this.solve(subscription);
    }
  }

  /** See the port's `connect`: `open` makes the first connection, and is called once. */
  connect(open: () => Promise<void>): Promise<void> {
    this.connecting ??= this.connectFirst(open);
    return this.connecting;
  }

  /** See the port's `close`: `end` says goodbye and closes what is open, and is called once. */
  close(end: () => Promise<void>): Promise<void> {
    this.closing ??= this.closeOnce(end);
    return this.closing;
  }

  /** Why a request cannot be sent now. */
  whyNotUp(action: string): StanError {
    return this.closing === undefined ? new NotConnectedError(action) : new StanClosedError(action);
  }

  /** Resolves as soon as requests can be sent; rejects if they never will be. */
  async untilUp(action: string): Promise<void> {
    while (!this.host.isUp()) {
      if (this.givenUpWith !== undefined) throw this.givenUpWith;
      if (this.closing !== undefined || this.connecting === undefined) throw this.whyNotUp(action);
      await new Promise<void>((resolve) => this.waiters.push(resolve));
    }
  }

  /** Requests can be sent again. */
  wakeWaiters(): void {
    for (const wake of this.waiters.splice(0)) wake();
  }

  /** Tries until it works, with growing pauses; rejects with the error of the last attempt. */
  async repeat<Result>(
    once: () => Promise<Result>,
    { action, limitMs = Infinity, isFinal, onFailed }: Attempts,
  ): Promise<Result> {
    const startedAtMs = this.clock.nowMs();
    const backoff = this.backoff();
    let reason: string | undefined;
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await once();
      } catch (caught) {
        const error = caught as StanError;
        const leftMs = startedAtMs + limitMs - this.clock.nowMs();
        if (leftMs <= 0 || this.stopped.aborted || isFinal(error)) throw error;
        const retryInMs = Math.min(backoff.nextDelayMs(), Math.ceil(leftMs));
        onFailed({ attempt, retryInMs, error, isRepeated: error.message === reason });
        reason = error.message;
        await this.pause(retryInMs, action);
      }
    }
  }

  backoff(): Backoff {
    const { initialDelayMs: delayMs, maxDelayMs, jitter } = this.options;
    return new Backoff({ delayMs, maxDelayMs, jitter }, this.random);
  }

  giveUp(error: StanError): void {
    if (this.stopped.aborted) return;
    this.givenUpWith = error;
    this.stop();
    this.host.onGivenUp(error);
    this.events.emit({ type: 'gaveUp', error });
    this.setStatus('disconnected');
  }

  private async connectFirst(open: () => Promise<void>): Promise<void> {
    if (this.closing !== undefined) throw new StanClosedError('connect');
    this.setStatus('connecting');
    try {
      await open();
      this.setStatus('connected');
    } catch (error) {
      this.giveUp(error as StanError);
      throw error;
    }
  }

  private async closeOnce(end: () => Promise<void>): Promise<void> {
    this.stop();
    await end();
    // The first attempt may still be stopping: wait until it has closed everything.
    await this.connecting?.catch(() => undefined);
    this.setStatus('closed');
  }

  private stop(): void {
    this.stopping.abort();
    this.wakeWaiters();
  }

  /** A test replaces it. */
  protected async pause(ms: number, action: string): Promise<void> {
    await pauseFor(this.clock, ms, this.stopped).catch(() => {
      throw this.givenUpWith ?? new StanClosedError(action);
    });
  }
}
