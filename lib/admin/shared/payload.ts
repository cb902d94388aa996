import { isUtf8 } from 'node:buffer';
import { decodeUtf8 } from '../../core/util/utf8.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import { parseExactly } from './exact-json.js';
import { removeWhitespace } from './json-text.js';

/** A payload as the commands see it. `json` and `empty` are exactly the payloads that a handler can read by default. */
type Payload =
  | { readonly kind: 'json'; readonly text: string; readonly value: unknown }
  | { readonly kind: 'text' | 'empty'; readonly text: string }
  | { readonly kind: 'binary' };

/** Reads a payload by the handlers' rules (strict UTF-8, optional byte order mark), keeping its text and its numbers. */
export function readPayload(bytes: Buffer): Payload {
  if (bytes.length === 0) return { kind: 'empty', text: '' };
  if (!isUtf8(bytes)) return { kind: 'binary' };
  const text = decodeUtf8(bytes);
  try {
    return { kind: 'json', text, value: parseExactly(text) };
  } catch {
    return { kind: 'text', text: bytes.toString() };
  }
}

export const isUnreadable = ({ kind }: Payload): boolean => kind === 'text' || kind === 'binary';

/** A payload for one line of output. Bytes that are not UTF-8 are shown as `\xfc`, never as replacement characters. */
export function formatPayload(bytes: Buffer): string {
  const payload = readPayload(bytes);
  if (payload.kind === 'json') return removeWhitespace(payload.text, { keepsSpace: true }).toString();
  if (payload.kind !== 'binary') return payload.text;
  return bytes
    .toString('latin1')
    .replace(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

/** "2 of 10 events are not JSON in UTF-8" */
export function describeUnreadableEvents(unreadable: number, total: number): string {
  return `${formatNumber(unreadable)} of ${formatCount(total, 'event')} ${unreadable === 1 ? 'is' : 'are'} not JSON in UTF-8`;
}
