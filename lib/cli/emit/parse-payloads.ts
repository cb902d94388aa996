import { findSyntaxError, isJson, isWhitespace, removeWhitespace } from '../../admin/shared/json-text.js';
import { errorText } from '../../core/errors/describe.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import { decodeTextFile } from '../../core/util/utf8.js';
import { UsageError } from '../shared/cli-io.js';

export interface InputPayload {
  /** The line of the input on which it begins, from 1. */
  readonly line: number;
  readonly data: Buffer;
}

/** Each payload is built when it is read, since millions of them would not fit in a small heap. */
export interface InputPayloads extends Iterable<InputPayload> {
  readonly count: number;
}

/**
 * Checks one JSON value, or JSON Lines. Only the whitespace between tokens is removed, so numbers keep their digits.
 * @param source - names the input in errors
 * @param maxBytes - a larger value is rejected without being parsed, which can take 30 times its size
 * @throws UsageError that names the first invalid line
 */
export function parsePayloads(input: Buffer, source: string, maxBytes = Infinity): InputPayloads {
  const bytes = normalize(input, source);
  const [first] = readLines(bytes);
  if (first === undefined) throw new UsageError(`${source} is empty; nothing was sent`);
  const measure = ({ data }: InputPayload): number =>
    data.length > maxBytes ? removeWhitespace(data).length : data.length;
  // In a value that spans several lines, neither the first nor the last line is valid by itself.
  const last = { line: 0, data: bytes.subarray(bytes.lastIndexOf(lineFeed) + 1) };
  const isJsonLines = [first, last].some((one) => measure(one) > maxBytes || isJson(one.data.toString()));
  const whole = { line: first.line, data: bytes.subarray(first.data.byteOffset - bytes.byteOffset) };
  const readValues = (): Iterable<InputPayload> => (isJsonLines ? readLines(bytes) : [whole]);
  let count = 0;
  for (const value of readValues()) {
    const size = measure(value);
    if (size > maxBytes)
      throw new UsageError(
        `the event on line ${value.line} of ${source} has ${formatCount(size, 'byte')}, but the server accepts ` +
          `${formatNumber(maxBytes)}; nothing was sent. Shorten it, or raise the server's max_payload`,
      );
    const error = findSyntaxError(value.data.toString());
    if (error !== undefined)
      throw new UsageError(
        `line ${value.line + error.line - 1} of ${source} is not valid JSON; nothing was sent. ` +
          'Pass one JSON value, or one value per line',
      );
    count += 1;
  }
  return {
    count,
    *[Symbol.iterator]() {
      for (const { line, data } of readValues()) yield { line, data: removeWhitespace(data) };
    },
  };
}

const [lineFeed, carriageReturn] = [0x0a, 0x0d];

/** A copy without a byte order mark or trailing whitespace, in which every line ends with a line feed. */
function normalize(input: Buffer, source: string): Buffer {
  let bytes: Buffer;
  try {
    bytes = Buffer.from(decodeTextFile(input));
  } catch (error) {
    throw new UsageError(`${source} cannot be read: ${errorText(error)}; nothing was sent`);
  }
  for (let at = 0; at < bytes.length; at += 1)
    if (bytes[at] === carriageReturn && bytes[at + 1] !== lineFeed) bytes[at] = lineFeed;
  return bytes.subarray(0, bytes.findLastIndex((byte) => !isWhitespace(byte)) + 1);
}

/** Skips blank lines. */
function* readLines(bytes: Buffer): Generator<InputPayload, void> {
  let line = 1;
  for (let at = 0; at < bytes.length; at += 1) {
    if (!isWhitespace(bytes[at])) {
      const found = bytes.indexOf(lineFeed, at);
      const end = found === -1 ? bytes.length : found;
      yield { line, data: bytes.subarray(at, end) };
      at = end;
    }
    if (bytes[at] === lineFeed) line += 1;
  }
}
