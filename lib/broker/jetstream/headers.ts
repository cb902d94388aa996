const preamble = 'NATS/1.0\r\n';
const lineEnd = '\r\n';

/** A block of NATS headers as bytes; empty if there are none. */
export type HeaderBlock = Buffer;

export const noHeaders: HeaderBlock = Buffer.alloc(0);

/** The name is case-sensitive. */
export function getHeader(block: HeaderBlock, name: string): string | undefined {
  if (block.length === 0) return undefined;
  const text = block.toString('latin1');
  const from = text.indexOf(`${lineEnd}${name}:`);
  if (from < 0) return undefined;
  const valueFrom = from + lineEnd.length + name.length + 1;
  return text.slice(valueFrom, text.indexOf(lineEnd, valueFrom)).trim();
}

/** Copies a header block, removing some headers and adding others. */
export function changeHeaders(
  block: HeaderBlock,
  isUnwanted: (name: string) => boolean,
  added: Readonly<Record<string, string>>,
): HeaderBlock {
  const lines = block.length === 0 ? [] : block.toString('latin1').slice(preamble.length).split(lineEnd);
  const kept = lines.filter((line) => line !== '' && !isUnwanted(line.slice(0, line.indexOf(':'))));
  const all = [...kept, ...Object.entries(added).map(([name, value]) => `${name}: ${value}`)];
  if (all.length === 0) return noHeaders;
  return Buffer.from(`${preamble}${all.join(lineEnd)}${lineEnd}${lineEnd}`, 'latin1');
}

/** The header block of a status message, such as `404 No Messages`. */
export function statusBlock(status: string, headers: Readonly<Record<string, string | number>> = {}): HeaderBlock {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}${lineEnd}`);
  return Buffer.from(`NATS/1.0 ${status}${lineEnd}${lines.join('')}${lineEnd}`, 'latin1');
}
