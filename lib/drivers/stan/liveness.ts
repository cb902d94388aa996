import { systemClock } from '../../core/clock.js';
import type { Clock, ClockTimer } from '../../core/clock.js';
import { SessionLostError } from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import type { NatsConnection } from './vendor-internals.js';

/** What a transport watch reports to its session. */
export interface TransportMonitorListener {
  onLost(): void;
  /** The transport is back, and the server still knows this client. */
  onRestored(): void;
  /** The transport is back, and the server does not know this client, or has not answered. */
  onSessionLost(error: SessionLostError, forgottenByServer: boolean): void;
}

/**
 * Knows whether the transport of a session is lost. When it is back, it asks the server at once whether the server still
 * knows this client; until the answer the transport counts as lost.
 */
export class TransportMonitor {
  private lost = false;
  /** Answers of earlier rounds are ignored. */
  private epoch = 0;

  constructor(
    private readonly options: Pick<ResolvedConnectionOptions, 'clientId' | 'connectTimeoutMs' | 'maxPingsOut'>,
    private readonly listener: TransportMonitorListener,
  ) {}

  isLost(): boolean {
    return this.lost;
  }

  /** Call it when the transport is lost, also if that happens again before the server has answered. */
  markLost(): void {
    this.epoch += 1;
    if (this.lost) return;
    this.lost = true;
    this.listener.onLost();
  }

  /**
   * Call it when the transport is back. Pings several times, since a server that has just started opens its port before it
   * has read its store.
   * @param target - `undefined` if the server does not support pings: then the session counts as alive
   */
  probe(target: PingTarget | undefined): void {
    if (!this.lost) return;
    this.epoch += 1;
    if (target === undefined) this.restore();
    else this.ping(target, this.epoch, 1);
  }

  /** Stops reporting: the session is ending. */
  stop(): void {
    this.lost = false;
    this.epoch += 1;
  }

  private ping(target: PingTarget, epoch: number, attempt: number): void {
    const { clientId, connectTimeoutMs, maxPingsOut } = this.options;
    target.nats.requestOne(target.subject, target.body, {}, connectTimeoutMs, (reply) => {
      if (epoch !== this.epoch) return;
      if (reply instanceof Error) {
        if (attempt < maxPingsOut) this.ping(target, epoch, attempt + 1);
        else this.giveUp(new SessionLostError(clientId, 'no answer to pings after the transport came back'), false);
        return;
      }
      // An empty answer is "you are registered"; anything else is the error text "replaced or no longer registered".
      if (typeof reply === 'string' && reply.length === 0) this.restore();
      else this.giveUp(createUnknownClientError(clientId), true);
    });
  }

  private restore(): void {
    this.stop();
    this.listener.onRestored();
  }

  private giveUp(error: SessionLostError, forgottenByServer: boolean): void {
    this.stop();
    this.listener.onSessionLost(error, forgottenByServer);
  }
}

/** The server says that it does not know this client, or that another one has its id. */
export function createUnknownClientError(clientId: string): SessionLostError {
  return new SessionLostError(clientId, 'the server no longer knows this client');
}

/** What a ping watch reports to its session. */
export interface PingMonitorListener {
  /** Two pings in a row had no answer. */
  onSilent(): void;
  /** An answer came after at least one ping without an answer. */
  onResponsive(silentMs: number): void;
  /** The server does not know this client, or another one has its id. */
  onForgotten(): void;
}

/** How to ping the server in one session. */
export interface PingTarget {
  readonly nats: Pick<NatsConnection, 'requestOne' | 'closed'>;
  readonly subject: string;
  readonly body: Buffer;
}

/** After this many unanswered pings in a row the server counts as silent. */
const maxMissedPings = 2;

/** Even a busy server answers a ping within this time. Unit: milliseconds. */
const pingTimeoutMs = 1_000;

/**
 * Notices when STAN stops answering although the NATS connection works, and when it answers again. The vendor's client
 * pings too, but reports nothing before it gives up the session. This class pings at the same interval, and after a
 * missing answer without a pause.
 */
export class PingMonitor {
  private timer: ClockTimer | undefined;
  /** Answers of earlier rounds are ignored. */
  private epoch = 0;
  private isPingInFlight = false;
  private missCount = 0;
  private missedSince = 0;

  constructor(
    private readonly target: PingTarget,
    private readonly intervalMs: number,
    private readonly listener: PingMonitorListener,
    private readonly clock: Clock = systemClock,
  ) {}

  /** Starts or restarts, with no missing answers. */
  start(): void {
    this.stop();
    this.scheduleNextPing();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.epoch += 1;
    this.isPingInFlight = false;
    this.missCount = 0;
  }

  /** Pings now; does nothing if it is stopped or still waits for an answer. */
  ping(): void {
    // A request on a closed connection would throw, possibly in a timer.
    if (this.timer === undefined || this.isPingInFlight || this.target.nats.closed) return;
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

  private scheduleNextPing(): void {
    this.timer = this.clock.startTimer(this.intervalMs, () => {
      this.scheduleNextPing();
      this.ping();
    });
    this.timer.unref();
  }

  private handleTimeout(sentAt: number): void {
    if (this.missCount === 0) this.missedSince = sentAt;
    this.missCount += 1;
    if (this.missCount === maxMissedPings) this.listener.onSilent();
    // No pause is needed: waiting for the answer took long enough.
    this.ping();
  }

  private handleReply(reply: unknown): void {
    const { missCount } = this;
    this.missCount = 0;
    // An empty answer is "you are registered"; anything else is the text "replaced or no longer registered".
    if (typeof reply !== 'string' || reply.length > 0) this.listener.onForgotten();
    else if (missCount > 0) this.listener.onResponsive(Math.round(this.clock.nowMs() - this.missedSince));
  }
}
