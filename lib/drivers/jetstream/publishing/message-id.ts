import { covers } from '../../../core/options/subject-patterns.js';
import { headersPrefix, readDueTime } from '../../../core/payload/headers.js';

const idStart = `${headersPrefix}id=`;
const printableAscii = /^[!-~]+$/;
const hasEscapes = /[%+]/;

/** The stream in which an id must be unique. */
interface IdScope {
  /** `undefined` if they are unknown. */
  readonly subjects: readonly string[] | undefined;
}

/**
 * The `Nats-Msg-Id` of an event with an id. Events get the same one only if both id and subject are equal.
 *
 * The usual form is the id itself, URL-encoded unless it is printable ASCII, followed by `@subject` unless the stream is
 * named after the subject. Running instances of other releases rely on this form, so it must not change. Where it could
 * also stand for another event, the form is `<URL-encoded id> <subject>`: no usual form contains a space.
 */
export function toMessageId(encodedId: string, subject: string, stream: IdScope, isNamedAfterSubject: boolean): string {
  const text = hasEscapes.test(encodedId) ? decodeURIComponent(encodedId.replaceAll('+', ' ')) : encodedId;
  const isPlain = text === encodedId || printableAscii.test(text);
  const id = isPlain ? text : encodedId;
  const isAmbiguous =
    (isPlain && isEncodedFormOfOtherId(id)) ||
    (isNamedAfterSubject
      ? endsWithOtherSubject(id, subject, stream.subjects ?? [])
      : endsWithOtherSubject(subject, subject, stream.subjects ?? ['>']));
  if (isAmbiguous) return `${encodedId} ${subject}`;
  return isNamedAfterSubject ? id : `${id}@${subject}`;
}

/**
 * The URL-encoded id in the text form of an event's headers; empty if there is none. The due time of a delayed outbox event
 * is appended after a NUL, which no id in the outbox contains.
 */
export function extractEncodedId(headerText: string): string {
  const dueAtMs = readDueTime(headerText);
  return dueAtMs === undefined ? findId(headerText) : `${findId(headerText)}%00${dueAtMs}`;
}

function findId(headerText: string): string {
  // The id comes first, unless a hook of the app has set other headers.
  if (!headerText.startsWith(idStart)) return /&id=([^&]*)/.exec(headerText)?.[1] ?? '';
  const end = headerText.indexOf('&', idStart.length);
  return headerText.slice(idStart.length, end < 0 ? undefined : end);
}

/** True for `a+b`, which is how `a b` is sent. */
function isEncodedFormOfOtherId(id: string): boolean {
  if (!hasEscapes.test(id)) return false;
  const params = new URLSearchParams(`id=${id}`);
  return params.toString() === `id=${id}` && !printableAscii.test(params.get('id') ?? '');
}

/** Whether the text after some `@` is another subject of the stream. */
function endsWithOtherSubject(text: string, subject: string, patterns: readonly string[]): boolean {
  for (let at = text.indexOf('@'); at >= 0; at = text.indexOf('@', at + 1)) {
    const suffix = text.slice(at + 1);
    if (suffix !== subject && patterns.some((pattern) => covers(pattern, suffix))) return true;
  }
  return false;
}
