import type { DriverMessage } from '../driver/driver.js';
import { describeCauses } from '../errors/cause-chain.js';
import { describeError } from '../errors/describe.js';
import { decodeJson } from '../payload/decoder.js';
import {
  decodeHeaders,
  dueTimeField,
  encodeHeaders,
  findDueTime,
  isHeaderName,
  plainDueTimeField,
  readDueTime,
} from '../payload/headers.js';
import { nsPerMs } from '../util/clock.js';

/**
 * A message on a dead-letter subject: a failed event with its original payload, as JSON.
 * @publicApi
 */
export interface DeadLetter {
  readonly version: 1;
  /** The subject and sequence of the original event. */
  readonly subject: string;
  readonly sequence: number;
  /** When the server stored the event, ISO 8601. */
  readonly timestamp: string;
  /** The same in nanoseconds, as `inbox: { id: 'delivery' }` records it. Absent in dead letters of earlier releases. */
  readonly timestampNs?: string | undefined;
  /** The number of failed deliveries. */
  readonly deliveries: number;
  /** When the event was dead-lettered, ISO 8601. */
  readonly failedAt: string;
  readonly error: { readonly name: string; readonly message: string; readonly stack?: string };
  /** The handler's method name, if known. */
  readonly handler: string;
  /** The service: its queue group, else its durable name, else its client id. */
  readonly service: string;
  readonly clientId: string;
  /**
   * The handler's subscription. A replay finds the handler by it, even if the class was renamed or minified. Absent in
   * dead letters of earlier releases, and for handlers without a queue group or durable.
   */
  readonly subscription?: DeadLetterSubscription | undefined;
  /** The event's headers, if it has any; a replay restores them. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** When a delayed event with an id was due; a replay restores it. Unit: milliseconds since 1970. */
  readonly dueAtMs?: number | undefined;
  /** Like `dueAtMs`, for a `@StanCron` run or a delayed event without its own id. */
  readonly plainDueAtMs?: number | undefined;
  /** The original bytes; text stays readable. */
  readonly payload: { readonly encoding: 'utf8' | 'base64'; readonly data: string };
}

/**
 * Identifies a handler among a service's handlers for the same subject.
 * @publicApi
 */
export interface DeadLetterSubscription {
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
  /** The subject of the handler, if it is a pattern. */
  readonly pattern?: string | undefined;
}

/** The failure details stored in a dead letter. */
export interface DeadLetterInfo extends Pick<
  DeadLetter,
  'handler' | 'service' | 'clientId' | 'deliveries' | 'subscription'
> {
  readonly error: unknown;
}

export function createDeadLetter(message: Omit<DriverMessage, 'ack'>, info: DeadLetterInfo): DeadLetter {
  const { handler, service, clientId, deliveries, error, subscription } = info;
  const dueAtMs = readDueTime(message.headerText);
  const plainDueAtMs = dueAtMs === undefined ? findDueTime(message.headerText) : undefined;
  return {
    version: 1,
    subject: message.subject,
    sequence: message.sequence,
    timestamp: new Date(message.timestampNs / nsPerMs).toISOString(),
    timestampNs: message.timestampNs.toFixed(0),
    deliveries,
    failedAt: new Date().toISOString(),
    error: describeWithCauses(error),
    handler,
    service,
    clientId,
    ...toSubscriptionField(subscription),
    ...toHeadersField(message.headerText),
    ...(dueAtMs !== undefined && { dueAtMs }),
    ...(plainDueAtMs !== undefined && { plainDueAtMs }),
    payload: encodePayload(message.data),
  };
}

function describeWithCauses(error: unknown): DeadLetter['error'] {
  const description = describeError(error);
  if (description.stack === undefined) return description;
  return { ...description, stack: [description.stack, ...describeCauses(error)].join(causePrefix) };
}

/** Precedes each cause at the end of a dead letter's stack. */
export const causePrefix = '\n    Caused by: ';

function toSubscriptionField({ queueGroup, durableName, pattern }: DeadLetterSubscription = {}): Pick<
  DeadLetter,
  'subscription'
> {
  if (queueGroup === undefined && durableName === undefined) return {};
  return { subscription: { queueGroup, durableName, ...(pattern !== undefined && { pattern }) } };
}

