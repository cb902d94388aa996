import { SessionLostError } from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import { systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import { startReplyTimeout, toVendorTimeoutMs } from './reply-timeout.js';
import type { NatsConnection } from './vendor-internals.js';

export interface TransportMonitorListener {
  onLost(): void;
  /** The transport has reconnected, and the server still knows this client. */
  onRestored(): void;
  /** The transport has reconnected, but the server does not know this client or does not reply. */
  onSessionLost(error: SessionLostError, isUnknownClient: boolean): void;
}

/**
 * Tracks whether the transport of a session is down. After a reconnect it pings the server to check that the session
 * has survived, and reports the transport as down until the reply arrives.
 */
export class TransportMonitor {
  private lost = false;
  /** Stops the timeout of the ping in flight, and ignores its reply. */
  private cancelPing: (() => void) | undefined;

  constructor(
    private readonly options: Pick<ResolvedConnectionOptions, 'clientId' | 'connectTimeoutMs' | 'maxPingsOut'>,
    private readonly clock: Clock,
    private readonly listener: TransportMonitorListener,
  ) {}

  isLost(): boolean {
    return this.lost;
  }

  /** Call on every disconnect, also while a probe is in flight. */
  markLost(): void {
    this.cancelPing?.();
    if (this.lost) return;
    this.lost = true;
    this.listener.onLost();
  }

  /**
   * Call after a reconnect. Retries the ping, because a starting server opens its port before it has read its store.
   * @param target - `undefined` if the server does not support pings; the session is then assumed to be alive
   */
  probe(target: PingTarget | undefined): void {
    if (!this.lost) return;
    this.cancelPing?.();
    if (target === undefined) this.restore();
    else this.ping(target, 1);
  }

  /** Stops reporting: the session is ending. */
  stop(): void {
    this.lost = false;
    this.cancelPing?.();
  }

  private ping(target: PingTarget, attempt: number): void {
    const { clientId, connectTimeoutMs, maxPingsOut } = this.options;
    let isCancelled = false;
    const settle = (reply: unknown): void => {
      if (isCancelled) return;
      this.cancelPing?.();
      if (reply instanceof Error) {
        if (attempt < maxPingsOut) this.ping(target, attempt + 1);
        else this.giveUp(new SessionLostError(clientId, 'pings timed out after the reconnect'), false);
        return;
      }
      // An empty reply means "registered". Anything else is the error "replaced or no longer registered".
      if (typeof reply === 'string' && reply.length === 0) this.restore();
      else this.giveUp(createUnknownClientError(clientId), true);
    };
    const cancelTimeout = startReplyTimeout(this.clock, connectTimeoutMs, () => settle(new Error('ping timeout')));
    this.cancelPing = () => {
      isCancelled = true;
      cancelTimeout();
    };
    target.nats.requestOne(target.subject, target.body, {}, toVendorTimeoutMs(connectTimeoutMs), settle);
  }

  private restore(): void {
    this.stop();
    this.listener.onRestored();
  }

  private giveUp(error: SessionLostError, isUnknownClient: boolean): void {
    this.stop();
    this.listener.onSessionLost(error, isUnknownClient);
  }
}

/** The server has dropped this client, or another client has taken its id. */
export function createUnknownClientError(clientId: string): SessionLostError {
  return new SessionLostError(clientId, 'the server no longer knows this client');
}

export interface PingMonitorListener {
  /** Two consecutive pings timed out. */
  onSilent(): void;
  /** A ping succeeded after at least one timeout. */
  onResponsive(silentMs: number): void;
  /** The server has dropped this client, or another client has taken its id. */
  onUnknownClient(): void;
}

/** How to ping the server in one session. */
export interface PingTarget {
  readonly nats: Pick<NatsConnection, 'requestOne' | 'closed'>;
  readonly subject: string;
  readonly body: Buffer;
}

/** The number of consecutive ping timeouts after which the server is reported as silent. */
const maxMissedPings = 2;

/** Even a busy server replies to a ping within this time. Unit: milliseconds. */
const pingTimeoutMs = 1_000;

/**
 * Detects when STAN stops responding while the NATS connection is up, and when it recovers. The vendor's client also
 * pings, but reports nothing until it gives up the session. This class uses the same interval, and pings again
 * immediately after a timeout.
 */
export class PingMonitor {
  private readonly pings: PeriodicTask;
  /** Replies from an earlier epoch are ignored. */
  private epoch = 0;
  private isPingInFlight = false;
  private missCount = 0;
  private missedSince = 0;

  constructor(
    private readonly target: PingTarget,
    private readonly intervalMs: number,
    private readonly listener: PingMonitorListener,
    private readonly clock: Clock = systemClock,
  ) {
    this.pings = new PeriodicTask({ clock, intervalMs, run: () => this.ping() });
  }

  /** Starts or restarts, and resets the count of missed pings. */
  start(): void {
    this.stop();
    this.pings.start();
  }

  stop(): void {
    this.pings.stop();
    this.epoch += 1;
    this.isPingInFlight = false;
    this.missCount = 0;
  }

  /** Pings now, unless it is stopped or a ping is in flight. */
  ping(): void {
    // A request on a closed connection would throw, possibly in a timer.
    if (!this.pings.isStarted || this.isPingInFlight || this.target.nats.closed) return;
    this.isPingInFlight = true;
    const { nats, subject, body } = this.target;
    const { epoch } = this;
    const sentAt = this.clock.nowMs();
    nats.requestOne(subject, body, {}, Math.min(pingTimeoutMs, this.intervalMs), (reply) => {
      if (epoch !== this.epoch) return;
      this.isPingInFlight = false;
      if (reply instanceof Error) this.handleTimeout(sentAt);
      else this.handleReply(reply);
    });
  }

  private handleTimeout(sentAt: number): void {
    if (this.missCount === 0) this.missedSince = sentAt;
    this.missCount += 1;
    if (this.missCount === maxMissedPings) this.listener.onSilent();
    // Retries at once, since the timeout has already spaced the pings.
    this.ping();
  }

  private handleReply(reply: unknown): void {
    const { missCount } = this;
    this.missCount = 0;
    // An empty reply means "registered". Anything else is the error "replaced or no longer registered".
    if (typeof reply !== 'string' || reply.length > 0) this.listener.onUnknownClient();
    else if (missCount > 0) this.listener.onResponsive(Math.round(this.clock.nowMs() - this.missedSince));
  }
}
