import { errorText } from '../../../core/errors/describe.js';
import { OpenAttempts } from '../../shared/open-attempts.js';
import { queueMicrotask, systemClock } from '../../../core/clock.js';
import type { PublishAttemptDone, PublishAttemptError, PublishSchedule } from '../../../core/driver/driver.js';
import { PayloadTooLargeError, PublishRefusedError } from '../../../core/errors/publish.js';
import type { StanError } from '../../../core/errors/base.js';
import type { EncodedData } from '../../../core/encoded-data.js';
import { headersPrefix } from '../../../core/payload/headers.js';
import type { PubAck } from './ack-source.js';
import { classifyApiError } from '../connection/api-errors.js';
import { JetStreamApiError, parseJsonObject } from '../jetstream-api.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import { formatTtl, createScheduleHeaders, toScheduleSubject } from '../delayed/delayed-events.js';
import type { DelayedEvents } from '../delayed/delayed-events.js';
import type { JetStreamStreams, KnownStream } from '../jetstream-streams.js';
import type { JetStreamWire } from '../connection/outbound-commands.js';
import { rawHeaders } from '../connection/vendor-internals.js';
import type { NatsConnection, NatsMessage } from '../connection/vendor-internals.js';

/** An attempt without an ack. */
interface Publish {
  readonly subject: string;
  /** Where it was sent to; `undefined` as long as that is not known. */
  stream: KnownStream | undefined;
  /** The `Nats-Msg-Id`, by which the server recognizes duplicates. */
  messageId: string;
  readonly done: PublishAttemptDone;
  readonly data: EncodedData;
  readonly headerText: string;
  /** The id that the publisher gave the event; empty if there is none, or if the event must be stored again. */
  readonly eventId: string;
  readonly terms: SendOptions | undefined;
}

/** What a publisher asks for besides storing the event, as it is sent. */
interface SendOptions {
  /** Where the event waits if it goes out later; else its subject. */
  readonly address: string;
  readonly isDelayed: boolean;
  readonly expires: boolean;
  /** Each ends its line. */
  readonly headers: string;
}

/** The size of an `HPUB` without the data and our own header, with the longest id. */
const headerOverheadBytes = 80;
const ownHeaderBytes = 'Stan-Headers: \r\n'.length;
const zero = 0x30;
/** How many subjects have a cached command: an app may use a new subject for each event. */
const maxRememberedSubjects = 1_000;

/** How long a refusal waits for the ack of another JetStream. */
const otherDomainWaitMs = 250;

/** The header that holds an event's headers in their text form. */
export const headersName = 'Stan-Headers';

/** Publishes over the core connection: one reply inbox for all acks, no timer and no promise per event. */
export class JetStreamPublisher {
  private readonly open = new OpenAttempts<Publish>();
  private readonly waiting = new Map<string, Publish[]>();
  /** The beginning of each subject's command, up to the number in its reply subject; one character per byte. */
  private readonly commands = new Map<string, string>();
  private wire: JetStreamWire | undefined;

  /**
   * `inbox` ends with a dot; `idPrefix` makes the ids of this process unique. `onStream` is called for each subject whose stream
   * was looked for, and why its events have to wait, if they do.
   */
  constructor(
    private readonly streams: JetStreamStreams,
    private readonly later: DelayedEvents,
    private readonly connection: () => NatsConnection | undefined,
    private readonly inbox: string,
    private readonly idPrefix: string,
    private readonly onStream: (subject: string, whyWaiting: StanError | undefined) => void,
  ) {}

  /** The largest size of data if the server accepts `limitBytes`. */
  static maxDataBytes(limitBytes: number, headerBytes: number): number {
    return limitBytes - headerOverheadBytes - (headerBytes === 0 ? 0 : ownHeaderBytes + headerBytes);
  }

