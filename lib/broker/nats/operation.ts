const space = 32;
const tab = 9;
const caseBit = 0x20;

/** The client's protocol operations, in lower case. */
export type Operation = 'connect' | 'pub' | 'hpub' | 'sub' | 'unsub' | 'ping' | 'pong' | 'info' | '+ok' | '-err';
const operations: readonly Operation[] = [
  'pub',
  'hpub',
  'sub',
  'unsub',
  'ping',
  'pong',
  'connect',
  'info',
  '+ok',
  '-err',
];
const names = operations.map((operation) => ({ operation, chars: [...Buffer.from(operation)].map(lowerCase) }));
/** The length of the longest operation name. */
export const longestOperation = 7;

/** The operation that a control line begins with; undefined for none. */
export function operationAt(buffer: Buffer, start: number, end: number): Operation | undefined {
  for (const { operation, chars } of names) {
    if (end - start < chars.length || !beginsWith(buffer, start, chars, chars.length)) continue;
    if (endsAfter(buffer, start, end, operation)) return operation;
  }
  return undefined;
}

function beginsWith(buffer: Buffer, start: number, chars: readonly number[], count: number): boolean {
  for (let i = 0; i < count; i += 1) if (lowerCase(buffer[start + i] ?? 0) !== chars[i]) return false;
  return true;
}

function lowerCase(char: number): number {
  return char | caseBit;
}

/** PING, PONG and +OK may be followed by anything up to the end of the line; the others take arguments. */
function endsAfter(buffer: Buffer, start: number, end: number, name: Operation): boolean {
  if (name === 'ping' || name === 'pong' || name === '+ok') return true;
  if (name === 'connect' || name === 'info') return true;
  const next = buffer[start + name.length];
  return end > start + name.length && (next === space || next === tab);
}

/** Lets the parser reject garbage on its first bytes, instead of waiting for a full control line. */
export function canBecomeOperation(line: Buffer): boolean {
  const length = Math.min(line.length, longestOperation);
  return names.some(({ chars }) => beginsWith(line, 0, chars, Math.min(length, chars.length)));
}
