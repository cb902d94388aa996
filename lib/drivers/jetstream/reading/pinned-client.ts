import { nsPerMs, pauseFor, realTimeOf } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import { getMinAckFloor } from '../ack-floor.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { ConsumerConfig, ConsumerInfo } from '../connection/jetstream-api.js';
import { DeferredEvents } from './deferred-events.js';
import { HeldEvents } from './held-events.js';
import type { JetStreamMessage, PinnedMessage } from './jetstream-message.js';
import type { PullRequests } from './pull-requests.js';

type PinState = Pick<ConsumerInfo, 'ack_floor' | 'cluster' | 'delivered' | 'num_ack_pending' | 'priority_groups'>;

interface PinnedClientHost {
  readonly clock: Clock;
  readonly ackWaitMs: number;
  readonly requests: PullRequests;
  consumerInfo(): Promise<PinState>;
  /** Whether the server confirms that the stream does not have the event. Never rejects. */
  isDeleted(sequence: number): Promise<boolean>;
  deliver(message: PinnedMessage): void;
  /** Another member is pinned. Delivered events whose handlers have not started must be released. */
  onPinLost(): void;
  /**
   * The process was stalled so long that the server may have redelivered its events to another member. The subscription
   * attaches again and calls `begin()`.
   */
  onStalled(): void;
  /** An event arrived without a pin id, so the consumer's priority policy was changed externally. */
  onUnpinnedDelivery(message: PinnedMessage): void;
}

/** The server unpins a client that sends no pull request for this long. */
const pinTimeoutMs = 2_000;
const renewPinEveryMs = pinTimeoutMs / 4;
/** The expiry of a pull request for the previous client's pending events, and the delay between checks. */
const pendingPullMs = 300;
const pauseMs = 50;

/** The consumer's only priority group. */
export const priorityGroup = 'active';

/** Makes the server deliver to one client at a time. Source: nats-server 2.15.2 server/consumer.go (nextWaiting). */
export const pinnedClientPolicy: Pick<ConsumerConfig, 'priority_groups' | 'priority_policy' | 'priority_timeout'> = {
  priority_groups: [priorityGroup],
  priority_policy: 'pinned_client',
  priority_timeout: pinTimeoutMs * nsPerMs,
};

const pinHeader = /^Nats-Pin-Id: (\S+)/m;

/**
 * One member of a queue group with `singleActive`. A newly pinned client may receive new events before the previous
 * client's pending ones are redelivered. So it starts no handler until every earlier event is either acked or has
 * arrived here.
 */
export class PinnedClient {
  private hasBegun = false;
  private pin: string | undefined;
  /** Events that wait for the pending ones; `undefined` while events start as they arrive. */
  private held: HeldEvents | undefined;
  private cancelPinTimer: (() => void) | undefined;
  private readonly deferred: DeferredEvents;
  private readonly ended = new AbortController();
  /** Time that a test skips is not a stall. */
  private readonly stallClock: Clock;
  /** When the event loop was last seen running. */
  private aliveAtMs: number;
  private hasStalled = false;
  private cancelWatch: () => void = () => undefined;

  constructor(private readonly host: PinnedClientHost) {
    this.deferred = new DeferredEvents(host.clock, host.ackWaitMs);
    this.stallClock = realTimeOf(host.clock);
    this.aliveAtMs = this.stallClock.nowMs();
    this.watchForStall();
  }

  get isPinned(): boolean {
    return this.pin !== undefined;
  }

  /** Call it before the first pull request of each connection. */
  begin(): void {
    const isFirst = !this.hasBegun;
    this.hasBegun = true;
    this.hasStalled = false;
    // Another member may have been pinned in the meantime.
    if (this.pin !== undefined) this.waitForPending(this.pin);
    else if (isFirst) this.standBy();
    else this.yieldToPinnedClient();
  }

