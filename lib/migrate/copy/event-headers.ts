import type { DriverMessage } from '../../core/driver/driver.js';
import { headersName } from '../../drivers/jetstream/publishing/jetstream-publisher.js';
import { timestampName } from '../endpoints/first-event.js';
import { toBytes } from './stream-writer.js';

export interface HeaderBlock {
  readonly text: string;
  /** What did not fit beside the payload, or cannot stand in a header. */
  readonly leftOut: readonly string[];
}

/** Text that another client has put into the field can hold anything. */
const isHeaderValue = /^[\x21-\x7e]*$/;

/** The headers of an event as it is written to a stream, with a character per byte: `first` always, the others as far as the server's limit allows. */
export function buildHeaders(
  message: DriverMessage,
  { first, ttlSeconds, maxBytes }: { first: string; ttlSeconds: number | undefined; maxBytes: number },
): HeaderBlock {
  const start = `NATS/1.0\r\n${toBytes(first)}\r\n`;
  const { headerText } = message;
  const lines = [
    // The most important first: what does not fit is left out from the end.
    ...(ttlSeconds === undefined ? [] : [['Nats-TTL', String(ttlSeconds)] as const]),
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
