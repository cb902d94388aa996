import { types } from 'node:util';

/** Shorter strings are not worth checking. The other fields are copied, so the threshold grows with their number. */
const longLength = 256;
const longerPerField = 64;
/** Events to skip after one without a long string. */
const pauseEvents = 1_000;

/** A chunk of a string, scanned four characters at a time. */
const words = new Int32Array(4_096);
const piece = Buffer.from(words.buffer);
const space = 0x20;
const fourSpaces = 0x20202020;
const highBits = 0x80808080;

let pause = 0;

/**
 * Serializes an event with long strings to exactly the output of `JSON.stringify`; `undefined` if the data is not a
 * plain object. Up to V8 12, `JSON.stringify` escapes character by character, which takes four times as long as
 * checking that no escapes are needed.
 */
export function stringifyLong(data: unknown): string | undefined {
  if (pause > 0) {
    pause -= 1;
    return undefined;
  }
  if (!isPlainObject(data)) return undefined;
  let text = '';
  let hasLong = false;
  // The fields between two long strings, in their order.
  let between: Record<string, unknown> | undefined;
  const keys = Object.keys(data);
  const minLength = longLength + longerPerField * keys.length;
  for (const key of keys) {
    const value = data[key];
    if (typeof value === 'string' && value.length >= minLength && isPlainText(value)) {
      hasLong = true;
      text = joined(joined(text, stringifyFields(between)), `${JSON.stringify(key)}:"${value}"`);
      between = undefined;
    } else {
      if (key === '__proto__') return undefined;
      between ??= {};
      between[key] = value;
    }
  }
  if (!hasLong) pause = pauseEvents;
  return `{${joined(text, stringifyFields(between))}}`;
}

function stringifyFields(data: object | undefined): string {
  return data === undefined ? '' : JSON.stringify(data).slice(1, -1);
}

function joined(before: string, after: string): string {
  if (before === '') return after;
  return after === '' ? before : `${before},${after}`;
}

function isPlainObject(data: unknown): data is Readonly<Record<string, unknown>> {
  if (typeof data !== 'object' || data === null || types.isProxy(data)) return false;
  return Object.getPrototypeOf(data) === Object.prototype && (data as { toJSON?: unknown }).toJSON === undefined;
}

/** Whether JSON escapes nothing in it. */
function isPlainText(text: string): boolean {
  return !text.includes('"') && !text.includes('\\') && !hasControlCharacter(text) && text.isWellFormed();
}

/**
 * Also true for some characters beyond Latin-1, of which only the low byte is seen. A search with a regular expression takes
 * three times as long.
 */
function hasControlCharacter(text: string): boolean {
  for (let from = 0; from < text.length; from += piece.length) {
    const length = piece.write(text.length <= piece.length ? text : text.slice(from, from + piece.length), 'latin1');
    piece.fill(space, length, Math.min(length + 8, piece.length));
    let found = 0;
    for (let at = 0; at < length / 4; at += 2) {
      const [one, other] = [words[at] as number, words[at + 1] as number];
      // The high bit of a byte is set if the byte is below a space.
      found |= ((one - fourSpaces) & ~one) | ((other - fourSpaces) & ~other);
    }
    if ((found & highBits) !== 0) return true;
  }
  return false;
}
