import type { DriverMessage } from '../../core/driver/driver.js';
import { headersName, timestampName, ttlName } from '../../drivers/jetstream/nats-headers.js';
import { toBytes } from './stream-writer.js';

export interface HeaderBlock {
  readonly text: string;
  /** Headers that did not fit next to the payload, or whose value is not legal in a header. */
  readonly leftOut: readonly string[];
}

/** Another client may have put arbitrary text in the header field. */
const isHeaderValue = /^[\x21-\x7e]*$/;

/**
 * Builds the Latin-1 header block for a copied event. `first` is always included; the others only if they fit in
 * `max_payload`.
 */
export function buildHeaders(
  message: DriverMessage,
  { first, ttlSeconds, maxBytes }: { first: string; ttlSeconds: number | undefined; maxBytes: number },
): HeaderBlock {
  const start = `NATS/1.0\r\n${toBytes(first)}\r\n`;
  const { headerText } = message;
  const lines = [
    // In order of importance, since headers that do not fit are dropped from the end.
    ...(ttlSeconds === undefined ? [] : [[ttlName, String(ttlSeconds)] as const]),
    ...(headerText === '' ? [] : [[headersName, headerText] as const]),
    [timestampName, String(message.timestampNs)] as const,
  ];
  let text = start;
  const leftOut: string[] = [];
  for (const [name, value] of lines) {
    const line = `${name}: ${value}\r\n`;
    const fits = text.length + line.length + 2 + message.data.length <= maxBytes;
    if (fits && isHeaderValue.test(value)) text += line;
    else leftOut.push(name);
  }
  return { text: `${text}\r\n`, leftOut };
}
