import { nsPerMs } from '../../core/util/clock.js';
import type { ConsumerConfig } from './consumer-config.js';
import { statusBlock } from './headers.js';
import type { HeaderBlock } from './headers.js';

/** An open pull request. */
export interface PullRequest {
  readonly reply: string;
  /** The remaining batch size. */
  left: number;
  /** The remaining bytes; 0 if there is no limit. */
  bytesLeft: number;
  readonly hasByteLimit: boolean;
  deliveredCount: number;
  readonly noWait: boolean;
  /** `undefined` if it never expires. */
  readonly expiresMs: number | undefined;
  readonly heartbeatMs: number;
  heartbeatDueMs: number;
  readonly group: string;
  /** The pin id that the client sent. */
  readonly pinId: string;
  readonly minPending: number;
  readonly minAckPending: number;
}

/** The wire format. Durations are in nanoseconds. */
interface RequestBody {
  readonly batch?: number;
  readonly max_bytes?: number;
  readonly expires?: number;
  readonly no_wait?: boolean;
  readonly idle_heartbeat?: number;
  readonly group?: string;
  readonly id?: string;
  readonly min_pending?: number;
  readonly min_ack_pending?: number;
}

export interface PullRequestHost {
  readonly config: ConsumerConfig;
  /** Messages that were never delivered. */
  readonly unreadCount: number;
  /** Undelivered messages plus queued redeliveries. */
  readonly availableCount: number;
  readonly unackedCount: number;
  nowMs(): number;
  hasListener(subject: string): boolean;
  status(reply: string, block: HeaderBlock): void;
  /** The last sequences that were sent, for a heartbeat. */
  lastSent(): Readonly<Record<string, number>>;
  newId(): string;
  /** A client was pinned, for `priority_timeout` from now. */
  onPinned(): void;
}

/** A consumer's pull requests, served round-robin. Source: nats-server 2.15.2 server/consumer.go (nextWaiting). */
export class PullRequests {
  private open: PullRequest[] = [];
  /** The id of the pinned client, with `pinned_client`. */
  pinId: string | undefined;
  lastActiveMs: number;

  constructor(private readonly host: PullRequestHost) {
    this.lastActiveMs = host.nowMs();
  }

  get count(): number {
    return this.open.length;
  }

  /** The sum of the remaining batch sizes. */
  get wantedCount(): number {
    return this.open.reduce((sum, { left }) => sum + left, 0);
  }

  /** Queues a request. Returns false, after sending a status, if it is rejected. */
  add(reply: string, body: string): boolean {
    const { host } = this;
    const reject = (status: string): false => {
      host.status(reply, statusBlock(status));
      return false;
    };
    const request = readRequest(reply, body, host.nowMs());
    if (typeof request === 'string') return reject(`400 Bad Request - ${request}`);
    const rejection = this.findRejection(request);
    if (rejection !== undefined) return reject(rejection);
    this.lastActiveMs = host.nowMs();
    if (request.noWait) {
      if (host.availableCount === 0 && request.expiresMs === undefined) return reject('404 No Messages');
      this.review(false);
      if (host.availableCount > 0 && host.availableCount < this.wantedCount) return reject('408 Requests Pending');
    }
    if (this.open.length >= host.config.max_waiting) {
      this.review(false);
      // A client that asked for heartbeats notices that they are missing.
      if (this.open.length >= host.config.max_waiting)
        return request.heartbeatMs === 0 ? reject('409 Exceeded MaxWaiting') : false;
    }
    this.open.push(request);
    return true;
  }

  /** Picks the request for a message of this size, and moves it to the end of the queue. */
  next(size: number): PullRequest | undefined {
    const isPinned = this.host.config.priority_policy === 'pinned_client';
    for (let passed = 0; passed < this.open.length;) {
      const request = this.open[0];
      if (request === undefined) return undefined;
      if (request.expiresMs !== undefined && request.expiresMs <= this.host.nowMs()) {
        this.end(request, '408 Request Timeout');
        continue;
      }
      const pinStatus = isPinned ? this.getPinStatus(request) : 'next';
      if (pinStatus === 'wrong') {
        this.end(request, '423 Nats-Wrong-Pin-Id');
        continue;
      }
      if (pinStatus === 'waits' || this.isBelowThreshold(request)) {
        this.open.push(...this.open.splice(0, 1));
        passed += 1;
        continue;
      }
      if (request.hasByteLimit && size > request.bytesLeft) {
        this.end(request, '409 Message Size Exceeds MaxBytes');
        continue;
      }
      if (!this.host.hasListener(request.reply)) {
        this.open.shift();
        continue;
      }
      if (isPinned && this.pinId === undefined) this.pin();
      this.use(request, size);
      return request;
    }
    return undefined;
  }

  /**
   * Ends expired and abandoned requests, and sends heartbeats. With `isAtEnd` no messages are left, so `no_wait`
   * requests end too. Returns the time of the next review.
   */
  review(isAtEnd: boolean): number | undefined {
    const nowMs = this.host.nowMs();
    let nextMs = Infinity;
    for (const request of [...this.open]) {
      const { expiresMs = Infinity } = request;
      if (expiresMs <= nowMs) {
        this.end(request, '408 Request Timeout');
      } else if (isAtEnd && request.noWait && (request.expiresMs === undefined || request.deliveredCount > 0)) {
        this.remove(request);
        this.host.status(request.reply, statusBlock('404 No Messages'));
      } else if (!this.host.hasListener(request.reply)) {
        this.remove(request);
      } else {
        if (request.heartbeatDueMs <= nowMs) this.beat(request, nowMs);
        nextMs = Math.min(nextMs, expiresMs, request.heartbeatDueMs);
      }
    }
    return nextMs === Infinity ? undefined : nextMs;
  }

