import { replaceWhitespace } from '../../admin/shared/exact-json.js';
import { errorText } from '../../core/errors/describe.js';
import { decodeTextFile } from '../../core/util/utf8.js';
import { UsageError } from '../shared/cli-io.js';

export interface InputPayload {
  /** The line of the input on which it begins, from 1. */
  readonly line: number;
  readonly data: Buffer;
}

/**
 * Parses one JSON value, or JSON Lines. Only the whitespace between tokens is removed, so numbers keep their digits.
 * @param source - names the input in errors
 * @throws UsageError that names the first invalid line
 */
export function parsePayloads(bytes: Buffer, source: string): InputPayload[] {
  const lines = decodeLines(bytes, source);
  const filled = lines.flatMap((text, index) => (text.trim() === '' ? [] : { text, line: index + 1 }));
  const [first, last] = [filled[0], filled.at(-1)];
  if (first === undefined || last === undefined) throw new UsageError(`${source} is empty; nothing was sent`);
  // In a value that spans several lines, neither the first nor the last line is valid by itself.
  const isJsonLines = [first, last].some(({ text }) => findSyntaxError(text) === undefined);
  const values = isJsonLines ? filled : [{ text: lines.slice(first.line - 1, last.line).join('\n'), line: first.line }];
  return values.map(({ text, line }) => {
    const error = findSyntaxError(text);
    if (error === undefined) return { line, data: Buffer.from(replaceWhitespace(text, '')) };
    const reason = error.replace(/(?: in JSON)? at position \d+.*|, (?:\.\.\.)?".*/s, '');
    throw new UsageError(
      `line ${line + countValidLines(text)} of ${source} is not valid JSON (${reason}); nothing was sent. ` +
        'Pass one JSON value, or one value per line',
    );
  });
}

function decodeLines(bytes: Buffer, source: string): string[] {
  try {
    return decodeTextFile(bytes).split(/\r\n?|\n/);
  } catch (error) {
    throw new UsageError(`${source} cannot be read: ${errorText(error)}; nothing was sent`);
  }
}

function findSyntaxError(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return errorText(error);
  }
}

/** V8 gives no position for an unexpected token, so this bisects for the longest prefix that is merely incomplete. */
function countValidLines(invalidJson: string): number {
  const lines = invalidJson.split('\n');
  let [valid, invalid] = [0, lines.length];
  while (invalid - valid > 1) {
    const count = Math.floor((valid + invalid) / 2);
    const prefix = `${lines.slice(0, count).join('\n')}\n`;
    const error = findSyntaxError(prefix);
    if (error === undefined || error.startsWith('Unexpected end') || error.includes(`at position ${prefix.length}`))
      valid = count;
    else invalid = count;
  }
  return valid;
}
