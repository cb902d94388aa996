import { backoffDelayMs } from '../../../core/util/backoff.js';
import { getMinAckFloor } from '../ack-floor.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import type { NatsSubscription } from '../connection/vendor-internals.js';
import { unlessMissing } from '../connection/jetstream-api.js';
import type { ConsumerInfo } from '../connection/jetstream-api.js';
import { isSameConsumer } from './identity.js';
import { ackText } from './jetstream-message.js';
import type { JetStreamMessage } from './jetstream-message.js';
import type { RequestHost } from './pull-requests.js';

const retryBackoff = { delayMs: 250, maxDelayMs: 10_000, jitter: 0 };
/** An ack is reported as lost once a responsive consumer has ignored this many retries. */
const retriesBeforeReport = 4;

interface UnconfirmedAck {
  readonly reply: string;
  /** How many checks have found it unconfirmed. */
  checks: number;
}

/**
 * Sends acks with a reply subject, and repeats them until the server confirms them. A plain ack is silently lost while
 * the consumer has no leader, or if its subject is not exported to this account. Acks that stay unconfirmed although the
 * consumer responds are reported as a problem.
 */
export class AckConfirmations {
  /** By stream sequence, oldest first. */
  private readonly unconfirmed = new Map<number, UnconfirmedAck>();
  private consumer: { readonly stream: string; readonly info: ConsumerInfo } | undefined;
  private inbox: NatsSubscription | undefined;
  private cancelCheck: (() => void) | undefined;
  private isReported = false;

  constructor(
    private readonly subject: string,
    private readonly inboxName: string,
    private readonly host: RequestHost,
  ) {}

  get isIdle(): boolean {
    return this.unconfirmed.size === 0;
  }

  /** Sets the consumer that delivers from now on. Acks for a previous one are dropped. */
  follow(stream: string, info: ConsumerInfo): void {
    if (this.consumer?.stream !== stream || !isSameConsumer(this.consumer.info, info)) this.clear();
    this.consumer = { stream, info };
  }

  /** Never throws. */
  ack({ sequence, reply }: JetStreamMessage): void {
    this.unconfirmed.set(sequence, { reply, checks: this.unconfirmed.get(sequence)?.checks ?? 0 });
    this.send(sequence, reply);
    this.scheduleCheck();
  }

  close(): void {
    this.clear();
    this.cancelCheck?.();
    this.inbox?.unsubscribe();
  }

  private send(sequence: number, reply: string): void {
    const connection = this.host.connection();
    if (connection === undefined || !this.host.isReady()) return;
    try {
      if (this.inbox === undefined || this.inbox.isClosed()) {
        this.inbox = connection.subscribe(`${this.inboxName}.*`, {
          callback: (error, { subject, headers }) => {
            // A status means "no responders".
            if (error === null && headers?.hasError !== true)
              this.confirm(Number(subject.slice(this.inboxName.length + 1)));
          },
        });
      }
      connection.publish(reply, ackText, { reply: `${this.inboxName}.${sequence}` });
    } catch {
      // The connection was just lost; the next check sends the ack again.
    }
  }

  private confirm(sequence: number): void {
    if (this.unconfirmed.delete(sequence)) this.clearProblem();
  }

  private clear(): void {
    this.unconfirmed.clear();
    this.clearProblem();
  }

  private clearProblem(): void {
    if (this.isReported) this.host.reconnector.problems.clear(this);
    this.isReported = false;
  }

  private scheduleCheck(): void {
    if (this.cancelCheck !== undefined) return;
    const [oldest] = this.unconfirmed.values();
    if (oldest === undefined) return;
    this.cancelCheck = this.host.clock.after(backoffDelayMs(retryBackoff, Math.max(1, oldest.checks)), () => {
      this.cancelCheck = undefined;
      // Checks overlap, because a lookup during an election gets no reply. Until it times out, the new leader could
      // redeliver the events to another member [JS-CONS-9].
      void this.check();
      this.scheduleCheck();
    });
  }

  /** Never rejects. */
  private async check(): Promise<void> {
    const { consumer, host } = this;
    // An ack that no check has seen yet may have been sent a moment ago.
    const overdue = [...this.unconfirmed]
      .map(([sequence, ack]) => ({ sequence, ack, checks: ack.checks }))
      .filter(({ checks }) => checks > 0);
    for (const ack of this.unconfirmed.values()) ack.checks ||= 1;
    if (overdue.length === 0 || consumer === undefined || !host.isReady()) return;
    let info: ConsumerInfo | undefined;
    try {
      info = await unlessMissing(host.api.consumerInfo(consumer.stream, consumer.info.name));
    } catch {
      // The consumer has no leader at the moment.
      return;
    }
    for (const { sequence, ack, checks } of overdue) {
      // Another check may have repeated it meanwhile.
      if (this.unconfirmed.get(sequence) !== ack || ack.checks !== checks) continue;
      // In a recreated stream, the same sequence belongs to another event.
      if (!isSameConsumer(consumer.info, info) || sequence <= getMinAckFloor(info)) this.confirm(sequence);
      else {
        if (ack.checks > retriesBeforeReport) this.report();
        ack.checks += 1;
        this.send(sequence, ack.reply);
      }
    }
  }

  private report(): void {
    this.isReported = true;
    const reason = 'its acks do not reach the stream, so handled events are redelivered';
    const advice =
      'allow this user to publish to "$JS.ACK.>"; if JetStream is in another account, export and import that subject as a service';
    const { subject } = this;
    this.host.reconnector.report(this, { kind: 'permission', subject }, subscriptionProblem(subject, reason, advice));
  }
}