  /** See the port's `publish`; call it only while connected. */
  publish(
    subject: string,
    data: EncodedData,
    done: PublishAttemptDone,
    headerText: string,
    id: number,
    isRepeated = false,
    givenTerms?: PublishSchedule,
  ): void {
    const messageId = `${this.idPrefix}.${id}`;
    const terms = givenTerms === undefined ? undefined : toSendOptions(subject, givenTerms, messageId);
    // An event that waits replaces the one of its id, which must not make it a duplicate.
    const eventId = headerText === '' || isRepeated || terms?.isDelayed === true ? '' : extractEventId(headerText);
    const publish: Publish = { subject, stream: undefined, messageId, done, data, headerText, eventId, terms };
    if (terms !== undefined) {
      this.publishOnTerms(publish, terms);
      return;
    }
    const behind = this.waiting.get(subject);
    if (behind !== undefined) {
      behind.push(publish);
      return;
    }
    const stream = this.streams.known(subject);
    if (stream === undefined) this.sendOnceThereIsAStream(publish);
    else this.send(publish, stream);
  }

  private publishOnTerms(publish: Publish, terms: SendOptions): void {
    const { isDelayed: goesOutLater, headers } = terms;
    const { subject, data, headerText, done, messageId } = publish;
    const limitBytes = this.connection()?.info?.max_payload ?? Infinity;
    const maxBytes = JetStreamPublisher.maxDataBytes(limitBytes, headerText.length + headers.length);
    if (data.length > maxBytes) {
      const cause = new PayloadTooLargeError(subject, data.length, maxBytes);
      queueMicrotask(() => done({ outcome: 'not-sent', cause }, messageId));
      return;
    }
    const order = goesOutLater ? `${subject} later` : subject;
    const behind = this.waiting.get(order);
    const stream = this.knownFor(subject, terms);
    if (behind !== undefined) behind.push(publish);
    else if (stream !== undefined) this.send(publish, stream);
    else this.sendOnceThereIsAStream(publish, order, this.findFor(subject, terms));
  }

  private knownFor(subject: string, { isDelayed: goesOutLater, expires }: SendOptions): KnownStream | undefined {
    const expiring = expires ? this.streams.knownExpiring(subject) : undefined;
    if (expires && expiring === undefined) return undefined;
    return goesOutLater ? this.later.known(subject) : expiring;
  }

  /** An event for later that also expires needs a stream of its subject that lets events expire: another one would keep it for ever. */
  private async findFor(subject: string, { isDelayed: goesOutLater, expires }: SendOptions): Promise<KnownStream> {
    const expiring = expires ? await this.streams.findExpiring(subject) : undefined;
    return goesOutLater || expiring === undefined ? this.later.find(subject) : expiring;
  }

  /** Sets the faster way to send, which is used whenever it accepts an event. */
  use(wire: JetStreamWire): void {
    this.wire = wire;
  }

  /** Reads a plain ack without parsing JSON. Returns false for all other answers, which are rare. */
  onPlainAck({ bytes, subjectFrom, subjectTo, headersFrom, dataFrom, dataTo }: InboundMessage): boolean {
    if (headersFrom !== dataFrom) return false;
    const key = readNumber(bytes, subjectFrom + this.inbox.length, subjectTo);
    const publish = this.open.at(key);
    if (publish === undefined) return true;
    if (publish.stream?.acks.hasSentPlain(bytes, dataFrom, dataTo) !== true) return false;
    this.open.take(key);
    publish.done(undefined, publish.messageId);
    return true;
  }

  /** Handles any other answer. */
  onReply(message: NatsMessage): void {
    const key = Number(message.subject.slice(this.inbox.length));
    const publish = this.open.at(key);
    if (publish?.stream === undefined) return;
    const { subject, stream, messageId } = publish;
    if (message.headers?.code === noResponders) {
      this.open.take(key);
      this.streams.forget(subject);
      if (publish.terms?.isDelayed === true) this.later.forget(subject);
      publish.done(this.toNoRespondersError(subject, stream), messageId);
      return;
    }
    const ack = parseJsonObject<PubAck>(message);
    // Another subscriber of the subject may have answered. The stream's answer is still to come.
    if (ack === undefined || (ack.stream === undefined && ack.error?.code === undefined)) return;
    if (!stream.acks.hasSent(ack)) {
      if (publish.terms?.isDelayed === true) this.later.forget(subject);
      else void this.settleIfMoved(key, publish, stream, ack);
      return;
    }
    if (ack.error !== undefined && this.streams.mayExistInOtherDomain(stream)) {
      // It may be from a stream of the same name in another domain, and the ack still to come.
      systemClock.after(otherDomainWaitMs, () => {
        if (this.open.at(key) === publish) this.settle(key, publish, ack);
      });
      return;
    }
    stream.acks.learnFrom(message.data);
    this.settle(key, publish, ack);
  }

