/** The server's reply to a publish. */
export interface PubAck {
  readonly stream?: string;
  /** Omitted by a JetStream without a domain, and in all error replies. */
  readonly domain?: string;
  readonly seq?: number;
  readonly duplicate?: boolean;
  readonly error?: { readonly code?: number; readonly err_code?: number; readonly description?: string };
}

/** Captures a successful ack up to its sequence. Source: nats-server 2.15.2 server/stream.go (pubAck). */
const plainAck = /^(\{"stream":.*"seq":)\d+\}$/;
const zero = 0x30;
const closingBrace = 0x7d;

/**
 * Recognizes the acks of one stream. Others can reply to a publish too: any subscriber, and streams with the same
 * subject in other JetStream domains behind a leaf node.
 */
export class AckSource {
  /** The prefix of the stream's plain acks, once one was parsed in full. */
  private start: Uint8Array | undefined;

  /** `domain` is empty for a JetStream without one, and `undefined` if it is not known. */
  constructor(
    private readonly stream: string,
    private readonly domain: string | undefined,
  ) {}

  /** Whether a reply comes from this stream. */
  hasSent({ stream = this.stream, domain = '', error }: PubAck): boolean {
    if (stream !== this.stream) return false;
    return error !== undefined || this.domain === undefined || domain === this.domain;
  }

  /** Remembers the prefix of an ack from this stream, so that later acks need no parsing. */
  learnFrom(ack: Uint8Array): void {
    if (this.start !== undefined) return;
    const start = plainAck.exec(Buffer.from(ack).toString('latin1'))?.[1];
    if (start !== undefined) this.start = Buffer.from(start, 'latin1');
  }

  /** Whether the bytes are this stream's ack for a new event. Returns false for anything that has to be parsed. */
  hasSentPlain(bytes: Uint8Array, from: number, to: number): boolean {
    const { start } = this;
    if (start === undefined) return false;
    const digitsFrom = from + start.length;
    const digitsTo = to - 1;
    if (digitsFrom >= digitsTo || bytes[digitsTo] !== closingBrace) return false;
    for (let at = digitsFrom; at < digitsTo; at += 1) if (!isDigit(bytes[at])) return false;
    for (let index = 0; index < start.length; index += 1) if (bytes[from + index] !== start[index]) return false;
    return true;
  }
}

function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= zero && byte <= zero + 9;
}
