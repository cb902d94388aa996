import type { PublishAttemptDone, PublishSchedule, StreamRouter } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import { NotConnectedError } from '../../../core/errors/connection.js';
import { errorText } from '../../../core/errors/describe.js';
import { PayloadTooLargeError, PublishRefusedError } from '../../../core/errors/publish.js';
import { queueMicrotask, systemClock } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { EncodedData } from '../../../core/util/encoded-data.js';
import { WarningFilter } from '../../../core/util/warning-filter.js';
import { OpenAttempts } from '../../shared/open-attempts.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { JetStreamWire } from '../connection/outbound-commands.js';
import { rawHeaders } from '../connection/vendor-internals.js';
import type { NatsConnection, NatsMessage } from '../connection/vendor-internals.js';
import type { DelayedEvents } from '../delayed/delayed-events.js';
import { toLateReplacementError } from '../delayed/pending-schedules.js';
import { createScheduleHeaders, formatTtl } from '../delayed/schedule.js';
import { toScheduleSubject } from '../streams/delayed-subjects.js';
import { parseJsonObject } from '../connection/jetstream-api.js';
import type { JetStreamStreams } from '../streams/jetstream-streams.js';
import { headersName, messageIdName, toHeaderLines, ttlName } from '../nats-headers.js';
import type { KnownStream } from '../streams/stream-cache.js';
import type { PubAck } from '../streams/ack-source.js';
import { extractEncodedId, toMessageId } from './message-id.js';
import type { Publish, SendOptions } from './publish.js';
import { toLookupError, toNoRespondersError, toPlainHeadersWarning, toPublishError } from './publish-errors.js';
import { WaitingPublishes } from './waiting-publishes.js';

/** The size of an `HPUB`'s headers with the longest generated id, but without `Stan-Headers`. */
const headerOverheadBytes = 80;
const ownHeaderBytes = `${headersName}: \r\n`.length;
/** Room for the headers that replace a schedule, and for those that the server adds when it delivers one. */
const scheduleReserveBytes = 512;
const noData = new Uint8Array(0);
const noResponders = 503;
const zero = 0x30;
const nonAscii = /[\u0080-\uffff]/;

/** How long an error reply is held back in case the stream in our own domain still acks. */
const otherDomainWaitMs = 250;

/** Attempts without any reply are discarded after one to two such periods. */
const abandonAfterMs = 300_000;

interface PublisherHost {
  readonly streams: JetStreamStreams;
  readonly later: DelayedEvents;
  readonly clock: Clock;
  /** The prefix of all reply subjects, including the final dot. */
  readonly inbox: string;
  /** Makes generated message ids unique across processes. */
  readonly idPrefix: string;
  connection(): NatsConnection | undefined;
  /** Called after the lookup of a subject, with the reason if its stream does not accept publishes. */
  onLookup(subject: string, problem: StanError | undefined): void;
  onWarning(error: StanError): void;
}

/** Publishes over the core connection, with one reply inbox for all acks and no timer or promise per event. */
export class JetStreamPublisher implements StreamRouter {
  private readonly open = new OpenAttempts<Publish>();
  private readonly waiting: WaitingPublishes;
  private readonly inboxBytes: string;
  private wire: JetStreamWire | undefined;
  /** The start of the last command, up to the number in its reply subject, as a byte string. */
  private command = '';
  private commandSubject = '';
  private readonly warnings = new WarningFilter();
  /** The attempts that were open at an earlier time, and when they are discarded. */
  private abandon = { upTo: 0, atMs: 0 };

  constructor(private readonly host: PublisherHost) {
    this.inboxBytes = toByteString(host.inbox);
    this.waiting = new WaitingPublishes(host.streams, host.later, {
      send: (publish, stream) => this.send(publish, stream),
      onLookup: (subject, stream) => this.reportLookup(subject, stream),
    });
  }

  /** The largest payload if the server accepts messages of `limitBytes`. */
  static maxDataBytes(limitBytes: number, headerBytes: number): number {
    return limitBytes - headerOverheadBytes - (headerBytes === 0 ? 0 : ownHeaderBytes + headerBytes);
  }

