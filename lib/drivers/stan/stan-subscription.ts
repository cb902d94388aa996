import type { Message } from 'node-nats-streaming';

import type { DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { compareChannel } from '../../core/driver/same-channel.js';
import type { StanError } from '../../core/errors/base.js';
import {
  CloseTimeoutError,
  NotConnectedError,
  SessionLostError,
  StanClosedError,
  SubscribeTimeoutError,
} from '../../core/errors/connection.js';
import { MalformedMessageError } from '../../core/errors/delivery.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import type { StartAt } from '../../core/options/subscription.js';
import { afterAtMost, nsPerMs } from '../../core/util/clock.js';
import { hideInternals } from '../../core/util/hide-internals.js';
import { retainShape } from '../../core/util/kept-shapes.js';
import { GroupRecovery } from './group-recovery.js';
import type { MessageReceiver } from './inbound-messages.js';
import { createUnknownClientError } from './liveness.js';
import { LostAckDetector } from './lost-ack-detector.js';
import { MsgProto, varint, varintLength, writeVarint } from './msg-proto.js';
import type { OutboundCommands } from './outbound-commands.js';
import { probeChannel } from './probe-channel.js';
import { startReplyTimeout } from './reply-timeout.js';
import { classifyStanError } from './server-errors.js';
import { getErrorText, toErrorOptions, toSubscribeError } from './stan-error-mapping.js';
import type { StanSession } from './stan-session.js';
import type { StanSubscriptionObject } from './vendor-internals.js';

/** A subscription that outlives sessions: it resubscribes in each new one. */
export class StanSubscription implements DriverSubscription {
  private attachment: Attachment | undefined;
  private closing: Promise<void> | undefined;
  private attaching: { readonly session: StanSession; readonly done: Promise<void> } | undefined;
  /** The last session in which the server confirmed this subscription. */
  private lastSession: StanSession | undefined;
  /** When that session ended, or the subscription was closed. */
  private lostAtMs = 0;
  /** The newest event that was received. */
  private lastSequence = 0;
  private lastTimestampNs = 0;
  /** Only in a queue group without a durable. */
  private readonly recovery: GroupRecovery | undefined;

  constructor(
    readonly request: DriverSubscriptionRequest,
    private readonly onMessage: (message: DriverMessage) => void,
    private readonly options: ResolvedConnectionOptions,
    private readonly onClosed: (subscription: StanSubscription, problem: StanError | undefined) => void,
    private readonly scheduleFlush = (flush: () => Promise<void>): Promise<void> => flush(),
  ) {
    if (request.queueGroup === undefined || request.durableName !== undefined || !request.manualAck) return;
    this.recovery = new GroupRecovery(
      request,
      (plain, receive) => new StanSubscription(plain, receive, options, () => undefined),
      onMessage,
    );
  }

  /** Takes over the position of a closed subscription, so that the first attach is treated like a reconnect. */
  continueFrom(previous: StanSubscription): void {
    this.lastSession = previous.lastSession;
    this.lostAtMs = previous.lostAtMs;
    this.lastSequence = previous.lastSequence;
    this.lastTimestampNs = previous.lastTimestampNs;
    if (previous.recovery !== undefined) this.recovery?.continueFrom(previous.recovery);
  }

  isClosed(): boolean {
    return this.closing !== undefined;
  }

  isAttachedTo(session: StanSession): boolean {
    const attachment = this.attachment;
    return attachment?.session === session && attachment.isLive() && attachment.isReady;
  }

  /**
   * A server that is killed before it has flushed a durable's subscriber to disk sends that subscriber nothing after
   * its restart [STAN-DUR-5]. So this closes the durable unless the flush was confirmed. Resolves with true if it has
   * done so, and the caller must then attach it again.
   */
  async detachIfUnflushed(session: StanSession): Promise<boolean> {
    const { attachment, request } = this;
    if (request.durableName === undefined || attachment?.isFlushed === true || !this.isAttachedTo(session))
      return false;
    await this.attaching?.done;
    // The server would pass the events of running handlers to other members.
    await request.whenIdle?.();
    if (this.attachment !== attachment || !this.isAttachedTo(session)) return false;
    // The error is ignored, since a server that does not know the subscription rejects the request.
    await this.detach();
    return true;
  }

  /**
   * Makes one attempt to subscribe in this session; concurrent callers share it. After a timeout the subscription may
   * exist on the server, but cannot be closed without its ack inbox. The whole session is then ended, which removes it.
   */
  attach(session: StanSession): Promise<void> {
    if (this.attaching?.session === session) return this.attaching.done;
    const done = this.attachOnce(session).finally(() => {
      if (this.attaching?.done === done) this.attaching = undefined;
    });
    this.attaching = { session, done };
    return done;
  }

  async ping(): Promise<boolean> {
    return (await this.attachment?.session.ping()) === true;
  }

  close(): Promise<void> {
    const { lastSession } = this;
    if (lastSession !== undefined) this.lostAtMs = lastSession.endedAtMs ?? lastSession.clock.nowMs();
    if (this.request.isGroupPaused?.() === true) this.recovery?.markMissing(this.lostAtMs - 2 * this.request.ackWaitMs);
    void this.recovery?.close();
    this.closing ??= this.detach().then((problem) => this.onClosed(this, problem));
    return this.closing;
  }

  /** For a session that is about to close, which also removes an unconfirmed subscription from the server. */
  closeWithSession(): Promise<void> {
    if (this.attachment?.isReady !== true) this.attachment?.end();
    return this.close();
  }

  private receive(attachment: Attachment, bytes: Buffer, from: number, to: number): void {
    if (!attachment.isLive()) return;
    let message: StanDriverMessage;
    try {
      message = new StanDriverMessage(new MsgProto(bytes, from, to), attachment);
    } catch (error) {
      attachment.session.warn(
        new MalformedMessageError(attachment.subject, getErrorText(error), toErrorOptions(error)),
      );
      return;
    }
    if (message.sequence > this.lastSequence) {
      this.lastSequence = message.sequence;
      this.lastTimestampNs = message.timestampNs;
    }
    if (!message.redelivered) attachment.hasNewEvents = true;
    else if (attachment.lostAcks.recordRedelivery(message.sequence) && attachment.session.isReady()) {
      // The other subscriptions of the session were made at the same time, so they are likely to be affected too.
      const reason = `the server ignores the acks for "${attachment.subject}"`;
      attachment.session.fail(new SessionLostError(this.options.clientId, reason));
      return;
    }
    if (message.redelivered) message.isResumed = attachment.isResuming();
    this.recovery?.received(message.sequence, attachment.session.clock.nowMs());
    this.onMessage(message);
    if (!this.request.manualAck) message.ack();
  }

  private async attachOnce(session: StanSession): Promise<void> {
    const current = this.attachment;
    if (current?.session === session && current.isLive()) return current.confirmed;
    this.lostAtMs = current?.session.endedAtMs ?? this.lostAtMs;
    const { lastSession, request } = this;
    const startAt =
      lastSession === undefined ? request.startAt : await this.resolveResumePosition(session, lastSession);
    if (this.isClosed()) return undefined;
    const receiver: MessageReceiver = (bytes, from, to) => {
      this.receive(attachment, bytes, from, to);
      return true;
    };
    const native = session.subscribe(request, startAt, receiver);
    if (native === undefined) throw new NotConnectedError('subscribe');
    const attachment = new Attachment(session, native, request, this.recovery);
    this.attachment = attachment;
    attachment.confirmed = this.confirmation(attachment);
    await attachment.confirmed;
    if (this.isClosed()) return;
    if (request.durableName !== undefined) await this.flush(attachment);
    else await this.recovery?.start(session);
  }

  /**
   * Makes the server write a resumed durable to disk. It flushes a channel's subscriptions only when a new subscription
   * is created [STAN-DUR-5], so this opens a temporary one.
   */
  private flush(attachment: Attachment): Promise<void> {
    const { session } = attachment;
    // A flush must reach the server process that confirmed the durable. If it waits long in the queue, the server may
    // have restarted meanwhile, so a late flush does not count.
    const deadlineMs = session.clock.nowMs() + this.options.connectTimeoutMs / 2;
    return this.scheduleFlush(async () => {
      if (!attachment.isLive()) return;
      const isInTime = session.clock.nowMs() < deadlineMs;
      try {
        if (session.serverTraits.needsProbes) await probeChannel(session, this.request.subject, 'new');
        attachment.isFlushed = isInTime;
      } catch {
        // `detachIfUnflushed()` reopens the durable if the server restarts.
      }
    });
  }

  /**
   * `lastSession` is the last session that confirmed this subscription. Later sessions may have ended before it
   * resubscribed.
   */
  private async resolveResumePosition(session: StanSession, lastSession: StanSession): Promise<StartAt> {
    const { request } = this;
    const serverChanged = !session.isAtSameServerAs(lastSession);
    if (request.durableName !== undefined) {
      // The server uses the start position only if it has lost the durable.
      const startAt = request.resumeAt(serverChanged);
      return startAt === 'first' ? startAt : { agoMs: this.unservedMs(session) };
    }
    if (session === lastSession && !session.serverTraits.needsProbes) return request.resumeAt(false);
    const isAnother = await this.isAnotherChannel(session, serverChanged);
    if (isAnother) {
      this.lastSequence = 0;
      this.recovery?.clear();
    } else if (serverChanged)
      this.recovery?.markMissing(session.clock.nowMs() - this.unservedMs(session) - request.ackWaitMs);
    return request.resumeAt(isAnother);
  }

  /** The longest time for which events may have been missed or left unacked. */
  private unservedMs({ clock }: StanSession): number {
    const { pingIntervalMs, maxPingsOut } = this.options;
    return clock.nowMs() - this.lostAtMs + pingIntervalMs * maxPingsOut + this.request.ackWaitMs;
  }

  /**
   * Whether sequences may have started over, because the server has lost its store or deleted an inactive channel
   * (`-mi`). Fetches the last received sequence again: a new channel has a different event there, or none.
   */
  private async isAnotherChannel(session: StanSession, serverChanged: boolean): Promise<boolean> {
    const { lastSequence, lastTimestampNs, request } = this;
    // Outside a queue group it is safe to start over, since this process knows every event that was handled.
    if (lastSequence === 0 || (serverChanged && request.queueGroup === undefined)) return serverChanged;
    const waitMs = (serverChanged ? session.serverTraits.silenceMs : undefined) ?? this.options.connectTimeoutMs;
    const event = await probeChannel(session, request.subject, { sequence: lastSequence }, waitMs);
    const channel = compareChannel({ sequence: lastSequence, timestampNs: lastTimestampNs }, event);
    // A silent channel is new, or all of its events have expired. In both cases, starting over repeats nothing.
    return channel === 'unknown' ? serverChanged || event === undefined : channel === 'replaced';
  }

  private confirmation(attachment: Attachment): Promise<void> {
    const { session, native } = attachment;
    const { subject } = this.request;
    let isRejected = false;
    return new Promise((resolve, reject) => {
      const onTimeout = (error?: unknown): void => {
        // After the confirmation, a timeout belongs to a close request, which handles it. A request that NATS denied
        // for permissions also times out, and was already rejected.
        if (attachment.isReady || isRejected) return;
        const timeout = new SubscribeTimeoutError(subject, this.options.connectTimeoutMs, toErrorOptions(error));
        attachment.end();
        reject(timeout);
        session.fail(timeout);
      };
      const cancelTimeout = startReplyTimeout(session.clock, this.options.connectTimeoutMs, onTimeout);
      // When the vendor closes a connection, it forgets its requests, and emits none of the events below.
      const stopListening = session.onEnd((reason) => {
        cancelTimeout();
        reject(reason instanceof StanClosedError ? new StanClosedError('subscribe') : reason);
      });
      native.on('ready', () => {
        cancelTimeout();
        stopListening();
        this.lastSession = session;
        attachment.confirm();
        resolve();
      });
      native.on('timeout', onTimeout);
      native.on('error', (error: unknown) => {
        // After the confirmation, an error belongs to a close request.
        if (attachment.isReady) return;
        isRejected = true;
        cancelTimeout();
        stopListening();
        attachment.end();
        session.discard(native);
        reject(toSubscribeError(subject, this.options.clientId, error));
        if (classifyStanError('subscribe', getErrorText(error)) === 'session') {
          session.fail(createUnknownClientError(this.options.clientId), true);
        }
      });
    });
  }

  private async detach(): Promise<StanError | undefined> {
    const attachment = this.attachment;
    if (attachment === undefined || !attachment.isLive()) return undefined;
    attachment.end();
    // Without its ack inbox it cannot be closed: it would stay on the server and receive events that are never handled.
    if (!attachment.isReady) await attachment.confirmed.catch(() => undefined);
    if (!attachment.isReady) return undefined;
    if (attachment.session.isReady()) return this.requestClose(attachment);
    attachment.session.closeWhenReady(attachment.native);
    return undefined;
  }

  private requestClose({ native, session }: Attachment): Promise<StanError | undefined> {
    const timeoutMs = this.options.connectTimeoutMs;
    const what = `the subscription to "${this.request.subject}"`;
    return new Promise((resolve) => {
      const fail = (error: unknown): void => finish(new CloseTimeoutError(what, timeoutMs, toErrorOptions(error)));
      const cancelTimeout = afterAtMost(session.clock, timeoutMs + 100, () => fail(undefined));
      const finish = (problem: StanError | undefined): void => {
        cancelTimeout();
        resolve(problem);
      };
      native.on('closed', () => finish(undefined));
      native.on('timeout', fail);
      native.on('error', fail);
      native.close();
    });
  }
}

/** One subscription in one session. It ends with the session, or when it is closed. */
class Attachment implements MessageOrigin {
  private closed = false;
  /** True once the server has confirmed it. */
  isReady = false;
  /** True once the server has written this durable's new subscriber to disk. */
  isFlushed = false;
  hasNewEvents = false;
  /** Acks of messages that arrived before the confirmation; the server sends the two over different connections. */
  private earlyAcks: number[] = [];
  /** Settles with the server's response. */
  confirmed: Promise<void> = Promise.resolve();

  readonly subject: string;
  readonly lostAcks: LostAckDetector;

  private readonly createdAtMs: number;
  private acks: AckEncoder | undefined;

  constructor(
    readonly session: StanSession,
    readonly native: StanSubscriptionObject,
    private readonly request: DriverSubscriptionRequest,
    private readonly recovery: GroupRecovery | undefined,
  ) {
    this.subject = request.subject;
    this.createdAtMs = session.clock.nowMs();
    this.lostAcks = new LostAckDetector(request.ackWaitMs, session.clock);
  }

  isLive(): boolean {
    return !this.closed && this.session.isAlive();
  }

  /** A resumed durable gets its pending messages at once, and before any new one. */
  isResuming(): boolean {
    return !this.hasNewEvents && this.session.clock.nowMs() - this.createdAtMs < this.request.ackWaitMs / 10;
  }

  /** Receives no further messages and sends no further acks. */
  end(): void {
    this.closed = true;
    this.session.stopReceiving(this.native.inboxSub);
  }

  /** Call once the server has confirmed the subscription and assigned its ack inbox. */
  confirm(): void {
    this.isReady = true;
    const { earlyAcks: early } = this;
    this.earlyAcks = [];
    for (const sequence of early) this.sendAck(sequence);
  }

  sendAck(sequence: number, isRedelivered = false): boolean {
    this.request.onAck?.(sequence);
    this.recovery?.forget(sequence);
    if (!this.isLive()) return false;
    if (isRedelivered) this.lostAcks.recordAck(sequence);
    if (!this.isReady && this.native.ackInbox === undefined) {
      // At most `maxInFlight`. Without their acks the messages would be redelivered.
      this.earlyAcks.push(sequence);
      return true;
    }
    this.acks ??= this.makeEncoder();
    const commands = this.session.outbound();
    if (this.acks === undefined || commands === undefined) return false;
    this.acks.send(commands, sequence);
    return true;
  }

  /** `undefined` before the server's confirmation, which names the ack inbox. */
  private makeEncoder(): AckEncoder | undefined {
    const { ackInbox } = this.native;
    return ackInbox === undefined ? undefined : new AckEncoder(ackInbox, this.subject);
  }
}

export interface MessageOrigin {
  readonly subject: string;
  /** Sends an ack; false if it cannot reach the session that delivered the message. May throw. */
  sendAck(sequence: number, isRedelivered: boolean): boolean;
}

/** One delivery of a message. */
export class StanDriverMessage implements DriverMessage {
  readonly sequence: number;
  readonly timestampNs: number;
  isResumed = false;
  private view: Buffer | undefined = undefined;

  constructor(
    private readonly proto: MsgProto,
    private readonly origin: MessageOrigin,
  ) {
    this.sequence = proto.sequence;
    this.timestampNs = proto.timestampNs;
  }

  get subject(): string {
    return this.origin.subject;
  }

  get redelivered(): boolean {
    return this.proto.redelivered;
  }

  get redeliveryCount(): number {
    return this.proto.redeliveryCount;
  }

  get data(): Buffer {
    this.view ??= this.proto.data;
    return this.view;
  }

  get text(): string {
    return this.proto.text;
  }

  get headerText(): string {
    return this.proto.reply;
  }

  get native(): NativeMessage {
    return new NativeMessage(this, this.proto.crc32);
  }

  ack(): boolean {
    try {
      return this.origin.sendAck(this.sequence, this.redelivered);
    } catch {
      // The vendor throws if its connection has just been lost. The server redelivers the message.
      return false;
    }
  }
}

/** The vendor's `Message`, including the methods that its typings omit. Created only on demand. */
export class NativeMessage implements Message {
  static {
    hideInternals(this.prototype, ({ message: { subject, sequence, redeliveryCount } }) => ({
      subject,
      sequence,
      redeliveryCount,
    }));
  }

  constructor(
    private readonly message: Omit<DriverMessage, 'native'>,
    private readonly crc32: number,
  ) {}

  getSubject(): string {
    return this.message.subject;
  }

  getSequence(): number {
    return this.message.sequence;
  }

  getRawData(): Buffer {
    return Buffer.from(this.message.data);
  }

  getData(): string {
    return this.message.data.toString('utf8');
  }

  getTimestampRaw(): number {
    return this.message.timestampNs;
  }

  getTimestamp(): Date {
    return new Date(this.message.timestampNs / nsPerMs);
  }

  isRedelivered(): boolean {
    return this.message.redelivered;
  }

  getRedeliveryCount(): number {
    return this.message.redeliveryCount;
  }

  getCrc32(): number {
    return this.crc32;
  }

  ack(): void {
    this.message.ack();
  }
}

/** Protobuf field tags of `pb.Ack`: subject = 1 (string), sequence = 2 (uint64). Source: stan.go 0.10.4 pb/protocol.proto. */
const subjectTag = 0x0a;
const sequenceTag = 0x10;
const carriageReturn = 0x0d;
const lineFeed = 0x0a;

/**
 * Encodes the acks of one subscription in one session as complete NATS `PUB` commands. Hand-written because every
 * delivery needs one and only the sequence changes, whereas the vendor allocates several objects and copies for each.
 */
export class AckEncoder {
  private readonly fields: Buffer;
  /** The bytes before the sequence. They include the command's size, so there is one entry per length of a sequence. */
  private readonly heads: Buffer[] = [];

  constructor(
    private readonly ackInbox: string,
    subject: string,
  ) {
    const bytes = Buffer.from(subject);
    this.fields = Buffer.from([subjectTag, ...varint(bytes.length), ...bytes, sequenceTag]);
  }

  /** Sends the ack of one message. */
  send(to: OutboundCommands, sequence: number): void {
    const length = varintLength(sequence);
    const head = (this.heads[length] ??= this.createHead(length));
    const at = to.reserve(head.length + length + 2);
    const { bytes } = to;
    bytes.set(head, at);
    const end = writeVarint(bytes, at + head.length, sequence);
    bytes[end] = carriageReturn;
    bytes[end + 1] = lineFeed;
    to.send();
  }

  private createHead(sequenceLength: number): Buffer {
    const { ackInbox, fields } = this;
    return Buffer.concat([Buffer.from(`PUB ${ackInbox} ${fields.length + sequenceLength}\r\n`), fields]);
  }
}

/** A message with sequence 1 and a realistic timestamp, which V8 represents differently from a small integer. */
const example = Buffer.from([0x08, 0x01, 0x28, 0x80, 0x80, 0x90, 0xbb, 0xad, 0xd6, 0xe4, 0xc1, 0x17]);
retainShape(new StanDriverMessage(new MsgProto(example, 0, example.length), { subject: '', sendAck: () => false }));