/** Whether a dead letter came from this subscription. False if it does not name one. */
export function isFromSubscription(
  deadLetter: DeadLetter,
  { queueGroup, durableName }: DeadLetterSubscription,
): boolean {
  // The field is not validated: an invalid value from another program must not make the dead letter unreadable.
  const from = deadLetter.subscription as Partial<Record<keyof DeadLetterSubscription, unknown>> | null | undefined;
  if (from === undefined || from === null || (queueGroup ?? durableName) === undefined) return false;
  return from.queueGroup === queueGroup && from.durableName === durableName;
}

export function encodePayload(bytes: Buffer): DeadLetter['payload'] {
  const text = bytes.toString('utf8');
  // Store as UTF-8 only if the bytes round-trip.
  return Buffer.from(text, 'utf8').equals(bytes)
    ? { encoding: 'utf8', data: text }
    : { encoding: 'base64', data: bytes.toString('base64') };
}

/** Omits the property if there are no headers. */
export function toHeadersField(headerText: string): Pick<DeadLetter, 'headers'> {
  const headers = decodeHeaders(headerText);
  return headers.size === 0 ? {} : { headers: Object.fromEntries(headers) };
}

/**
 * The original bytes of the event.
 * @publicApi
 */
export function decodePayload(payload: DeadLetter['payload']): Buffer {
  return Buffer.from(payload.data, payload.encoding);
}

export function encodeDeadLetter(deadLetter: DeadLetter): Buffer {
  return Buffer.from(JSON.stringify(deadLetter), 'utf8');
}

/**
 * Reads a dead letter; returns undefined for other bytes.
 * @publicApi
 */
