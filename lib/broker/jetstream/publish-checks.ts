import { parseGoDuration } from '../../core/options/durations.js';
import { overlaps } from '../../core/options/subject-patterns.js';
import { isValidLiteralSubject } from '../nats/subject.js';
import { getHeader } from './headers.js';
import type { HeaderBlock } from './headers.js';
import { getStoredSize } from './message-log.js';
import type { MessageLog } from './message-log.js';
import { RequestError, unsupported } from './request-error.js';
import type { StreamConfig } from './stream-config.js';

/** A message before it is stored. */
export interface IncomingMessage {
  readonly subject: string;
  readonly headers: HeaderBlock;
  readonly data: Buffer;
  /** The client's connection name; empty for the server itself. */
  readonly publisher: string;
}

export const headerNames = {
  id: 'Nats-Msg-Id',
  ttl: 'Nats-TTL',
  rollup: 'Nats-Rollup',
  expectedStream: 'Nats-Expected-Stream',
  expectedSequence: 'Nats-Expected-Last-Sequence',
  expectedId: 'Nats-Expected-Last-Msg-Id',
  expectedOnSubject: 'Nats-Expected-Last-Subject-Sequence',
  schedule: 'Nats-Schedule',
  scheduleTarget: 'Nats-Schedule-Target',
  scheduleTtl: 'Nats-Schedule-TTL',
  scheduleNext: 'Nats-Schedule-Next',
  scheduler: 'Nats-Scheduler',
  source: 'Nats-Stream-Source',
  marker: 'Nats-Marker-Reason',
} as const;

/** Headers of features that only a real server has. */
const unsupportedHeaders = ['Nats-Batch-Id', 'Nats-Incr', 'Nats-Schedule-Source', 'Nats-Schedule-Time-Zone'] as const;
/**
 * Validates the headers against the stream's configuration.
 * @throws RequestError
 */
export function checkHeaders({ subject, headers }: IncomingMessage, config: StreamConfig): void {
  if (config.sealed) throw new RequestError(400, 10_109, 'invalid operation on sealed stream');
  if (headers.length === 0) return;
  const unknown = unsupportedHeaders.find((name) => getHeader(headers, name) !== undefined);
  if (unknown !== undefined) throw unsupported(`the header ${unknown}`);
  if (getHeader(headers, headerNames.source) !== undefined)
    throw new RequestError(400, 10_227, 'message stream source header is not allowed');
  if (getHeader(headers, headerNames.ttl) !== undefined && config.allow_msg_ttl !== true)
    throw new RequestError(400, 10_166, 'per-message TTL is disabled');
  const rollup = getHeader(headers, headerNames.rollup);
  if (rollup !== undefined && !config.allow_rollup_hdrs) throw new RequestError(500, 10_111, 'rollup not permitted');
  if (getHeader(headers, headerNames.schedule) !== undefined) checkSchedule(subject, headers, config);
  else if (getHeader(headers, headerNames.scheduler) !== undefined)
    throw new RequestError(400, 10_212, 'message schedules invalid scheduler');
}

function checkSchedule(subject: string, headers: HeaderBlock, config: StreamConfig): void {
  if (config.allow_msg_schedules !== true) throw new RequestError(400, 10_188, 'message schedules is disabled');
  parseDueMs(headers);
  const target = getHeader(headers, headerNames.scheduleTarget) ?? '';
  const isKnown = (config.subjects ?? []).some((one) => overlaps(one, target));
  if (!isValidLiteralSubject(target) || target === subject || !isKnown)
    throw new RequestError(400, 10_190, 'message schedules target is invalid');
  const ttl = getHeader(headers, headerNames.scheduleTtl);
  if (ttl !== undefined && config.allow_msg_ttl !== true)
    throw new RequestError(400, 10_166, 'per-message TTL is disabled');
  if (ttl !== undefined) parseTtlMs(ttl);
}

