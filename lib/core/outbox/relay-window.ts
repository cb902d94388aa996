import { StanError } from '../errors/base.js';
import { errorText } from '../errors/describe.js';
import { printable } from '../errors/printable.js';
import { PublishBufferFullError } from '../errors/publish.js';
import type { OutboxQuery, OutboxRefusal, StoredOutboxEvent } from '../store/outbox-store.js';
import { backoffDelayMs } from '../util/backoff.js';
import type { Clock } from '../util/clock.js';

/** How many of the oldest events a relay keeps in memory, not counting those of stalled subjects. */
export const windowSize = 500;

/** A subject is stalled once a publish has had no ack for this long. */
const stalledAfterMs = 2_000;

/** The pause after a transient failure of the broker or the database. */
export const retryMs = 1_000;

const refusalBackoff = { delayMs: 1_000, maxDelayMs: 60_000, jitter: 0 };

/**
 * The events that a relay has in memory, in one queue per key. Only the head of a queue is in flight, so an event is never sent
 * before the broker has acked the previous event of its key.
 */
export class RelayWindow {
  private readonly queues = new Map<string, KeyQueue>();
  /** Subjects with a transient failure, and when to try them again. */
  private readonly retryAtMs = new Map<string, number>();
  /** Outcomes that are not stored yet. Appended here, and removed by `confirm()`. */
  private readonly acked: string[] = [];
  private readonly refusals: OutboxRefusal[] = [];
  /** Acks that no round has seen yet. */
  private newAckCount = 0;

  constructor(
    private readonly host: KeyQueuesHost,
    private readonly clock: Clock,
    private readonly maxBytes: number,
  ) {}

  get hasRetries(): boolean {
    return this.retryAtMs.size > 0;
  }

  /** Whether half a window has been acked since the last round. */
  get hasManyAcks(): boolean {
    return this.newAckCount >= windowSize / 2;
  }

  /** Describes what the next round has to write and may read. */
  planRound(): RoundPlan {
    const now = this.clock.nowMs();
    for (const [subject, atMs] of this.retryAtMs) if (atMs <= now) this.retryAtMs.delete(subject);
    const stalled = new Set(this.retryAtMs.keys());
    for (const [name, queue] of this.queues) {
      // This round stores the queue's outcomes before it reads, so the key resumes at its first unacked event.
      if (queue.isClosed) this.queues.delete(name);
      else if (now - queue.sentAtMs >= stalledAfterMs) stalled.add(queue.head.subject);
    }
    const exceptRefs: string[] = [];
    const keys: string[] = [];
    let [limit, maxBytes] = [windowSize, this.maxBytes];
    for (const { head, rest } of this.queues.values()) {
      for (const { ref, key, payload } of [head, ...rest]) {
        exceptRefs.push(ref);
        if (stalled.has(head.subject)) continue;
        if (key !== undefined) keys.push(key);
        limit -= 1;
        maxBytes -= payload.length;
      }
    }
    this.newAckCount = 0;
    const query = { limit, maxBytes, exceptRefs, exceptSubjects: [...stalled] };
    return { acked: [...this.acked], refusals: [...this.refusals], query, keys };
  }

  /** Forgets the outcomes that a round has stored. */
  confirm({ acked, refusals }: RoundPlan): void {
    this.acked.splice(0, acked.length);
    this.refusals.splice(0, refusals.length);
  }

  /** Queues the events of a round, and starts publishing. */
  enqueue(events: readonly StoredOutboxEvent[]): void {
    for (const event of events) {
      const name = event.key === undefined ? `ref ${event.ref}` : `key ${event.key}`;
      const queue = this.queues.get(name);
      if (queue === undefined) {
        const created = { head: event, rest: [], sentAtMs: 0, isClosed: false };
        this.queues.set(name, created);
        this.publishHead(name, created);
      } else if (!queue.isClosed) queue.rest.push(event);
    }
  }

  private publishHead(name: string, queue: KeyQueue): void {
    queue.sentAtMs = this.clock.nowMs();
    this.host.publish(queue.head, (error) => {
      if (error === undefined) this.onAck(name, queue);
      else this.onFailure(queue, error);
      if (queue.isClosed || this.queues.size === 0) this.host.requestRound();
    });
  }

  private onAck(name: string, queue: KeyQueue): void {
    this.acked.push(queue.head.ref);
    this.newAckCount += 1;
    if (this.newAckCount === windowSize / 2) this.host.onManyAcks();
    const next = queue.rest.shift();
    if (next === undefined) this.queues.delete(name);
    else if (!this.host.holdsLease()) queue.isClosed = true;
    else {
      queue.head = next;
      this.publishHead(name, queue);
    }
  }

  private onFailure(queue: KeyQueue, error: Error): void {
    const { ref, subject, refusals } = queue.head;
    queue.isClosed = true;
    if (!isPermanent(error)) {
      this.retryAtMs.set(subject, this.clock.nowMs() + retryMs);
      return;
    }
    const retryAtMs = this.host.now() + backoffDelayMs(refusalBackoff, refusals + 1);
    this.refusals.push({ ref, error: printable(errorText(error, 1_000)), retryAtMs });
  }
}

interface KeyQueuesHost {
  /** Calls `done` exactly once, never synchronously. */
  publish(event: StoredOutboxEvent, done: (error: Error | undefined) => void): void;
  holdsLease(): boolean;
  requestRound(): void;
  /** Called when `hasManyAcks` becomes true. */
  onManyAcks(): void;
  /** Milliseconds since 1970. */
  now(): number;
}

export interface RoundPlan {
  readonly acked: readonly string[];
  readonly refusals: readonly OutboxRefusal[];
  /** Its limits are what is left of the window, and may be negative. */
  readonly query: OutboxQuery;
  /** The key of each event in the window. */
  readonly keys: readonly string[];
}

interface KeyQueue {
  head: StoredOutboxEvent;
  readonly rest: StoredOutboxEvent[];
  sentAtMs: number;
  /** A closed queue stays until the next round begins, to discard the later events of its key that a running round returns. */
  isClosed: boolean;
}

/** Whether the event itself is the problem. Anything else says only that the broker cannot be reached. */
function isPermanent(error: Error): boolean {
  // An event that does not fit into the empty buffer never will.
  if (error instanceof PublishBufferFullError) return error.pendingBytes === 0;
  if (!(error instanceof StanError) || error.retryable) return false;
  return error.code !== 'STAN_CLOSED' && error.code !== 'STAN_NOT_CONNECTED';
}
