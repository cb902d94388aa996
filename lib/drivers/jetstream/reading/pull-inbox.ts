import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import { CloseTimeoutError } from '../../../core/errors/connection.js';
import { isDoneWithin } from '../../../core/util/clock.js';
import { isIdleHeartbeat, toInboundMessage } from '../connection/inbound-messages.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { NatsMessage, NatsSubscription } from '../connection/vendor-internals.js';
import type { PullRequests, RequestHost } from './pull-requests.js';

export interface InboxHost extends RequestHost {
  readonly closeTimeoutMs: number;
  onWarning(error: StanError): void;
}

/** Returns false if the message is not a delivery. */
type Receive = (inbound: InboundMessage, nowMs: number, native: NatsMessage | undefined) => boolean;

/** The NATS subscription that receives the replies to pull requests: deliveries, heartbeats and status messages. */
export class PullInbox {
  private inbox: NatsSubscription | undefined;

  constructor(
    private readonly request: Pick<DriverSubscriptionRequest, 'subject' | 'queueGroup'>,
    private readonly inboxName: string,
    private readonly requests: PullRequests,
    private readonly host: InboxHost,
    private readonly receive: Receive,
  ) {}

  open(): void {
    if (this.inbox !== undefined && !this.requests.isSilent()) return;
    // The server may have rejected the inbox because of permissions or a limit that has changed since.
    this.drop();
    const inbox = this.host.connection()?.subscribe(this.inboxName, {
      callback: (error, message) => {
        // An error is a permissions violation, which is reported when the pull requests get no reply.
        if (error === null) this.receiveParsed(message);
      },
    });
    if (inbox === undefined) return;
    this.inbox = inbox;
    this.host.wire()?.receive(inbox, (message, nowMs) => this.receiveRaw(message, nowMs));
  }

  /** Unsubscribes at once, so messages in transit are lost. */
  drop(): void {
    if (this.inbox === undefined) return;
    this.host.wire()?.stopReceiving(this.inbox);
    this.inbox.unsubscribe();
    this.inbox = undefined;
  }

  /** Stops pulling, and unsubscribes after the messages in transit have arrived. */
  async close(): Promise<void> {
    this.requests.stopPulling();
    const { inbox } = this;
    if (inbox === undefined || !this.host.isReady()) return;
    const { closeTimeoutMs } = this.host;
    const isDone = await isDoneWithin(closeTimeoutMs, this.drain(inbox), this.host.clock);
    this.host.wire()?.stopReceiving(inbox);
    if (isDone) return;
    this.host.onWarning(new CloseTimeoutError(`the subscription to "${this.request.subject}"`, closeTimeoutMs));
  }

  private async drain(inbox: NatsSubscription): Promise<void> {
    if (this.request.queueGroup === undefined) await this.waitUntilIdle();
    // The drain's round trip then also confirms the acks that were waiting.
    this.host.wire()?.flush();
    await inbox.drain();
  }

  /**
   * Messages sent to a closed inbox are redelivered before the ones nacked here, which breaks the order [JS-CONS-7]. So
   * outside of a queue group, the inbox stays open until no more requested messages arrive.
   */
  private async waitUntilIdle(): Promise<void> {
    let before: number;
    do {
      before = this.requests.outstandingCount;
      if (before > 0) await this.host.connection()?.flush();
    } while (this.requests.outstandingCount < before);
  }

  /** Returns false to leave the message to the client's parser. */
  private receiveRaw(inbound: InboundMessage, nowMs: number): boolean {
    if (!isIdleHeartbeat(inbound)) return this.receive(inbound, nowMs, undefined);
    this.requests.onHeartbeat(nowMs);
    return true;
  }

  /** Receives what the client has parsed: status messages, and all deliveries if the fast path is unavailable. */
  private receiveParsed(native: NatsMessage): void {
    const { reply = '' } = native;
    if (reply !== '' && this.receive(toInboundMessage(native, reply), this.host.clock.nowMs(), native)) return;
    this.requests.onStatus(native);
  }
}
