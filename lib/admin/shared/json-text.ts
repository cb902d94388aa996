const [quote, backslash] = [0x22, 0x5c];

export function isWhitespace(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

/**
 * Removes the whitespace between the tokens of JSON. Strings and numbers stay as they are. A regular expression would
 * overflow its stack on a string with millions of escapes.
 * @param keepsSpace - whether to leave one space of each run
 */
export function removeWhitespace(json: Buffer | string, { keepsSpace = false } = {}): Buffer {
  const bytes = Buffer.from(json);
  let [length, isInString, isEscaped] = [0, false, false];
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at] ?? 0;
    if (isInString || !isWhitespace(byte)) bytes[length++] = byte;
    else if (keepsSpace && !isWhitespace(bytes[at + 1])) bytes[length++] = 0x20;
    if (byte === quote && !isEscaped) isInString = !isInString;
    isEscaped = byte === backslash && !isEscaped;
  }
  return bytes.subarray(0, length);
}

export function isJson(text: string): boolean {
  return checkSyntax(text) === undefined;
}

/** The first syntax error. Lines and columns count from 1. */
export function findSyntaxError(text: string): { position: number; line: number; column: number } | undefined {
  const found = checkSyntax(text);
  if (found === undefined) return undefined;
  const position = found === 'unexpected' ? findUnexpectedToken(text) : found;
  const before = text.slice(0, position);
  let line = 1;
  for (let at = before.indexOf('\n'); at >= 0; at = before.indexOf('\n', at + 1)) line += 1;
  return { position, line, column: position - before.lastIndexOf('\n') };
}

/** V8 reports no position for an unexpected token, so this bisects for the shortest start of the text that has one. */
function findUnexpectedToken(text: string): number {
  let [valid, invalid] = [0, text.length];
  while (invalid - valid > 1) {
    const middle = Math.floor((valid + invalid) / 2);
    if (checkSyntax(text.slice(0, middle)) === 'unexpected') invalid = middle;
    else valid = middle;
  }
  return valid;
}

function checkSyntax(text: string): number | 'unexpected' | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    const { message } = error as SyntaxError;
    if (message.endsWith('is not valid JSON')) return 'unexpected';
    return Number(/position (\d+)/.exec(message)?.[1] ?? text.length);
  }
}