/**
 * Checks the `Nats-Expected-*` headers.
 * @throws RequestError
 */
export function checkExpected(
  headers: HeaderBlock,
  { name, lastSequence, lastId, getLastOnSubject }: StreamPosition,
): void {
  if (headers.length === 0) return;
  const stream = getHeader(headers, headerNames.expectedStream);
  if (stream !== undefined && stream !== name) throw new RequestError(400, 10_060, 'expected stream does not match');
  const sequence = getHeader(headers, headerNames.expectedSequence);
  if (sequence !== undefined && Number(sequence) !== lastSequence)
    throw new RequestError(400, 10_071, `wrong last sequence: ${lastSequence}`);
  const id = getHeader(headers, headerNames.expectedId);
  if (id !== undefined && id !== lastId) throw new RequestError(400, 10_070, `wrong last msg ID: ${lastId}`);
  const onSubject = getHeader(headers, headerNames.expectedOnSubject);
  if (onSubject === undefined) return;
  const last = getLastOnSubject(getHeader(headers, `${headerNames.expectedOnSubject}-Subject`));
  if (Number(onSubject) !== last) throw new RequestError(400, 10_071, `wrong last sequence: ${last}`);
}

/** The state that optimistic concurrency control compares with. */
interface StreamPosition {
  readonly name: string;
  readonly lastSequence: number;
  /** Of the last message that had an id. */
  readonly lastId: string;
  /** The last sequence of a subject, by default that of the message; 0 if it has none. */
  readonly getLastOnSubject: (subject: string | undefined) => number;
}

/**
 * Enforces `max_msg_size`, and the limits of a stream with `discard: new`.
 * @throws RequestError
 */
export function checkCapacity(
  incoming: IncomingMessage,
  { config: limits, log }: { config: StreamConfig; log: MessageLog },
): void {
  const { max_msg_size: maxMessageSize, discard, max_msgs: maxMessages, max_bytes: maxBytes, ...config } = limits;
  const { subject, headers, data } = incoming;
  if (maxMessageSize > 0 && headers.length + data.length > maxMessageSize)
    throw new RequestError(400, 10_054, 'message size exceeds maximum allowed');
  if (discard !== 'new') return;
  const exceeded = (reason: string): RequestError => new RequestError(503, 10_077, `maximum ${reason} exceeded`);
  const perSubject = config.max_msgs_per_subject;
  const isSubjectFull = perSubject > 0 && log.getSequences(subject).size >= perSubject;
  if (isSubjectFull && config.discard_new_per_subject === true) throw exceeded('messages per subject');
  // The subject's oldest message is discarded instead.
  if (isSubjectFull) return;
  if (maxMessages > 0 && log.count >= maxMessages) throw exceeded('messages');
  if (maxBytes > 0 && log.bytes + getStoredSize(incoming) > maxBytes) throw exceeded('bytes');
}

/**
 * The due time in the `Nats-Schedule` header.
 * @throws RequestError
 */
export function parseDueMs(headers: HeaderBlock): number {
  const pattern = getHeader(headers, headerNames.schedule) ?? '';
  const [, time] = /^@at (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d))$/.exec(pattern) ?? [];
  if (time !== undefined) return Date.parse(time);
  if (/^@|^\S+( \S+){5}$/.test(pattern) && !pattern.startsWith('@at')) throw unsupported(`the schedule "${pattern}"`);
  throw new RequestError(400, 10_189, 'message schedules pattern is invalid');
}

/** Accepts `never`, a Go duration, or a number of seconds. */
export function parseTtlMs(text: string): number {
  if (text.toLowerCase() === 'never') return Infinity;
  const ms = /^\d+$/.test(text) ? Number(text) * 1_000 : parseGoDuration(text);
  if (ms === undefined || ms < 1_000) throw new RequestError(400, 10_165, 'invalid per-message TTL');
  return Math.floor(ms / 1_000) * 1_000;
}