  get version(): number {
    return this.host.streams.version;
  }

  getStream(subject: string): KnownStream | undefined {
    return this.host.streams.lastKnown(subject);
  }

  async lookUp(subject: string, schedule: PublishSchedule | undefined): Promise<StanError | undefined> {
    // nats-server 2.11 allows TTLs only if the stream was created with them.
    const settings = schedule?.ttlMs === undefined ? undefined : { allow_msg_ttl: true };
    try {
      this.reportLookup(subject, await this.host.streams.find(subject, settings));
      return undefined;
    } catch (error) {
      return toLookupError(subject, error);
    }
  }

  /** See `Driver.publish`. Call it only while connected. */
  publish(
    subject: string,
    data: EncodedData,
    done: PublishAttemptDone,
    headerText: string,
    id: number,
    isRepeated = false,
    schedule?: PublishSchedule,
  ): void {
    const messageId = `${this.host.idPrefix}.${id}`;
    const options = schedule === undefined ? undefined : toSendOptions(subject, schedule, messageId);
    // A delayed event replaces the schedule with the same id, so it must not be dropped as its duplicate.
    const eventId = headerText === '' || isRepeated || options?.isDelayed === true ? '' : extractEncodedId(headerText);
    const publish: Publish = { subject, stream: undefined, messageId, done, data, headerText, eventId, options };
    if (options !== undefined) {
      const maxBytes = this.maxDataBytes(headerText.length + Buffer.byteLength(options.headers));
      if (data.length > maxBytes) {
        const cause = new PayloadTooLargeError(subject, data.length, maxBytes);
        queueMicrotask(() => done({ outcome: 'not-sent', cause }, messageId));
        return;
      }
    }
    this.waiting.sendInOrder(publish);
  }

  /** Enables the fast path for sending. */
  use(wire: JetStreamWire): void {
    this.wire = wire;
  }

  /** Handles a plain ack without parsing JSON. Returns false for all other replies, which are rare. */
  onPlainAck({ bytes, subjectFrom, subjectTo, headersFrom, dataFrom, dataTo }: InboundMessage): boolean {
    if (headersFrom !== dataFrom) return false;
    const key = readNumber(bytes, subjectFrom + this.host.inbox.length, subjectTo);
    const publish = this.open.at(key);
    if (publish === undefined) return true;
    if (publish.options !== undefined || publish.stream?.acks.hasSentPlain(bytes, dataFrom, dataTo) !== true)
      return false;
    this.open.take(key);
    publish.done(undefined, publish.messageId);
    return true;
  }

  /** Handles any other reply. */
  onReply(message: NatsMessage): void {
    const { streams, later, inbox } = this.host;
    const key = Number(message.subject.slice(inbox.length));
    const publish = this.open.at(key);
    if (publish?.stream === undefined) return;
    const { subject, stream, messageId } = publish;
    const isDelayed = publish.options?.isDelayed === true;
    if (message.headers?.code === noResponders) {
      this.open.take(key);
      streams.forget(subject);
      if (isDelayed) later.forget(subject);
      publish.done({ outcome: 'refused', cause: toNoRespondersError(subject, stream) }, messageId);
      return;
    }
    const ack = parseJsonObject<PubAck>(message);
    // Another subscriber of the subject has replied; the stream's ack is still to come.
    if (ack === undefined || (ack.stream === undefined && ack.error?.code === undefined)) return;
    if (!stream.acks.hasSent(ack)) {
      if (isDelayed) later.forget(subject);
      else void this.settleIfRedirected(key, publish, stream, ack);
      return;
    }
    if (ack.error !== undefined && streams.mayExistInOtherDomain(stream)) {
      this.settleUnlessAcked(key, publish, ack);
      return;
    }
    stream.acks.learnFrom(message.data);
    this.settle(key, publish, ack);
  }

