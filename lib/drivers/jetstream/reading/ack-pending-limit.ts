import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import { stalledForMs, toStallProblem } from '../../../core/reports/problems.js';
import type { Clock } from '../../../core/util/clock.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import type { ConsumerInfo } from '../connection/jetstream-api.js';

/**
 * Reports a consumer that sends no new events because unacked ones fill its `max_ack_pending`. Only the server can show
 * that: deferred events count towards the limit, and another process may have deferred them.
 */
export class AckPendingLimit {
  /** Since when the consumer has been full, without delivering an event after `sequence`. */
  private full: { readonly sinceMs: number; readonly sequence: number } | undefined;

  constructor(
    private readonly request: Pick<DriverSubscriptionRequest, 'subject' | 'ackWaitMs' | 'maxInFlight'>,
    private readonly host: AckPendingLimitHost,
  ) {}

  get isReached(): boolean {
    return this.full !== undefined;
  }

  /** @param heldCount - the number of unacked events in this process */
  check(consumer: ConsumerInfo, heldCount: number): void {
    const { config, delivered, num_ack_pending: unackedCount, num_pending: waitingCount, paused } = consumer;
    const limit = config.max_ack_pending;
    const isFull = limit > 0 && unackedCount >= limit && waitingCount > 0 && paused !== true;
    const sequence = delivered.stream_seq;
    if (!isFull || sequence !== this.full?.sequence) this.clear();
    if (!isFull) return;
    const { subject, ackWaitMs, maxInFlight } = this.request;
    const { problems } = this.host.reconnector;
    const nowMs = this.host.clock.nowMs();
    this.full ??= { sinceMs: nowMs, sequence };
    const forMs = stalledForMs({ sinceMs: this.full.sinceMs, ackWaitMs }, nowMs);
    // The pipeline reports its own full window, and knows the cause.
    if (forMs === undefined || heldCount >= maxInFlight) return;
    const cause = `no event after ${sequence} is delivered, because deferred or unacked events fill the consumer's max_ack_pending of ${limit}`;
    const advice =
      'shorten their delay, or raise that limit (outside of a queue group it is maxInFlight, unless the server caps it)';
    if (problems.get(this) === undefined) this.host.onWarning(subscriptionProblem(subject, cause, advice));
    problems.report(this, toStallProblem({ subject }, { work: `"${subject}"`, forMs, cause, remedy: advice }));
  }

  clear(): void {
    this.full = undefined;
    this.host.reconnector.problems.clear(this);
  }
}

interface AckPendingLimitHost {
  readonly clock: Clock;
  readonly reconnector: Pick<Reconnector, 'problems'>;
  onWarning(error: StanError): void;
}
