import { randomUUID } from 'node:crypto';

/** A JSON number that a JavaScript number would not print back unchanged, such as a 64-bit id or `19.90`. */
export class ExactNumber {
  constructor(readonly text: string) {}
}

/** Prefixes the placeholder strings that stand for numbers. It is random, so no payload contains it. */
const marker = randomUUID();
const placeholders = new RegExp(`"${marker}([^"]+)"`, 'g');
const stringsAndNumbers = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/g;
const stringsAndWhitespace = /("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g;

/**
 * Like `JSON.parse`, but a number whose digits would change becomes an {@link ExactNumber}.
 * @throws SyntaxError for invalid JSON
 */
export function parseExactly(text: string): unknown {
  const value: unknown = JSON.parse(text);
  const marked = text.replace(stringsAndNumbers, (token) =>
    token.startsWith('"') || String(Number(token)) === token ? token : `"${marker}${token}"`,
  );
  // A reviver recurses, like JSON.stringify.
  if (marked.length === text.length || isTooDeepToPrint(value)) return value;
  return JSON.parse(marked, (_name, part: unknown) =>
    typeof part === 'string' && part.startsWith(marker) ? new ExactNumber(part.slice(marker.length)) : part,
  );
}

/** Like `JSON.stringify`, but writes an {@link ExactNumber} or a `bigint` with its own digits. */
export function stringifyExactly(value: unknown, indent?: number): string {
  const toPlaceholder = (_name: string, part: unknown): unknown => {
    if (part instanceof ExactNumber) return marker + part.text;
    return typeof part === 'bigint' ? marker + String(part) : part;
  };
  return JSON.stringify(value, toPlaceholder, indent).replace(placeholders, '$1');
}

/** Replaces each run of whitespace between the tokens of valid JSON. Strings and numbers stay as they are. */
export function replaceWhitespace(json: string, replacement: string): string {
  return json.replace(stringsAndWhitespace, (_match, string?: string) => string ?? replacement);
}

/** A form in which equal values are equal strings: `10`, `10.0` and `1e1` all become `1e1`, without rounding. */
export function toCanonicalJson(value: unknown): string {
  return stringifyExactly(value).replace(stringsAndNumbers, (token) => {
    const [, sign, whole, fraction = '', exponent = '0'] = /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(token) ?? [];
    if (whole === undefined) return token;
    const digits = (whole + fraction).replace(/^0+/, '');
    let length = digits.length;
    while (digits[length - 1] === '0') length -= 1;
    if (length === 0) return '0';
    return `${sign ?? ''}${digits.slice(0, length)}e${Number(exponent) - fraction.length + digits.length - length}`;
  });
}

/** Whether a value is nested so deeply that `JSON.stringify` may overflow the stack. `JSON.parse` has no such limit. */
export function isTooDeepToPrint(value: unknown): boolean {
  let level = [value];
  for (let depth = 0; depth <= maxPrintedDepth && level.length > 0; depth += 1)
    level = level.flatMap((one): unknown[] => (typeof one === 'object' && one !== null ? Object.values(one) : []));
  return level.length > 0;
}

const maxPrintedDepth = 500;