export function parseDeadLetter(bytes: Uint8Array): DeadLetter | undefined {
  try {
    const value: unknown = decodeJson(bytes);
    return isDeadLetter(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Version 2 is for dead letters that do not fit in one message: see `dead-letter-parts.ts`. */
export const newestDeadLetterVersion = 2;

/** Returns the format version of a dead letter written by a newer release; otherwise `undefined`. */
export function newerDeadLetterVersion(bytes: Uint8Array): number | undefined {
  try {
    const value = decodeJson(bytes) as Partial<Record<keyof DeadLetter, unknown>> | null | undefined;
    const version = value?.version;
    return typeof version === 'number' && version > newestDeadLetterVersion && typeof value?.subject === 'string'
      ? version
      : undefined;
  } catch {
    return undefined; // not JSON
  }
}

function isDeadLetter(value: unknown): value is DeadLetter {
  if (typeof value !== 'object' || value === null) return false;
  const deadLetter = value as Partial<Record<keyof DeadLetter, unknown>>;
  return (
    deadLetter.version === 1 &&
    stringFields.every((name) => typeof deadLetter[name] === 'string') &&
    typeof deadLetter.sequence === 'number' &&
    typeof deadLetter.deliveries === 'number' &&
    !Number.isNaN(Date.parse(deadLetter.timestamp as string)) &&
    isErrorDescription(deadLetter.error) &&
    isHeaders(deadLetter.headers) &&
    isPayload(deadLetter.payload)
  );
}

const stringFields = ['subject', 'timestamp', 'failedAt', 'handler', 'service', 'clientId'] as const;

function isErrorDescription(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const { name, message, stack } = value as Partial<Record<keyof DeadLetter['error'], unknown>>;
  return typeof name === 'string' && typeof message === 'string' && (stack === undefined || typeof stack === 'string');
}

function isHeaders(value: unknown): boolean {
  if (value === undefined) return true;
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  return Object.values(value).every((text) => typeof text === 'string');
}

function isPayload(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const { encoding, data } = value as { encoding?: unknown; data?: unknown };
  return (encoding === 'utf8' || encoding === 'base64') && typeof data === 'string';
}

/**
 * The subject on which a service receives dead letters that are replayed to their handler.
 * @publicApi
 */
export function replaySubject(deadLetterSubject: string): string {
  return `${deadLetterSubject}${replaySuffix}`;
}

const replaySuffix = '.replay';

/** The inverse of `replaySubject()`; `undefined` for any other subject. */
export function replayedSubject(subject: string): string | undefined {
  return subject.endsWith(replaySuffix) ? subject.slice(0, -replaySuffix.length) : undefined;
}

/**
 * Encodes the original headers for a replay, skipping invalid ones that another program may have written.
 * @throws InvalidHeadersError (STAN_INVALID_HEADERS) if they are too long
 */
export function originalHeaderText({ subject, headers = {}, dueAtMs, plainDueAtMs }: DeadLetter): string {
  const fields = new Map(Object.entries(headers).filter(([name]) => isHeaderName(name)));
  if (Number.isSafeInteger(dueAtMs)) fields.set(dueTimeField, String(dueAtMs));
  if (Number.isSafeInteger(plainDueAtMs)) fields.set(plainDueTimeField, String(plainDueAtMs));
  return encodeHeaders(subject, fields);
}

/** Restores the original message from a dead letter: subject, sequence, timestamp and payload. */
export function originalMessage(deadLetter: DeadLetter, message: DriverMessage): Omit<DriverMessage, 'ack'> {
  return {
    subject: deadLetter.subject,
    sequence: deadLetter.sequence,
    timestampNs: getTimestampNs(deadLetter),
    redelivered: true,
    redeliveryCount: deadLetter.deliveries,
    data: decodePayload(deadLetter.payload),
    headerText: originalHeaderText(deadLetter),
    native: message.native,
  };
}

/** Ignores a `timestampNs` that is invalid or disagrees with `timestamp`, since another program may have changed either. */
function getTimestampNs({ timestamp, timestampNs }: DeadLetter): number {
  const timeMs = Date.parse(timestamp);
  const exactNs = typeof timestampNs === 'string' ? Number(timestampNs) : NaN;
  return Math.trunc(exactNs / nsPerMs) === timeMs ? exactNs : timeMs * nsPerMs;
}

/** When a replay fails, stores the original event with the new cause instead of nesting one dead letter in another. */
export function unwrapFailedReplay(failed: DeadLetter): DeadLetter {
  const original = parseDeadLetter(decodePayload(failed.payload));
  if (original === undefined) return failed;
  const { subject, sequence, timestamp, timestampNs, handler, subscription, headers, dueAtMs, payload } = original;
  return {
    ...failed,
    subject,
    sequence,
    timestamp,
    timestampNs,
    handler,
    subscription,
    headers,
    dueAtMs,
    plainDueAtMs: original.plainDueAtMs,
    payload,
    deliveries: original.deliveries + failed.deliveries,
  };
}

/**
 * Marks a dead letter as done, on the dead-letter channel itself, since STAN deletes no messages. Sequences are those
 * of the dead-letter channel.
 */
export interface DoneMarker {
  readonly version: 1;
  readonly kind: 'done';
  readonly sequence: number;
  /** Identifies the dead letter if a migration has given it another sequence. Absent in markers of earlier releases. */
  readonly digest?: string | undefined;
  readonly action: DoneAction;
  /** The subject that the event was replayed to. */
  readonly to?: string;
  /** The last sequence of the queue before the replay. Absent in markers of earlier releases. */
  readonly after?: number | undefined;
  /** True if its payload was changed before it was sent. */
  readonly isEdited?: boolean;
  /** The edited payload, unless it is too large. Absent in markers of earlier releases. */
  readonly payload?: DeadLetter['payload'] | undefined;
  /** When, ISO 8601. */
  readonly at: string;
  /** Who, as `user@host`. */
  readonly by: string;
}

export type DoneAction = 'replayed' | 'dropped';

export function encodeDoneMarker(marker: DoneMarker): Buffer {
  return Buffer.from(JSON.stringify(marker), 'utf8');
}

/** Reads a marker; returns undefined for other bytes. */
export function parseDoneMarker(bytes: Uint8Array): DoneMarker | undefined {
  try {
    const value: unknown = decodeJson(bytes);
    if (!isDoneMarker(value)) return undefined;
    // A malformed optional field must not reopen the dead letter.
    return value.payload === undefined || isPayload(value.payload) ? value : { ...value, payload: undefined };
  } catch {
    // Not JSON, so not a marker. The command lists such messages as unreadable.
    return undefined;
  }
}

function isDoneMarker(value: unknown): value is DoneMarker {
  if (typeof value !== 'object' || value === null) return false;
  const { version, kind, sequence, action, at, by } = value as Partial<Record<keyof DoneMarker, unknown>>;
  const isKnownAction = action === 'replayed' || action === 'dropped';
  return (
    version === 1 &&
    kind === 'done' &&
    Number.isInteger(sequence) &&
    isKnownAction &&
    typeof at === 'string' &&
    typeof by === 'string'
  );
}
