import type { DriverMessage, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { StanSession } from './stan-session.js';

/** A subscription outside the queue group. */
interface Reader {
  attach(session: StanSession): Promise<void>;
  close(): Promise<void>;
}

/**
 * Rereads the unacked events of one member of a queue group without a durable. The server deletes the group with its
 * last member [STAN-QUEUE-4], and the first member to return sets the new position, which may be past these events.
 * A member cannot tell whether the group has survived, so another member may get them too.
 */
export class GroupRecovery {
  /** When each unacked event last arrived, oldest first. */
  private readonly unacked = new Map<number, number>();
  private readonly missing = new Set<number>();
  private reader: Reader | undefined;

  constructor(
    private readonly request: DriverSubscriptionRequest,
    private readonly createReader: (
      request: DriverSubscriptionRequest,
      onMessage: (message: DriverMessage) => void,
    ) => Reader,
    private readonly onMessage: (message: DriverMessage) => void,
  ) {}

  /** Records a delivery through the group, which is then responsible for redelivering the event. */
  received(sequence: number, nowMs: number): void {
    this.forget(sequence);
    this.unacked.set(sequence, nowMs);
    // An event that another member has acked would stay forever.
    if (this.unacked.size > this.request.maxInFlight * 2) this.unacked.delete(this.unacked.keys().next().value ?? 0);
  }

  forget(sequence: number): void {
    this.unacked.delete(sequence);
    // The ack that caused this call has yet to be sent.
    if (this.missing.delete(sequence) && this.missing.size === 0) void Promise.resolve().then(() => this.close());
  }

  /** Marks the unacked events that arrived since `sinceMs` for rereading. Older ones have gone to another member. */
  markMissing(sinceMs: number): void {
    for (const [sequence, atMs] of this.unacked) if (atMs >= sinceMs) this.missing.add(sequence);
  }

  continueFrom(previous: GroupRecovery): void {
    for (const sequence of previous.missing) this.missing.add(sequence);
  }

  clear(): void {
    this.unacked.clear();
    this.missing.clear();
  }

  /** Reads the channel until every missing event is acked or has arrived through the group. */
  async start(session: StanSession): Promise<void> {
    if (this.missing.size === 0) return;
    const from = [...this.missing].reduce((min, sequence) => Math.min(min, sequence));
    const onAck = (sequence: number): void => {
      if (!this.missing.has(sequence)) return;
      this.request.onAck?.(sequence);
      this.forget(sequence);
    };
    const request = { ...this.request, queueGroup: undefined, startAt: { sequence: from }, onAck };
    let isFirst = true;
    this.reader = this.createReader(request, (message) => {
      // The channel's limits have dropped the earlier events.
      if (isFirst) for (const sequence of this.missing) if (sequence < message.sequence) this.forget(sequence);
      isFirst = false;
      if (this.missing.has(message.sequence)) this.onMessage(message);
      else message.ack();
    });
    await this.reader.attach(session);
  }

  async close(): Promise<void> {
    await this.reader?.close();
  }
}
