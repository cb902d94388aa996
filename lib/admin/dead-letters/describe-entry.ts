import { decodePayload } from '../../core/dead-letters/dead-letter.js';
import type { DeadLetterDetails, DeadLetterSummary, StoredDeadLetter } from '../api/dead-letters.js';
import type { EventView } from '../shared/event-view.js';
import { redacted } from '../shared/secret-values.js';
import { describeUnreadable, getGroupId, toGroupLabel, toMaskedCause } from './dead-letter-entry.js';

export function toSummary(entry: StoredDeadLetter, view: EventView): DeadLetterSummary {
  const { queue, sequence, storedAt, bytes, deadLetter, done } = entry;
  const label = toGroupLabel(deadLetter);
  const common = { queue, sequence, state: done?.action ?? 'open', group: getGroupId(label) } as const;
  if (deadLetter === undefined) {
    const error = { ...label.error, message: describeUnreadable(bytes) };
    const failedAt = storedAt.toISOString();
    return { ...common, ...label, error, failedAt, service: '', eventSequence: 0, deliveries: 0, bytes: bytes.length };
  }
  const { service, handler, subject, deliveries, failedAt, headers = {}, payload } = deadLetter;
  const mask = view.maskDeadLetter(deadLetter);
  return {
    ...common,
    ...(done?.isEdited === true && { isEdited: true }),
    service,
    handler,
    subject,
    deliveries,
    failedAt,
    eventSequence: deadLetter.sequence,
    eventId: view.headers(headers, mask)['id'],
    bytes: Buffer.byteLength(payload.data, payload.encoding),
    error: toMaskedCause(deadLetter.error, mask),
  };
}

export function toDetails(entry: StoredDeadLetter, view: EventView): DeadLetterDetails {
  const { storedAt, deadLetter, done } = entry;
  const mask = view.maskDeadLetter(deadLetter);
  return {
    ...toSummary(entry, view),
    publishedAt: deadLetter?.timestamp ?? storedAt.toISOString(),
    stack: mask.error(deadLetter?.error.stack),
    headers: view.headers(deadLetter?.headers ?? {}, mask),
    payload: view.payload(getPayload(entry)),
    ...(done?.payload !== undefined && { editedPayload: view.payload(decodePayload(done.payload)) }),
    ...view.traceLink(deadLetter?.headers ?? {}),
    done: done === undefined ? undefined : { at: done.at, by: done.by, to: done.to },
  };
}

/** @param text - in lower case */
export function contains(entry: StoredDeadLetter, text: string, view: EventView): boolean {
  const { deadLetter } = entry;
  const mask = view.maskDeadLetter(deadLetter);
  const { name = '', message = '', cause } = deadLetter === undefined ? {} : toMaskedCause(deadLetter.error, mask);
  const bare = removeLayout(text);
  const has = (field = ''): boolean => {
    const lower = field.toLowerCase();
    return lower.includes(text) || removeLayout(lower).includes(bare);
  };
  return (
    [deadLetter?.subject, deadLetter?.handler].some((field) => has(field)) ||
    has(`${name}: ${message}${cause === undefined ? '' : ` (caused by ${cause})`}`) ||
    Object.values(view.headers(deadLetter?.headers ?? {}, mask)).some((value) => has(value)) ||
    has(view.data(getPayload(entry))?.toString())
  );
}

/** The page indents JSON, collapses the whitespace of errors, and shows a hidden value as a bare word. */
function removeLayout(text: string): string {
  return text
    .replaceAll(`"${redacted}"`, 'redacted')
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/ ?([{}[\],:]) ?/g, '$1');
}

function getPayload({ deadLetter, bytes }: StoredDeadLetter): Buffer {
  return deadLetter === undefined ? bytes : decodePayload(deadLetter.payload);
}
