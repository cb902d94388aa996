import type { DriverEvent, DriverEventListener, StanStatus } from '../../core/driver/driver.js';
import { DriverEvents } from '../../core/driver/driver.js';
import type { StanError } from '../../core/errors/base.js';
import { NotConnectedError } from '../../core/errors/connection.js';
import { StanClosedError } from '../../core/errors/connection.js';
import type { ResolvedReconnectOptions } from '../../core/options/connection.js';
import { ProblemRegistry, toProblem } from '../../core/reports/problems.js';
import type { ProblemScope } from '../../core/reports/problems.js';
import { allowManyListeners } from '../../core/util/abort-listeners.js';
import { Backoff } from '../../core/util/backoff.js';
import { pauseFor, systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { IdleSignal } from '../../core/util/synchronization.js';

export interface ReconnectorHost {
  /** Whether requests can be sent now. */
  isUp(): boolean;
  /** No further connection will be attempted. Called before any listener is notified. */
  onGivenUp(error: StanError): void;
}

/** Replaceable in tests. */
export interface DriverDependencies {
  readonly random?: (() => number) | undefined;
  readonly clock?: Clock | undefined;
}

export interface FailedAttempt {
  readonly attempt: number;
  readonly retryInMs: number;
  readonly error: StanError;
  /** True if the previous attempt failed with the same message. */
  readonly isRepeated: boolean;
}

/** A retry policy. */
export interface Attempts {
  /** The action, as in "the client was closed before it could …". */
  readonly action: string;
  /** The time limit in milliseconds. The last attempt starts when it expires, and may still succeed. */
  readonly limitMs?: number | undefined;
  readonly isFinal: (error: StanError) => boolean;
  readonly onFailed: (failed: FailedAttempt) => void;
}

const connectionProblem = 'connection';

/**
 * The connection lifecycle that both drivers share: first connect, status, waiting callers, retry backoff, giving up
 * and closing. The driver itself opens the connections.
 */
export class Reconnector {
  readonly clock: Clock;
  /** See `Driver.problems`. */
  readonly problems: ProblemRegistry;
  private readonly random: () => number;
  private readonly events = new DriverEvents();
  private readonly stopping = new AbortController();
  private status: StanStatus | undefined;
  private connecting: Promise<void> | undefined;
  private closing: Promise<void> | undefined;
  private givenUpWith: StanError | undefined;
  /** The last failed attempt of the client's own reconnect loop in this outage. */
  private lastReconnect: FailedAttempt | undefined;
  private readonly upOrStopped = new IdleSignal(() => this.host.isUp() || this.stopped.aborted);

  constructor(
    private readonly options: ResolvedReconnectOptions,
    private readonly host: ReconnectorHost,
    { random = Math.random, clock = systemClock }: DriverDependencies,
  ) {
    this.random = random;
    this.clock = clock;
    this.problems = new ProblemRegistry(clock);
    // Hundreds of subscriptions may back off at once, each with a listener on this signal.
    allowManyListeners(this.stopping.signal);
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

  /** Like `ProblemRegistry.report()`, and emits a warning if the problem is new. */
  report(key: string | object, scope: ProblemScope, error: StanError, lastsMs = Infinity): void {
    if (this.problems.report(key, toProblem(scope, error), lastsMs)) this.emit({ type: 'warning', error });
  }

  /**
   * Retries attaching a subscription, or a request that prepares it, until it succeeds or `isFinal` returns true.
   * Meanwhile, the last error is listed as a problem.
   */
  async attach<Result>(
    subscription: object,
    subject: string,
    attachOnce: () => Promise<Result>,
    tries: Pick<Attempts, 'isFinal' | 'limitMs'>,
  ): Promise<Result> {
    const onFailed: Attempts['onFailed'] = (failed) => {
      this.problems.report(subscription, toProblem({ kind: 'stream', subject }, failed.error));
      this.emit({ type: 'subscribeAttemptFailed', subject, ...failed });
    };
    try {
      return await this.repeat(attachOnce, { action: 'subscribe', ...tries, onFailed });
    } finally {
      this.problems.clear(subscription);
    }
  }

  /** Reports a failed attempt to connect. Its error is listed as a problem until requests can be sent again. */
  connectFailed(failed: FailedAttempt): void {
    this.problems.report(connectionProblem, toProblem({ kind: 'connection' }, failed.error));
    this.emit({ type: 'connectAttemptFailed', ...failed });
  }

  /** Like `connectFailed()`, for an attempt that the NATS client has made by itself. */
  reconnectFailed(error: StanError, retryInMs: number): void {
    if (this.stopped.aborted) return;
    const last = this.lastReconnect;
    const isRepeated = error.message === last?.error.message;
    this.lastReconnect = { attempt: (last?.attempt ?? 0) + 1, retryInMs, error, isRepeated };
    this.connectFailed(this.lastReconnect);
  }

  /** See `Driver.connect`. `open` opens the first connection, and is called once. */
  connect(open: () => Promise<void>): Promise<void> {
    this.connecting ??= this.connectFirst(open);
    return this.connecting;
  }

  /** See `Driver.close`. `end` closes everything that is open, and is called once. */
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
      await this.upOrStopped.wait();
    }
  }

  /** Call it when requests can be sent again. */
  markUp(): void {
    this.lastReconnect = undefined;
    this.problems.clear(connectionProblem);
    this.upOrStopped.check();
  }

  /** Retries with exponential backoff; rejects with the error of the last attempt. */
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
    this.problems.report(connectionProblem, toProblem({ kind: 'connection' }, error));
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
    this.upOrStopped.check();
  }

  /** Overridden in tests. */
  protected async pause(ms: number, action: string): Promise<void> {
    await pauseFor(this.clock, ms, this.stopped).catch(() => {
      throw this.givenUpWith ?? new StanClosedError(action);
    });
  }
}