  /** The server has refused a publish because of permissions: the oldest to this subject, since it reads them in order. */
  rejectForbidden(subject: string, reason: string): void {
    const number = this.open.numbers().find((open) => getAddress(this.open.at(open)) === subject);
    const attempt = number === undefined ? undefined : this.open.take(number);
    const advice = "add the subject to the user's permissions to publish";
    const cause = new PublishRefusedError(subject, reason, { advice });
    attempt?.done({ outcome: 'refused', cause }, attempt.messageId);
  }

  /** The subjects of unanswered publishes. */
  unackedSubjects(): ReadonlySet<string> {
    return new Set(this.open.numbers().map((number) => this.open.at(number)?.subject ?? ''));
  }

  /** Fails all unanswered attempts in order of sending: no answer will come. */
  failAll(cause: StanError): void {
    const sent = this.open.numbers().flatMap((number) => this.open.take(number) ?? []);
    const unsent = [...this.waiting.values()].flat();
    this.waiting.clear();
    for (const { done, messageId } of sent) done({ outcome: 'unknown', cause }, messageId);
    for (const { done, messageId } of unsent) done({ outcome: 'not-sent', cause }, messageId);
  }

  /** `order` tells apart what is published in an order of its own. */
  private sendOnceThereIsAStream(
    first: Publish,
    order = first.subject,
    finding = this.streams.find(first.subject),
  ): void {
    const { subject } = first;
    const publishes = [first];
    this.waiting.set(order, publishes);
    const settle = (each: (publish: Publish) => void): void => {
      // If the connection was lost in the meantime, failAll() has reported them.
      if (this.waiting.get(order) !== publishes) return;
      this.waiting.delete(order);
      publishes.forEach(each);
    };
    finding.then(
      (stream) => {
        this.onStream(subject, stream.isClosed ? this.toNoRespondersError(subject, stream).cause : undefined);
        settle((publish) => this.send(publish, stream));
      },
      (error: unknown) => settle(({ done, messageId }) => done(toLookupError(subject, error), messageId)),
    );
  }

  /** Another stream has answered, which counts if the subject was moved there. */
  private async settleIfMoved(key: number, publish: Publish, from: KnownStream, ack: PubAck): Promise<void> {
    const stream = await this.streams.recheck(from, publish.subject);
    if (stream?.acks.hasSent(ack) === true && this.open.at(key) === publish) this.settle(key, publish, ack);
  }

  private settle(key: number, { subject, messageId, done }: Publish, ack: PubAck): void {
    this.open.take(key);
    // `{"seq":0,"duplicate":true}` means that the event is known, but not stored by a majority.
    if (ack.error === undefined && ack.seq !== undefined && ack.seq > 0) done(undefined, messageId, ack.duplicate);
    else done(toPublishError(subject, ack), messageId);
  }

  /** No stream took it. */
  private toNoRespondersError(subject: string, { name, isClosed, isMirror }: KnownStream): PublishAttemptError {
    let reason = 'no stream accepts it at the moment';
    if (isMirror) reason = `the stream "${name}" is a mirror: publish where the stream is that it copies`;
    else if (isClosed)
      reason = 'it is still being copied from STAN, and publishers can write to it after "nestjs-stan migrate open"';
    return { outcome: 'refused', cause: new PublishRefusedError(subject, reason, { retryable: !isMirror }) };
  }

  /** In a stream with several subjects, events with the same id on different subjects are not duplicates. */
  private idInStream({ subject, eventId, messageId, headerText, data }: Publish, stream: KnownStream): string {
    const id = stream.isNamedAfterSubject ? eventId : `${eventId}@${subject}`;
    const limitBytes = this.connection()?.info?.max_payload ?? Infinity;
    // `maxDataBytes` leaves room for our own id, but maybe not for a longer one.
    const isTooLong = JetStreamPublisher.maxDataBytes(limitBytes, headerText.length) - id.length < data.length;
    return isTooLong ? messageId : id;
  }

