import { randomUUID } from 'node:crypto';

/** Begins a text that stands for a number. It is random, so no event has it. */
const mark = randomUUID();
const marked = new RegExp(`"${mark}(-?\\d+)"`, 'g');
const textsAndNumbers = /"(?:[^"\\]+|\\.)*"|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/g;
/** As many as the largest number has that is certain to be kept. */
const manyDigits = /\d{16}/;

/**
 * What JSON says, with whole numbers as `bigint` that `JSON.parse` alone would round, such as ids of 64 bits.
 * @throws SyntaxError for what is no JSON
 */
export function parseExactly(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!manyDigits.test(text)) return value;
  const isRounded = (token: string): boolean => /^-?\d{16,}$/.test(token) && String(Number(token)) !== token;
  const withMarks = text.replace(textsAndNumbers, (token) => (isRounded(token) ? `"${mark}${token}"` : token));
  return JSON.parse(withMarks, (_name, part: unknown) =>
    typeof part === 'string' && part.startsWith(mark) ? BigInt(part.slice(mark.length)) : part,
  );
}

/** The JSON of a value that may have a `bigint` in it. */
export function stringifyExactly(value: unknown, indent?: number): string {
  const text = JSON.stringify(
    value,
    (_name, part: unknown) => (typeof part === 'bigint' ? `${mark}${String(part)}` : part),
    indent,
  );
  return text.replace(marked, '$1');
}

/** Whether a value is nested so deeply that `JSON.stringify` may overflow the stack. `JSON.parse` has no such limit. */
export function isTooDeepToPrint(value: unknown): boolean {
  let level = [value];
  for (let depth = 0; depth <= maxPrintedDepth && level.length > 0; depth += 1)
    level = level.flatMap((one): unknown[] => (typeof one === 'object' && one !== null ? Object.values(one) : []));
  return level.length > 0;
}

const maxPrintedDepth = 500;
