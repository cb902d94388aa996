import { escapeName } from '../escape-name.js';
import type { NatsConnection, NatsMessage, NatsSubscription } from '../connection/vendor-internals.js';
import { isNoResponders } from '../connection/jetstream-api.js';

interface GroupPresenceHost {
  /** Unique to this driver. */
  readonly id: string;
  readonly inboxPrefix: string;
  /** `undefined` while disconnected. */
  connection(): NatsConnection | undefined;
}

/** How long a member that joins waits for the others to finish their `runIfAlone()`. */
const joinTimeoutMs = 1_000;

/** Any client can publish on the subject. */
const maxPeers = 1_000;
const maxMessageBytes = 64;

/**
 * Finds out whether this connection is the only member of a queue group. The consumer does not show that: a member whose
 * window is full has no pull request open.
 *
 * Every member subscribes to the group's subject, so a request to it gets "no responders" only if there is no other member,
 * not even a frozen one. Members also remember each other, since after a server restart they reconnect one by one.
 *
 * This misses a member that is disconnected, so it only confirms the consumer's record of its sole reader.
 */
export class GroupPresence {
  readonly subject: string;
  /** The consumers that this driver has read, with the number of its open subscriptions for each. */
  private readonly readers = new Map<string, number>();
  /** For each consumer, its number of deliveries as known to the last subscription that closed. */
  private readonly deliveryCounts = new Map<string, number>();
  private peers = new Set<string>();
  /** False if the join got no reply, or if members from before the reconnect may still be on their way back. */
  private knowsAllPeers = false;
  private joining: Promise<void> | undefined;
  private subscription: NatsSubscription | undefined;
  private readonly listeners = new Set<(message: NatsMessage) => void>();
  private readonly running = new Set<Promise<unknown>>();

  constructor(
    queueGroup: string,
    private readonly host: GroupPresenceHost,
  ) {
    this.subject = `${host.inboxPrefix}.nestjs-stan.group.${escapeName(queueGroup)}`;
  }

  get hasPeers(): boolean {
    return this.peers.size > 0;
  }

  /** Counts a subscription of this driver. Returns true for the first one that has ever read the consumer. */
  addReader(consumer: string): boolean {
    const isFirst = !this.readers.has(consumer);
    this.readers.set(consumer, this.countReaders(consumer) + 1);
    return isFirst;
  }

  removeReader(consumer: string, deliveryCount: number): void {
    this.deliveryCounts.set(consumer, deliveryCount);
    this.readers.set(consumer, this.countReaders(consumer) - 1);
  }

  getDeliveryCount(consumer: string): number {
    return this.deliveryCounts.get(consumer) ?? 0;
  }

  countReaders(consumer: string): number {
    return this.readers.get(consumer) ?? 0;
  }

  /** Adds a listener for all messages on the group's subject; returns the function that removes it. */
  listen(listener: (message: NatsMessage) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Announces this member, once per connection. Call it before reading a consumer's state. Never rejects. */
  join(): Promise<void> {
    const connection = this.host.connection();
    if (connection === undefined) return Promise.resolve();
    this.joining ??= this.announce(connection);
    return this.joining;
  }

  /** Runs `work` unless there are other members. A member that joins meanwhile waits for it. */
  runIfAlone<Result>(work: () => Promise<Result>): Promise<Result> | undefined {
    if (!this.knowsAllPeers || this.peers.size > 0) return undefined;
    const running: Promise<Result> = work().finally(() => this.running.delete(running));
    this.running.add(running);
    return running;
  }

  /** Otherwise the client would resubscribe, and the next `join()` would find this member itself. */
  transportLost(): void {
    this.subscription?.unsubscribe();
    this.subscription = undefined;
    this.joining = undefined;
    this.knowsAllPeers = false;
  }

  leave(): void {
    if (this.subscription !== undefined) this.publish(this.subject, 'leave');
    this.transportLost();
  }

  private async announce(connection: NatsConnection): Promise<void> {
    const hadPeers = this.peers.size > 0;
    this.peers = new Set();
    let hasReceived = false;
    try {
      const reply = connection.request(this.subject, `join ${this.host.id}`, { timeout: joinTimeoutMs });
      // After the request, so that the server does not count this subscription as a responder.
      const subscription = connection.subscribe(this.subject, {
        callback: (error, message) => {
          if (error !== null) return;
          hasReceived = true;
          this.receive(message);
        },
      });
      this.subscription = subscription;
      const isComplete = await reply.then(
        (message) => {
          // A busy server may pass on the member's announcement before it has registered the subscription. If the
          // subscription has had a message, that may be the member's "leave", which is newer than this reply.
          if (!hasReceived) this.updatePeers(message);
          return true;
        },
        (error: unknown) => isNoResponders(error) && !hadPeers,
      );
      if (this.subscription !== subscription) return;
      this.knowsAllPeers = isComplete;
      // Two members that join at the same moment may both have found no responders.
      this.publish(this.subject, 'here');
    } catch {
      // The connection is closed.
    }
  }

  private receive(message: NatsMessage): void {
    for (const listener of this.listeners) listener(message);
    if (this.updatePeers(message) === 'join') void this.welcome(message.reply);
  }

  /** Returns the action if the message is from another member. */
  private updatePeers(message: NatsMessage): string | undefined {
    if (message.data.length > maxMessageBytes) return undefined;
    const [action, id] = message.string().split(' ');
    if (id === undefined || id === this.host.id) return undefined;
    if (action === 'leave') this.peers.delete(id);
    else if (this.peers.size < maxPeers) this.peers.add(id);
    return action;
  }

  private async welcome(reply: string | undefined): Promise<void> {
    this.publish(this.subject, 'here');
    await this.joining;
    await Promise.allSettled(this.running);
    if (reply) this.publish(reply, 'here');
  }

  private publish(subject: string, action: 'here' | 'leave'): void {
    try {
      this.host.connection()?.publish(subject, `${action} ${this.host.id}`);
    } catch {
      // The connection is closed.
    }
  }
}
