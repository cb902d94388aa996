import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { ConsumerInfo } from '../connection/jetstream-api.js';
import type { AckDelay } from '../connection/outbound-commands.js';
import { AckConfirmations } from './ack-confirmations.js';
import { ackText, nakText } from './jetstream-message.js';
import type { JetStreamMessage, MessageAcks } from './jetstream-message.js';
import type { PullRequests, RequestHost } from './pull-requests.js';

const inProgressText = Buffer.from('+WPI');
/** The limit of acks buffered while disconnected. Events beyond it are redelivered. */
const maxBufferedAcks = 65_536;

/**
 * Sends the acks, naks and in-progress acks of one subscription. Acks and naks are buffered while disconnected.
 *
 * If an event's ack wait has ended before a reconnect, its nak is dropped, since it could take the event from another
 * member. A delay is still sent if there is no other member.
 */
export class AckSender implements MessageAcks {
  private readonly confirmations: AckConfirmations;
  private readonly bufferedAcks: [reply: string, text: Uint8Array, untilMs: number][] = [];
  /** The messages that were extended in this tick, and the confirmation that they share. */
  private extending: { readonly messages: JetStreamMessage[]; readonly confirmed: Promise<boolean> } | undefined;
  private hasSentDelayedNak = false;
  private isDetached = false;
  /** The ack waits with a deadline up to this time had ended before the last reconnect. */
  private expiredUntilMs = -Infinity;
  private isClosed = false;

  constructor(
    private readonly request: DriverSubscriptionRequest,
    inboxName: string,
    private readonly requests: PullRequests,
    private readonly host: RequestHost,
    private readonly hasOtherMembers: () => boolean,
  ) {
    this.confirmations = new AckConfirmations(request.subject, `${inboxName}.acks`, host);
  }

  get hasDeferred(): boolean {
    return this.hasSentDelayedNak;
  }

  /** Sets the consumer that delivers from now on. */
  follow(stream: string, consumer: ConsumerInfo): void {
    this.confirmations.follow(stream, consumer);
  }

  ack(message: JetStreamMessage): boolean {
    this.request.onAck?.(message.sequence);
    if (!this.host.isReady() || this.isClosed) return this.respond(message, ackText);
    const wire = this.host.wire();
    // With `singleActive` a lost ack would break the order. Otherwise, a redelivery is the first sign of lost acks.
    if (this.request.singleActive === true || (message.redelivered && this.confirmations.isIdle))
      this.confirmations.ack(message);
    else if (wire === undefined) return this.respond(message, ackText);
    else wire.ack(message, this.getAckDelay());
    this.requests.settled(message);
    return true;
  }

  respond(message: JetStreamMessage, text: Uint8Array): boolean {
    if (this.isClosed) return false;
    this.hasSentDelayedNak ||= text !== ackText && text !== nakText;
    message.isNakked ||= text !== ackText;
    const untilMs = text === ackText ? Infinity : message.arrivedAtMs + this.request.ackWaitMs;
    const isSent = this.send(message.reply, text, untilMs);
    this.requests.settled(message);
    return isSent;
  }

  extend(message: JetStreamMessage): Promise<boolean> {
    if (!this.sendInProgress(message)) return Promise.resolve(false);
    this.extending ??= { messages: [], confirmed: this.confirmExtensions() };
    this.extending.messages.push(message);
    return this.extending.confirmed;
  }

  sendInProgress({ reply, isNakked }: JetStreamMessage): boolean {
    // It is never buffered: by the time it is sent, another member may have the event.
    return !isNakked && !this.isClosed && this.host.isReady() && this.send(reply, inProgressText);
  }

  /** Call it when the connection is lost. Naks then wait for `flushBufferedAcks()`, when the other members are known. */
  detach(): void {
    // A pinned client keeps its order with naks, so they must not wait.
    this.isDetached = this.request.singleActive !== true;
  }

  /** Call it when another member has made the server redeliver all unacked events. */
  expireAckWaits(): void {
    this.expiredUntilMs = this.host.clock.nowMs() + this.request.ackWaitMs;
  }

  flushBufferedAcks(): void {
    this.isDetached = false;
    this.expiredUntilMs = Math.max(this.expiredUntilMs, this.host.clock.nowMs());
    for (const [reply, text, untilMs] of this.bufferedAcks.splice(0)) this.send(reply, text, untilMs);
  }

  /** Naks the unacked events and returns their number. Nothing is sent afterwards. */
  close(): number {
    this.isClosed = true;
    this.flushBufferedAcks();
    this.confirmations.close();
    const unacked = this.requests.takeUnacked();
    for (const { reply } of unacked) this.send(reply, nakText);
    return unacked.length;
  }

  private getAckDelay(): AckDelay {
    if (this.request.mayDelayAck?.() === true) return 'command';
    return this.request.isRunningWaves?.() === true ? 'wave' : 'none';
  }

  /**
   * Confirms the in-progress acks of this tick with one round trip: it waits until they are sent, and resends one of them
   * as a request. The server processes acks in order, so its reply also confirms the earlier ones.
   */
  private async confirmExtensions(): Promise<boolean> {
    await Promise.resolve();
    const reply = this.extending?.messages.find(({ isNakked }) => !isNakked)?.reply;
    this.extending = undefined;
    if (reply === undefined) return false;
    try {
      await this.host.connection()?.request(reply, inProgressText, { timeout: this.request.ackWaitMs });
      return true;
    } catch {
      return false;
    }
  }

  /** @param untilMs - for a nak, the end of the event's ack wait */
  private send(reply: string, text: Uint8Array, untilMs = Infinity): boolean {
    const connection = this.host.connection();
    if (connection === undefined || !this.host.isReady() || (this.isDetached && untilMs < Infinity)) {
      // An ack stays valid after a reconnect, since it belongs to the consumer and not to the connection.
      if (this.bufferedAcks.length < maxBufferedAcks) this.bufferedAcks.push([reply, text, untilMs]);
      return true;
    }
    if (untilMs <= this.expiredUntilMs && (text === nakText || this.hasOtherMembers())) return true;
    try {
      connection.publish(reply, text);
      return true;
    } catch {
      return false;
    }
  }
}
