import { unescape } from 'node:querystring';
import { isExactNumber, parseExactly } from './exact-json.js';
import { redacted } from './secret-values.js';

/** The values that redaction has removed from one event, in the forms in which a text may quote them. */
export class HiddenValues {
  /** In lower case, by their first `prefixLength` characters. */
  private readonly byPrefix = new Map<string, Set<string>>();
  /** The first `minLength` characters of each value, for a quick test at each position. */
  private readonly starts = new Set<string>();

  /** Adds whatever `stored` has and `shown` lacks. Both are JSON, or else plain text. */
  addRemoved(stored: string, shown: string): void {
    if (stored === shown) return;
    const pairs = [[parseOrKeep(stored), parseOrKeep(shown)]];
    for (const [before, after] of pairs) {
      if (typeof before === 'number') {
        if (before !== after) this.add(String(before));
      } else if (isExactNumber(before)) {
        if (!isExactNumber(after) || after.rawJSON !== before.rawJSON) this.add(before.rawJSON);
      } else if (typeof before === 'string') {
        if (before !== after) for (const value of findRemoved(before, String(after))) this.add(value);
      } else if (typeof before === 'object' && before !== null) {
        for (const [name, field] of Object.entries(before)) pairs.push([field, Reflect.get(Object(after), name)]);
      }
    }
  }

  get isEmpty(): boolean {
    return this.starts.size === 0;
  }

  /** Ignores case, since apps normalize addresses. */
  replace(text: string): string {
    if (this.isEmpty) return text;
    const lower = toLowerCase(text);
    let result = '';
    let copiedUpTo = 0;
    for (let at = 0; at < text.length; at += 1) {
      const length = this.starts.has(lower.slice(at, at + minLength)) ? this.measureMatch(lower, at) : 0;
      if (length === 0) continue;
      // Two values may overlap.
      if (at >= copiedUpTo) result += text.slice(copiedUpTo, at) + redacted;
      copiedUpTo = Math.max(copiedUpTo, at + length);
      if (length > prefixLength) at += length - prefixLength;
    }
    return result + text.slice(copiedUpTo);
  }

  private add(value: string): void {
    const credentials = value.replace(/^(?:Bearer|Basic) /i, '');
    const forms = [value, credentials, JSON.stringify(value).slice(1, -1), encodeURIComponent(value.toWellFormed())];
    for (const form of forms.map((text) => toLowerCase(text.trim()))) {
      if (value.length < minLength || form.length < minLength || form === redacted) continue;
      this.starts.add(form.slice(0, minLength));
      this.byPrefix.getOrInsertComputed(form.slice(0, prefixLength), () => new Set()).add(form);
    }
  }

  /** The start of a long value counts too, since Postgres and error summaries truncate. */
  private measureMatch(text: string, at: number): number {
    let longest = 0;
    for (const value of this.byPrefix.get(text.slice(at, at + prefixLength)) ?? []) {
      let length = 0;
      while (length < value.length && value[length] === text[at + length]) length += 1;
      if (length >= prefixLength) longest = Math.max(longest, length);
    }
    for (let length = prefixLength - 1; longest === 0 && length >= minLength; length -= 1) {
      if (at + length > text.length || !this.byPrefix.has(text.slice(at, at + length))) continue;
      const isWord = !/[\p{L}\p{N}]/u.test(text.charAt(at - 1) + text.charAt(at + length));
      if (isWord || length >= minLengthWithinWord) longest = length;
    }
    return longest;
  }
}

/** A shorter value, as in `tokenCount: 1`, would hide ids and line numbers that are equal by chance. */
const minLength = 3;
const minLengthWithinWord = 6;
const prefixLength = 16;

/** Keeps the positions: "İ" is the only character whose lower case is longer. */
const toLowerCase = (text: string): string => text.replaceAll('İ', 'i').toLowerCase();

function parseOrKeep(text: string): unknown {
  try {
    return parseExactly(text.trim());
  } catch {
    return text;
  }
}

/** The parts of `stored` that the markers in `shown` stand for, or all of it if the two do not line up. */
function findRemoved(stored: string, shown: string): string[] {
  const parts = [align(stored, shown), align(unescape(stored), unescape(shown))].flatMap((found) => found ?? []);
  return parts.length === 0 ? [stored] : parts;
}

function align(stored: string, shown: string): string[] | undefined {
  const [first = '', ...others] = shown.split(redacted);
  if (others.length === 0 || !stored.startsWith(first)) return undefined;
  let from = first.length;
  const parts: string[] = [];
  for (const [index, next] of others.entries()) {
    const to = index === others.length - 1 ? stored.length - next.length : stored.indexOf(next, from);
    if (to < from || !stored.startsWith(next, to)) return undefined;
    parts.push(stored.slice(from, to));
    from = to + next.length;
  }
  return parts;
}