  /** Fails the oldest publish to a subject after a permissions violation; the server processes publishes in order. */
  rejectForbidden(subject: string, reason: string): void {
    this.host.streams.mappings.onForbidden(subject);
    const key = this.open.numbers().find((open) => getAddress(this.open.at(open)) === subject);
    const attempt = key === undefined ? undefined : this.open.take(key);
    const advice = "add the subject to the user's permissions to publish";
    const cause = new PublishRefusedError(subject, reason, { advice });
    attempt?.done({ outcome: 'refused', cause }, attempt.messageId);
  }

  /** Discards attempts that have had no reply for minutes. With a stream that never acks, they would pile up. */
  discardAbandoned(): void {
    const nowMs = this.host.clock.nowMs();
    if (nowMs < this.abandon.atMs) return;
    const keys = this.open.numbers();
    const abandoned = keys.filter((key) => key <= this.abandon.upTo).flatMap((key) => this.open.take(key) ?? []);
    this.abandon = { upTo: keys.at(-1) ?? 0, atMs: nowMs + abandonAfterMs };
    const cause = new NotConnectedError('get the ack of a publish');
    queueMicrotask(() => {
      for (const { done, messageId } of abandoned) done({ outcome: 'unknown', cause }, messageId);
    });
  }

  /** Fails all open attempts in the order of sending, because no reply will come. */
  failAll(cause: StanError): void {
    const sent = this.open.numbers().flatMap((key) => this.open.take(key) ?? []);
    const unsent = this.waiting.takeAll();
    for (const { done, messageId } of sent) done({ outcome: 'unknown', cause }, messageId);
    for (const { done, messageId } of unsent) done({ outcome: 'not-sent', cause }, messageId);
  }

  private send(publish: Publish, stream: KnownStream): void {
    const { subject, data, headerText, options } = publish;
    const messageId = publish.eventId === '' ? publish.messageId : this.applyEventId(publish, stream);
    const plain = headerText === '' ? '' : this.getPlainHeaders(publish, stream, messageId);
    if (options?.isDelayed === true && !this.admit(publish, options, plain.length)) return;
    publish.stream = stream;
    // The attempt may stay open long after the ledger has released the event.
    publish.data = noData;
    publish.headerText = publish.eventId = '';
    const key = this.open.add(publish);
    const own = headerText === '' ? '' : `${headersName}: ${headerText}\r\n`;
    const extra = options === undefined ? '' : toByteString(options.headers + (options.replacement?.headers ?? ''));
    // The server's headers come first, because older servers stop at the first occurrence of a name, even in a value.
    const headers = `NATS/1.0\r\n${messageIdName}: ${messageId}\r\n${extra}${own}${plain}\r\n`;
    const address = options?.address ?? subject;
    if (address !== this.commandSubject) {
      this.commandSubject = address;
      this.command = `HPUB ${toByteString(address)} ${this.inboxBytes}`;
    }
    if (this.wire?.publish(`${this.command}${key} `, headers, data) === true) return;
    try {
      this.host
        .connection()
        ?.publish(address, data, { reply: `${this.host.inbox}${key}`, headers: rawHeaders(headers) });
    } catch (error) {
      // The connection was just lost, which the driver reports.
      this.open.take(key);
      const cause = new PublishRefusedError(subject, errorText(error), { retryable: true });
      queueMicrotask(() => publish.done({ outcome: 'not-sent', cause }, publish.messageId));
    }
  }

  /**
   * The event's headers as NATS header lines. They repeat `Stan-Headers`, so an event that fits only without them is
   * sent without them.
   */
  private getPlainHeaders({ subject, data, headerText, options }: Publish, stream: KnownStream, id: string): string {
    const lines = toHeaderLines(headerText);
    if (lines === '') return '';
    const scheduleBytes = options === undefined ? 0 : Buffer.byteLength(options.headers) + scheduleReserveBytes;
    const limitBytes = Math.min(this.host.connection()?.info?.max_payload ?? Infinity, stream.maxMessageBytes);
    const headerBytes = headerText.length + lines.length + id.length + scheduleBytes;
    if (data.length <= JetStreamPublisher.maxDataBytes(limitBytes, headerBytes)) return lines;
    if (this.warnings.allows()) this.host.onWarning(toPlainHeadersWarning(subject, limitBytes));
    return '';
  }

