import type { DriverMessage, DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { queueMicrotask } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { ConsumerInfo } from '../connection/jetstream-api.js';
import type { PullRequests } from './pull-requests.js';

/** How long the held events wait for the next batch. Deferred events are pending too, but do not arrive. */
const defaultMaxHoldMs = 500;

/**
 * Sorts the events that were unacked when a subscription started. After a client has left, the server may redeliver
 * them out of order [JS-CONS-7], so this class holds them and passes them on by sequence.
 *
 * It pulls them in batches, each no larger than the number already held. A deferred event is unacked but not yet due,
 * so one pull for the full count would be filled with new events, perhaps more than the handler can start.
 */
export class Resequencer {
  /** `undefined` while events are passed on as they arrive. */
  private held: DriverMessage[] | undefined;
  private missingCount = 0;
  private lastSentSequence = 0;
  private cancelTimer: (() => void) | undefined;

  constructor(
    private readonly request: Pick<
      DriverSubscriptionRequest,
      'maxInFlight' | 'ackWaitMs' | 'acceptsSurplus' | 'onSurplus' | 'maxHoldMs'
    >,
    private readonly requests: Pick<PullRequests, 'isRequesting' | 'pullExtra'>,
    private readonly clock: Clock,
    private readonly deliver: (message: DriverMessage) => void,
  ) {}

  /** Whether all pending events have arrived together, which shows that none of them was deferred. */
  get isComplete(): boolean {
    return this.lastSentSequence > 0 && this.missingCount === 0;
  }

  /** Call it before the first pull request. */
  start({ num_ack_pending: pendingCount, delivered }: Pick<ConsumerInfo, 'num_ack_pending' | 'delivered'>): void {
    this.missingCount = pendingCount;
    this.lastSentSequence = delivered.stream_seq;
    if (pendingCount > 0) this.held = [];
  }

  accept(message: DriverMessage): void {
    const { held } = this;
    if (held === undefined) {
      this.deliver(message);
      return;
    }
    held.push(message);
    // The server sends a new event only when no redelivery is due.
    const isNew = message.sequence > this.lastSentSequence;
    if (!isNew) this.missingCount -= 1;
    const batch = Math.min(held.length, this.missingCount, this.request.maxInFlight - held.length);
    if (isNew || batch <= 0) this.flush();
    else if (this.request.acceptsSurplus === true && !this.requests.isRequesting()) {
      this.requests.pullExtra(batch);
      this.flushLater();
    } else if (held.length === 1) this.flushLater();
  }

  /** Drops the held events. The subscription naks them. */
  close(): void {
    this.held = undefined;
    this.cancelTimer?.();
  }

  private flushLater(): void {
    const { ackWaitMs, maxHoldMs = defaultMaxHoldMs } = this.request;
    this.cancelTimer?.();
    if (maxHoldMs === 0) queueMicrotask(() => this.flush());
    else this.cancelTimer = this.clock.after(Math.min(maxHoldMs, ackWaitMs / 10), () => this.flush());
  }

  private flush(): void {
    const { held = [] } = this;
    this.close();
    for (const message of held.sort((a, b) => a.sequence - b.sequence)) this.deliver(message);
    this.request.onSurplus?.();
  }
}
