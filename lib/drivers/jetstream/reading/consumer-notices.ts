import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import { resumeCommand } from '../../../core/errors/shell-command.js';
import type { Problem } from '../../../core/reports/problems.js';
import { nsPerMs } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import type { ConsumerConfig } from '../connection/jetstream-api.js';

interface ConsumerNoticesHost {
  readonly clientId: string;
  readonly clock: Clock;
  readonly reconnector: Pick<Reconnector, 'report' | 'problems'>;
  onWarning(error: StanError): void;
}

/** The server requires an end for every pause, so an indefinite `nestjs-stan pause` ends in a hundred years. */
const endlessMs = 50 * 365 * 86_400_000;

/** Reports server-side conditions of a consumer: unexpected limits and pauses. */
export class ConsumerNotices {
  private pausedUntilMs = -Infinity;

  constructor(
    private readonly request: DriverSubscriptionRequest,
    private readonly host: ConsumerNoticesHost,
  ) {}

  get isPaused(): boolean {
    return this.host.clock.nowMs() < this.pausedUntilMs;
  }

  warn(reason: string, advice: string): void {
    this.host.onWarning(subscriptionProblem(this.request.subject, reason, advice));
  }

  /** Call it once, at startup. */
  reportLimits(config: ConsumerConfig): void {
    this.warnOfInactiveThreshold(config);
    this.warnOfShortAckWait(config);
  }

  /** A pause is deliberate, so it shows in the health check without a warning. */
  recordPause(until: string | undefined, serverTimeMs: number): void {
    if (until === undefined) {
      this.clearPause();
      return;
    }
    const leftMs = Date.parse(until) - serverTimeMs;
    this.pausedUntilMs = this.host.clock.nowMs() + leftMs;
    const { subject, queueGroup, durableName } = this.request;
    const service = queueGroup ?? durableName ?? this.host.clientId;
    const ends = leftMs > endlessMs ? '' : ` until ${until}`;
    const problem: Problem = {
      kind: 'paused',
      subject,
      service,
      cause: `"${subject}" is paused on the server${ends}`,
      remedy: 'end the pause',
      command: resumeCommand(subject, service),
    };
    this.host.reconnector.problems.report(this, problem, leftMs);
  }

  clearPause(): void {
    this.pausedUntilMs = -Infinity;
    this.host.reconnector.problems.clear(this);
  }

  /** A stream's `consumer_limits` also apply to durable consumers. */
  private warnOfInactiveThreshold({ inactive_threshold: thresholdNs = 0 }: ConsumerConfig): void {
    const { durableName } = this.request;
    if (durableName === undefined || thresholdNs === 0) return;
    this.warn(
      `its stream forgets the position of "${durableName}" after no client has read for ${thresholdNs / nsPerMs} ms`,
      'remove inactive_threshold from the consumer_limits of the stream, or events are missed after a longer stop',
    );
  }

  /** Only an external consumer can have another ack wait than the handler. */
  private warnOfShortAckWait({ ack_wait: ackWaitNs }: ConsumerConfig): void {
    const ms = ackWaitNs / nsPerMs;
    if (ms >= this.request.ackWaitMs) return;
    this.warn(
      `its consumer redelivers an event after ${ms} ms, while its handler may still be running`,
      `set ackWaitMs: ${ms}`,
    );
  }
}
