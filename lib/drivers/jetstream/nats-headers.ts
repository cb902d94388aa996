import { isUtf8 } from 'node:buffer';

import { decodeHeaders, headersPrefix, isHeaderName, maxHeadersBytes } from '../../core/payload/headers.js';

/** The NATS header that holds all headers of an event in their text form. */
export const headersName = 'Stan-Headers';

/** The NATS header by which the server recognizes duplicates. */
export const messageIdName = 'Nats-Msg-Id';

/** The NATS header with a message's time to live. */
export const ttlName = 'Nats-TTL';

const ttlLine = new RegExp(`\\r\\n${ttlName}: *([\\d.hms]+)\\r\\n`);
const ttlUnitsMs: Readonly<Record<string, number>> = { h: 3_600_000, m: 60_000, s: 1_000, ms: 1 };

const lineFeed = 0x0a;
const lastTtlByte = ttlName.charCodeAt(ttlName.length - 1);

/** Rules out most blocks of headers without decoding them: no line has the last letter of {@link ttlName} in its place. */
export function mayHaveTtl(bytes: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to; at += 1)
    if (bytes[at] === lineFeed && bytes[at + ttlName.length] === lastTtlByte) return true;
  return false;
}

/** The TTL in a block of headers, where it is a number of seconds or a duration such as `1h30m`. */
export function readTtlMs(block: string): number | undefined {
  const ttl = ttlLine.exec(block)?.[1];
  if (ttl === undefined) return undefined;
  const parts = [...ttl.matchAll(/([\d.]+)(ms|[hms])?/g)];
  const ms = parts.reduce((sum, [, count, unit = 's']) => sum + Number(count) * (ttlUnitsMs[unit] ?? 0), 0);
  return ms > 0 ? ms : undefined;
}

/**
 * The header with the time at which STAN stored a copied event, in nanoseconds since 1970. JetStream's own timestamp is the
 * time of the copy.
 */
export const timestampName = 'Stan-Timestamp';

const timestampLine = new RegExp(`\\r\\n${timestampName}: *(\\d{1,20})\\r\\n`);

/** The value of {@link timestampName} in a block of headers. */
export function readStanTimestampNs(block: string): number | undefined {
  const digits = timestampLine.exec(block)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** The `Nats-Msg-Id` that every release gives an event without an id of its own. */
const generatedId = /^[0-9a-f]{32}\.\d+$/;

/** Headers of the server and of this package, which are not part of the event. */
const reservedName = /^(?:nats-|stan-(?:headers|timestamp)$)/;

/** Printable ASCII without surrounding spaces: clients trim values, and some reject other characters. */
const plainValue = /^(?:[!-~](?:[ -~]*[!-~])?)?$/;

/** Older servers look for their headers in the whole block, not only at the start of a line. */
const serverInstruction = /Nats-[\w-]*:/;

const nonAscii = /[\x80-\xff]/;
const lineEnd = '\r\n';
const space = 0x20;

/**
 * The header lines that let other NATS clients read an event's headers. `Stan-Headers` stays the complete record, so a
 * header that cannot be written safely as a line is left out here. The id travels as `Nats-Msg-Id`.
 */
export function toHeaderLines(headerText: string): string {
  if (headerText === '' || (headerText.startsWith('id=', headersPrefix.length) && !headerText.includes('&'))) return '';
  let lines = '';
  for (const [name, value] of decodeHeaders(headerText)) {
    if (name !== 'id' && !reservedName.test(name) && plainValue.test(value) && !serverInstruction.test(value))
      lines += `${name}: ${value}${lineEnd}`;
  }
  return lines;
}

/**
 * Converts a message's header block, one character per byte, to the text form of its event's headers: `Stan-Headers`,
 * plus the NATS headers that it lacks. Names are lowercased and repeated ones joined, as in HTTP. `Nats-Msg-Id` is the
 * id of an event that another client has published.
 */
export function toHeaderText(block: string): string {
  let ownText = '';
  let messageId = '';
  let isOwn = false;
  let plain: Map<string, string[]> | undefined;
  for (let from = block.indexOf(lineEnd) + lineEnd.length; ;) {
    const to = block.indexOf(lineEnd, from);
    if (to < 0) break;
    const line = block.slice(from, to);
    from = to + lineEnd.length;
    const colon = line.indexOf(':');
    if (colon <= 0) continue;
    const name = line.slice(0, colon);
    const value = trimBlanks(line, colon + 1);
    if (name === messageIdName) messageId ||= value;
    else if (name === headersName) ownText ||= value;
    else {
      const lowerName = name.toLowerCase();
      if (reservedName.test(lowerName)) isOwn ||= lowerName.startsWith('stan-');
      // A header that happens to be called "id" need not identify the event, and the inbox would drop events for it.
      else if (lowerName !== 'id' && isHeaderName(lowerName))
        addValue((plain ??= new Map<string, string[]>()), lowerName, value);
    }
  }
  const id = isOwn || ownText !== '' || generatedId.test(messageId) ? '' : messageId;
  if (plain === undefined && id === '') return ownText;
  // The text of a newer release has to reach the decoder unchanged, which warns about it.
  if (ownText !== '' && !ownText.startsWith(headersPrefix)) return ownText;
  return appendFields(ownText, id, plain ?? new Map());
}

/** Unlike `trim()`, this keeps the byte 0xA0, with which a UTF-8 character may end. */
function trimBlanks(line: string, start: number): string {
  let [from, to] = [start, line.length];
  while (from < to && line.charCodeAt(from) <= space) from += 1;
  while (to > from && line.charCodeAt(to - 1) <= space) to -= 1;
  return line.slice(from, to);
}

function addValue(headers: Map<string, string[]>, name: string, value: string): void {
  const values = headers.get(name);
  if (values === undefined) headers.set(name, [value]);
  else if (values.at(-1) !== value) values.push(value);
}

/** Adds the id, then the other headers. If they exceed the size limit, the longest are left out. */
function appendFields(ownText: string, id: string, plain: ReadonlyMap<string, readonly string[]>): string {
  const fields: string[] = [];
  for (const [name, values] of plain) {
    const isKnown = ownText.includes(`&${name}=`) || ownText.startsWith(`${name}=`, headersPrefix.length);
    if (!isKnown) fields.push(encodeField(name, values.join(', ')));
  }
  const length = fields.reduce((sum, field) => sum + field.length + 1, ownText.length + headersPrefix.length);
  const idFields = id === '' ? [] : [encodeField('id', id)];
  if (length + (idFields[0]?.length ?? 0) > maxHeadersBytes) fields.sort((a, b) => a.length - b.length);
  let text = ownText;
  for (const field of [...idFields, ...fields]) {
    const longer = text === '' ? headersPrefix + field : `${text}&${field}`;
    if (longer.length <= maxHeadersBytes) text = longer;
  }
  return text;
}

/** A value that is not UTF-8 is read as Latin-1: replacement characters would make distinct ids equal. */
function encodeField(name: string, byteString: string): string {
  const bytes = nonAscii.test(byteString) ? Buffer.from(byteString, 'latin1') : undefined;
  const value = bytes !== undefined && isUtf8(bytes) ? bytes.toString() : byteString;
  return new URLSearchParams([[name, value]]).toString();
}