  private getCommand(subject: string): string {
    const known = this.commands.get(subject);
    if (known !== undefined) return known;
    if (this.commands.size >= maxRememberedSubjects) this.commands.clear();
    const command = Buffer.from(`HPUB ${subject} ${this.inbox}`).toString('latin1');
    this.commands.set(subject, command);
    return command;
  }

  private send(publish: Publish, stream: KnownStream): void {
    if (publish.eventId !== '') publish.messageId = this.idInStream(publish, stream);
    publish.stream = stream;
    const { subject, data, done, headerText, messageId, terms } = publish;
    const key = this.open.add(publish);
    const own = headerText === '' ? '' : `${headersName}: ${headerText}\r\n`;
    const headers = `NATS/1.0\r\nNats-Msg-Id: ${messageId}\r\n${own}${terms?.headers ?? ''}\r\n`;
    const address = terms?.address ?? subject;
    if (this.wire?.publish(`${this.getCommand(address)}${key} `, headers, data) === true) return;
    try {
      this.connection()?.publish(address, data, { reply: this.inbox + String(key), headers: rawHeaders(headers) });
    } catch (error) {
      // The connection has just been lost, which the driver reports.
      this.open.take(key);
      const reason = errorText(error);
      const cause = new PublishRefusedError(subject, reason, { retryable: true });
      queueMicrotask(() => done({ outcome: 'not-sent', cause }, messageId));
    }
  }
}

function toSendOptions(subject: string, { atMs, id, ttlMs }: PublishSchedule, messageId: string): SendOptions {
  const ttl = ttlMs === undefined ? undefined : formatTtl(ttlMs);
  const expires = ttl !== undefined;
  if (atMs === undefined) return { address: subject, isDelayed: false, expires, headers: `Nats-TTL: ${ttl}\r\n` };
  const address = toScheduleSubject(subject, id ?? messageId);
  return { address, isDelayed: true, expires, headers: createScheduleHeaders(subject, atMs, ttl) };
}

const getAddress = (publish: Publish | undefined): string | undefined => publish?.terms?.address ?? publish?.subject;

/** The decimal number in a range of bytes, which must be digits. */
function readNumber(bytes: Uint8Array, from: number, to: number): number {
  let value = 0;
  for (let at = from; at < to; at += 1) value = value * 10 + (bytes[at] ?? 0) - zero;
  return value;
}

/** What a refused publish means for the event. */
function toPublishError(subject: string, { error }: PubAck): PublishAttemptError {
  const {
    code = inProgress,
    err_code: errorCode = 0,
    description = 'it is not stored by a majority yet',
  } = error ?? {};
  const { kind: means, advice } = classifyApiError(errorCode, code, description);
  // An earlier attempt to publish the same event is being stored.
  const isInProgress = code === inProgress;
  const retryable = isInProgress || means === 'passes' || means === 'missing';
  const cause = new PublishRefusedError(subject, description, { retryable, mayBeStored: isInProgress, advice });
  return { outcome: isInProgress ? 'unknown' : 'refused', cause };
}

/** The failure of an event that was not sent because its subject has no stream. */
function toLookupError(subject: string, error: unknown): PublishAttemptError {
  const reason = errorText(error);
  const isKnown = error instanceof JetStreamApiError;
  const retryable = !isKnown || error.isTransient;
  const advice = isKnown ? error.classification.advice : undefined;
  return { outcome: 'not-sent', cause: new PublishRefusedError(subject, reason, { retryable, advice }) };
}

/** The status of an event that is being stored. */
const inProgress = 409;

/** The status if nothing subscribes to the subject. */
const noResponders = 503;

const idStart = `${headersPrefix}id=`;

/** The id that the publisher gave the event, in a form that is legal in a NATS header; empty if there is none. */
function extractEventId(headerText: string): string {
  // The id comes first, unless a hook of the app has set other headers.
  const id = headerText.startsWith(idStart)
    ? (/^[^&]*/.exec(headerText.slice(idStart.length))?.[0] ?? '')
    : (/&id=([^&]*)/.exec(headerText)?.[1] ?? '');
  if (!/[%+]/.test(id)) return id;
  const text = decodeURIComponent(id.replaceAll('+', ' '));
  return /^[!-~]+$/.test(text) ? text : id;
}