  /** Fails a delayed event that could be stored, but not delivered. */
  private admit(publish: Publish, { address }: SendOptions, plainBytes: number): boolean {
    const { subject, data, headerText, done, messageId } = publish;
    try {
      this.host.later.assertAdmitted(subject, address, data.length + headerText.length + plainBytes);
      return true;
    } catch (error) {
      queueMicrotask(() => done({ outcome: 'not-sent', cause: toLookupError(subject, error) }, messageId));
      return false;
    }
  }

  /** Derives the message id from the event's own id. Returns it as a byte string. */
  private applyEventId(publish: Publish, stream: KnownStream): string {
    const { subject, eventId, headerText, data } = publish;
    const id = toMessageId(eventId, subject, stream, this.host.streams.isNamedAfter(stream, subject));
    const bytes = toByteString(id);
    // The size limit leaves room for a generated id, but possibly not for a longer one.
    if (this.maxDataBytes(headerText.length) - bytes.length < data.length) return publish.messageId;
    publish.messageId = id;
    return bytes;
  }

  private maxDataBytes(headerBytes: number): number {
    return JetStreamPublisher.maxDataBytes(this.host.connection()?.info?.max_payload ?? Infinity, headerBytes);
  }

  private reportLookup(subject: string, stream: KnownStream): void {
    this.host.onLookup(subject, stream.isClosed ? toNoRespondersError(subject, stream) : undefined);
  }

  /** The reply of an unexpected stream counts if the subject was moved there, or if the server maps it there. */
  private async settleIfRedirected(key: number, publish: Publish, from: KnownStream, ack: PubAck): Promise<void> {
    const { streams } = this.host;
    const isMoved = (await streams.recheck(from, publish.subject))?.acks.hasSent(ack) === true;
    const isMapped = !isMoved && (await streams.isLocal(ack));
    if (this.open.at(key) !== publish) return;
    if (isMapped && ack.error !== undefined) this.settleUnlessAcked(key, publish, ack);
    else if (isMoved || isMapped) this.settle(key, publish, ack);
  }

  /** An error reply does not name its domain, so it may come from a stream of the same name in another one. */
  private settleUnlessAcked(key: number, publish: Publish, error: PubAck): void {
    systemClock.after(otherDomainWaitMs, () => {
      if (this.open.at(key) === publish) this.settle(key, publish, error);
    });
  }

  private settle(key: number, { subject, messageId, done, options }: Publish, ack: PubAck): void {
    this.open.take(key);
    // `{"seq":0,"duplicate":true}` means that the event is known, but not stored by a majority.
    if (ack.error !== undefined || ack.seq === undefined || ack.seq === 0)
      done(toPublishError(subject, ack), messageId);
    else if (ack.duplicate === true || options?.replacement?.isInTime() !== false)
      done(undefined, messageId, ack.duplicate);
    else done({ outcome: 'refused', cause: toLateReplacementError(subject) }, messageId);
  }
}

function toSendOptions(subject: string, { atMs, id, ttlMs }: PublishSchedule, messageId: string): SendOptions {
  const ttl = ttlMs === undefined ? undefined : formatTtl(ttlMs);
  const expires = ttl !== undefined;
  if (atMs === undefined)
    return { address: subject, isDelayed: false, scheduleId: undefined, expires, headers: `${ttlName}: ${ttl}\r\n` };
  const address = toScheduleSubject(subject, id ?? messageId);
  return { address, isDelayed: true, scheduleId: id, expires, headers: createScheduleHeaders(subject, atMs, ttl) };
}

function getAddress(publish: Publish | undefined): string | undefined {
  return publish?.options?.address ?? publish?.subject;
}

/** The UTF-8 bytes of a text with one character per byte, which is how commands are assembled. */
function toByteString(text: string): string {
  return nonAscii.test(text) ? Buffer.from(text).toString('latin1') : text;
}

/** The decimal number in a range of bytes, which must be digits. */
function readNumber(bytes: Uint8Array, from: number, to: number): number {
  let value = 0;
  for (let at = from; at < to; at += 1) value = value * 10 + (bytes[at] ?? 0) - zero;
  return value;
}