  take(message: PinnedMessage, inbound: InboundMessage): void {
    if (this.isStale(this.stallClock === this.host.clock ? message.arrivedAtMs : undefined)) {
      // This delivery is old, and the server will redeliver the event.
      this.host.requests.settled(message);
      return;
    }
    const headers = inbound.bytes.toString('latin1', inbound.headersFrom, inbound.dataFrom);
    const pin = pinHeader.exec(headers)?.[1];
    if (pin === undefined) {
      this.host.onUnpinnedDelivery(message);
      return;
    }
    // A pull request can outlive its connection, and then delivers the successors of the events that were lost in transit.
    if (pin !== this.pin || !this.host.requests.isOpen()) this.waitForPending(pin);
    if (this.held === undefined) this.host.deliver(message);
    else this.held.add(message);
  }

  /** Gives up the pin and waits for the server to pin a member. Running handlers may finish. */
  standBy(): void {
    const wasPinned = this.isPinned;
    this.pin = undefined;
    this.cancelPinTimer?.();
    const given = inOrder([...(this.held?.messages ?? []), ...this.deferred.takeAll()]);
    this.held = undefined;
    for (const message of given) message.release();
    if (wasPinned) this.host.onPinLost();
    this.host.requests.setPolicy({ maxBatch: 1, group: priorityGroup });
  }

  /** A new leader has no pinned client, and would pin whichever member pulls first. */
  onLeaderChange(): void {
    if (!this.isPinned && !this.ended.signal.aborted) this.yieldToPinnedClient();
  }

  defer(message: PinnedMessage, ms: number): boolean {
    this.deferred.add(message, ms);
    return true;
  }

  /** A member that stands by misses nothing, since it waits for all pending events when it is pinned. Never rejects. */
  async mayBeRedelivered(sequence: number): Promise<boolean> {
    if (!this.isPinned) return false;
    if (this.held !== undefined) return true;
    const before = this.host.requests.listUnacked();
    const info = await this.host.consumerInfo().catch(() => undefined);
    if (info === undefined) return true;
    // On a busy subject some events are always in transit, so the counts below never match.
    if (getMinAckFloor(info) >= sequence) return false;
    // Events that arrive or are acked during the request must not hide a missing one.
    return info.num_ack_pending > countPending(before, info) && !(await this.host.isDeleted(sequence));
  }

  end(): void {
    this.ended.abort();
    this.cancelPinTimer?.();
    this.cancelWatch();
    this.deferred.takeAll();
  }

  /** Whether incoming messages and responses may date from before a stall of this process. */
  private isStale(nowMs: number = this.stallClock.nowMs()): boolean {
    const stalledMs = nowMs - this.aliveAtMs;
    this.aliveAtMs = nowMs;
    if (stalledMs > this.host.ackWaitMs / 2 && !this.hasStalled) {
      this.hasStalled = true;
      this.host.onStalled();
    }
    return this.hasStalled;
  }

  private watchForStall(): void {
    this.cancelWatch = this.stallClock.after(this.host.ackWaitMs / 8, () => {
      this.isStale();
      this.watchForStall();
    });
  }

  /**
   * After a crash or an election, the server may redeliver events whose acks it had not stored. The previously pinned
   * client recognizes them as handled; any other member would handle them again [JS-CONS-9]. So this member pulls only
   * once the consumer has kept its leader for the pin timeout. Without a pull request, it is not told of an election.
   */
  private yieldToPinnedClient(): void {
    const { clock, requests } = this.host;
    requests.setPolicy({ maxBatch: 0, group: priorityGroup });
    this.cancelPinTimer?.();
    const firstLeader = this.readLeader();
    let isCancelled = false;
    const cancelTimer = clock.after(pinTimeoutMs, () => {
      void Promise.all([firstLeader, this.readLeader()]).then(([before, after]) => {
        if (isCancelled) return;
        if (before !== after) {
          this.yieldToPinnedClient();
          return;
        }
        this.standBy();
        requests.pullIfIdle();
      });
    });
    this.cancelPinTimer = () => {
      isCancelled = true;
      cancelTimer();
    };
  }