  /** Ends all requests with a status. */
  endAll(status: string): void {
    for (const request of [...this.open]) this.end(request, status);
  }

  /** All client connections are gone. */
  clear(): void {
    this.open = [];
    this.pinId = undefined;
  }

  private findRejection({ left, expiresMs, bytesLeft, ...request }: PullRequest): string | undefined {
    const { config } = this.host;
    const { max_batch: batch = 0, max_expires: longest = 0, max_bytes: bytes = 0, priority_policy: policy } = config;
    if (batch > 0 && left > batch) return `409 Exceeded MaxRequestBatch of ${batch}`;
    if (longest > 0 && expiresMs !== undefined && expiresMs - this.host.nowMs() > longest / nsPerMs)
      return `409 Exceeded MaxRequestExpires of ${longest / nsPerMs}ms`;
    if (bytes > 0 && bytesLeft > bytes) return `409 Exceeded MaxRequestMaxBytes of ${bytes}`;
    if (policy !== 'overflow' && request.minPending + request.minAckPending > 0)
      return '400 Bad Request - Not a Overflow Priority consumer';
    if (policy !== 'pinned_client' && request.pinId !== '')
      return '400 Bad Request - Not a Pinned Client Priority consumer';
    if (policy === undefined || policy === 'none') return undefined;
    if (request.group === '') return '400 Bad Request - Priority Group missing';
    if (config.priority_groups?.includes(request.group) !== true) return '400 Bad Request - Invalid Priority Group';
    if (this.pinId === undefined || request.pinId === '') return undefined;
    if (request.pinId !== this.pinId) return '423 Nats-Pin-Id mismatch';
    this.host.onPinned();
    return undefined;
  }

  /** Whether the request belongs to the pinned client. If no client is pinned, the first one becomes it. */
  private getPinStatus({ pinId }: PullRequest): 'next' | 'waits' | 'wrong' {
    if (this.pinId === undefined) return pinId === '' ? 'next' : 'wrong';
    if (pinId === this.pinId) return 'next';
    return pinId === '' ? 'waits' : 'wrong';
  }

  private pin(): void {
    this.pinId = this.host.newId();
    this.host.onPinned();
  }

  /** With `overflow`: whether the backlog is below the request's thresholds. */
  private isBelowThreshold({ minPending, minAckPending }: PullRequest): boolean {
    const { config, unreadCount, unackedCount } = this.host;
    if (config.priority_policy !== 'overflow' || minPending + minAckPending === 0) return false;
    const isNeeded =
      (minPending > 0 && minPending <= unreadCount + 1) || (minAckPending > 0 && minAckPending <= unackedCount);
    return !isNeeded;
  }

  private use(request: PullRequest, size: number): void {
    request.left -= 1;
    request.deliveredCount += 1;
    if (request.hasByteLimit) {
      request.bytesLeft -= size;
      if (request.bytesLeft === 0) request.left = 0;
    }
    if (request.heartbeatMs > 0) request.heartbeatDueMs = this.host.nowMs() + request.heartbeatMs;
    this.open.shift();
    if (request.left > 0) this.open.push(request);
  }

  private beat(request: PullRequest, nowMs: number): void {
    this.host.status(request.reply, statusBlock('100 Idle Heartbeat', this.host.lastSent()));
    request.heartbeatDueMs = nowMs + request.heartbeatMs;
  }

  private end(request: PullRequest, status: string): void {
    this.remove(request);
    this.host.status(request.reply, pendingStatus(status, request));
  }

  private remove(request: PullRequest): void {
    this.open = this.open.filter((other) => other !== request);
  }
}

/** A status with the request's remaining messages and bytes. */
export function pendingStatus(status: string, { left, bytesLeft }: PullRequest): HeaderBlock {
  return statusBlock(status, { 'Nats-Pending-Messages': left, 'Nats-Pending-Bytes': bytesLeft });
}

/** Returns the request or an error text. An empty body asks for one message, and a number is a batch size. */
function readRequest(reply: string, body: string, nowMs: number): PullRequest | string {
  const text = body.trim();
  let given: RequestBody;
  try {
    given = text.startsWith('{') ? (JSON.parse(text) as RequestBody) : { batch: Number.parseInt(text, 10) || 1 };
  } catch (error) {
    return (error as Error).message;
  }
  const { batch = 0, max_bytes: bytes = 0, expires = 0, no_wait: noWait = false, idle_heartbeat: beat = 0 } = given;
  if (beat * 2 > expires) return 'heartbeat value too large';
  return {
    reply,
    left: Math.max(1, batch),
    bytesLeft: bytes,
    hasByteLimit: bytes > 0,
    deliveredCount: 0,
    noWait,
    expiresMs: expires > 0 ? nowMs + expires / nsPerMs : undefined,
    heartbeatMs: beat / nsPerMs,
    heartbeatDueMs: beat > 0 ? nowMs + beat / nsPerMs : Infinity,
    group: given.group ?? '',
    pinId: given.id ?? '',
    minPending: given.min_pending ?? 0,
    minAckPending: given.min_ack_pending ?? 0,
  };
}