  /** `undefined` without a cluster, or if the lookup fails: after two failures a pull request reports the outage. */
  private async readLeader(): Promise<string | undefined> {
    const info = await this.host.consumerInfo().catch(() => undefined);
    return info?.cluster?.leader;
  }

  private waitForPending(pin: string): void {
    this.pin = pin;
    this.cancelPinTimer?.();
    this.host.requests.setPolicy({ maxBatch: 0, group: priorityGroup, id: pin });
    if (this.held !== undefined) return;
    this.held = new HeldEvents();
    void this.beginWhenComplete(this.held);
  }

  /** Never rejects. */
  private async beginWhenComplete(held: HeldEvents): Promise<void> {
    const { requests, clock } = this.host;
    // While a pull request is open, events arrive that the server's count may not include.
    const isSettled = (): boolean => requests.isOpen() && !requests.isRequesting();
    const isCurrent = (): boolean => this.held === held && !this.ended.signal.aborted;
    while (isCurrent()) {
      this.extendHeld();
      const { pin } = this;
      const info = isSettled() ? await this.host.consumerInfo().catch(() => undefined) : undefined;
      if (info !== undefined && isCurrent() && pin === this.pin && !this.isStale() && isSettled())
        this.applyInfo(info, held);
      if (isCurrent()) await pauseFor(clock, pauseMs, this.ended.signal).catch(() => undefined);
    }
  }

  /** Starts the held events if this member is still pinned and has all pending events. Otherwise pulls the missing ones. */
  private applyInfo(info: PinState, held: HeldEvents): void {
    const { num_ack_pending: pendingCount, priority_groups: groups } = info;
    const { requests } = this.host;
    const missingCount = pendingCount - countPending(requests.listUnacked(), info);
    held.recordPending(pendingCount, getMinAckFloor(info));
    if (groups !== undefined && groups[0]?.pinned_client_id !== this.pin) {
      // Another member may have handled the held events in the meantime.
      this.standBy();
      requests.pullIfIdle();
    } else if (missingCount > 0) {
      // Each pull request also renews the pin.
      requests.sendPull(missingCount, pendingPullMs, { hasHeartbeats: false });
    } else if (!held.releaseUnverified()) this.beginHeld();
  }

  /** Otherwise the server would redeliver them after the ack wait. */
  private extendHeld(): void {
    const extendBeforeMs = this.host.clock.nowMs() - this.host.ackWaitMs / 3;
    for (const message of this.held?.messages ?? []) if (message.arrivedAtMs < extendBeforeMs) void message.extend();
  }

  private beginHeld(): void {
    const { requests } = this.host;
    // Events whose ack wait has expired will be redelivered, possibly to another member.
    const held = inOrder(this.held?.messages ?? []).filter(({ isOpen }) => isOpen);
    this.held = undefined;
    requests.setPolicy({ maxBatch: Infinity, group: priorityGroup, id: this.pin });
    for (const message of held) this.host.deliver(message);
    requests.pullIfIdle();
    this.renewPin();
  }

  private renewPin(): void {
    const timer = this.host.clock.startTimer(renewPinEveryMs, () => {
      const { requests } = this.host;
      if (requests.isOpen() && requests.msSinceLastPull() >= renewPinEveryMs)
        requests.sendPull(1, renewPinEveryMs, { hasHeartbeats: false });
      this.renewPin();
    });
    this.cancelPinTimer = () => timer.cancel();
  }
}

/** How many of the server's pending events are among these. A crash can make it forget its latest deliveries. */
function countPending(messages: readonly JetStreamMessage[], { delivered }: PinState): number {
  const pending = messages.filter(({ isOpen, sequence }) => isOpen && sequence <= delivered.stream_seq);
  return new Set(pending.map(({ sequence }) => sequence)).size;
}

/** Sorts by sequence, keeping the newer delivery of an event that arrived twice. */
function inOrder(messages: readonly PinnedMessage[]): PinnedMessage[] {
  const newest = new Map(messages.map((message) => [message.sequence, message]));
  return [...newest.values()].sort((one, other) => one.sequence - other.sequence);
}
