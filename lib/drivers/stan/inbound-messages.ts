import type { NatsConnection } from './vendor-internals.js';

/**
 * Gets one message as a range of the bytes from the network. Returns false to leave the message to the client. Must not
 * throw.
 */
export type MessageReceiver = (bytes: Buffer, from: number, to: number) => boolean;

/** The state in which the NATS client expects a control line. Source: nats 1.4.12 lib/nats.js (AWAITING_CONTROL). */
const awaitingControl = 0;

/** If more bytes than this are missing, the message is left to the client, which collects chunks without copying. */
const maxMissingBytes = 65_536;
const space = 0x20;
const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const zero = 0x30;
const lineEndLength = 2;

/** First letters of all other lines from a server: PING and PONG, +OK, INFO, -ERR. */
const clientLines: ReadonlySet<number | undefined> = new Set(Buffer.from('P+I-'));

/** The beginning of a message whose end is still missing. */
interface PartialMessage {
  readonly bytes: Buffer;
  readonly length: number;
  readonly stream: NatsConnection['stream'];
}

/** What was found in the stream: a message for a receiver, or the beginning of one; `undefined` for anything else. */
type Found = 'message' | 'part' | undefined;

/**
 * Takes the messages of our subscriptions out of the stream before the NATS client parses them. The client makes a
 * string of up to 4 096 bytes for each message, runs regular expressions over it and converts the payload to a string,
 * which takes most of the processor time of a delivery. Everything else is left to the client.
 * Source: nats 1.4.12 lib/nats.js (processInbound).
 */
export class StanInboundMessages {
  private readonly receivers = new Map<number, MessageReceiver>();
  // The result of find(), in fields, so that nothing is allocated per message.
  private receiver: MessageReceiver | undefined;
  private from = 0;
  private to = 0;
  /** Set if a chunk ended within a message. The client would copy the whole next chunk to complete it. */
  private partial: PartialMessage | undefined = undefined;
  private readonly delegateToClient: () => void;

  /** `onRead` is called once the messages of one read from the socket are handled, before the next read. */
  constructor(
    private readonly nats: NatsConnection,
    onRead: () => void,
  ) {
    this.delegateToClient = nats.processInbound.bind(nats);
    // With the option `yieldTime` the client pauses between messages, which only its own parser can do.
    if (nats.options.yieldTime !== undefined) return;
    nats.processInbound = () => {
      this.handleInbound();
      onRead();
    };
  }

  /**
   * Passes the messages of the NATS subscription `sid` to `receiver`. Messages that the client has parsed nevertheless go
   * to the callback of the subscription.
   */
  receive(sid: number, receiver: MessageReceiver): void {
    this.receivers.set(sid, receiver);
  }

  remove(sid: number): void {
    this.receivers.delete(sid);
  }

  private handleInbound(): void {
    if (this.partial !== undefined) this.complete(this.partial);
    const { inbound, pstate } = this.nats;
    const isEmpty = inbound === null || inbound === undefined;
    if (isEmpty || pstate !== awaitingControl || this.receivers.size === 0) this.delegateToClient();
    else this.read(inbound);
  }

  /**
   * Handles all bytes that have arrived: our messages here, everything else in the client, one command at a time. If the
   * client got the rest of the chunk with it, it would also parse the events in there.
   */
  private read(inbound: Buffer): void {
    const { nats } = this;
    const { stream } = nats;
    let at = 0;
    // A receiver or the client may end the connection: then the rest of the stream is dropped.
    while (at < inbound.length && nats.stream === stream) {
      const found = this.find(inbound, at);
      if (found === 'part') {
        this.partial = { bytes: inbound.subarray(at), length: this.to + lineEndLength - at, stream };
        nats.inbound = null;
        return;
      }
      if (found === 'message') {
        const next = this.to + lineEndLength;
        if (this.receiver?.(inbound, this.from, this.to)) {
          at = next;
          continue;
        }
      }
      const end = findCommandEnd(inbound, at);
      nats.inbound = inbound.subarray(at, end);
      this.delegateToClient();
      if (end === undefined) return;
      if (this.hasUnparsedBytes()) {
        nats.inbound = inbound.subarray(at);
        return;
      }
      at = end;
    }
    if (nats.stream === stream) nats.inbound = at < inbound.length ? inbound.subarray(at) : null;
  }

  /** Completes a message, copying only its missing bytes; the bytes behind it stay in `inbound`. */
  private complete({ bytes, length, stream }: PartialMessage): void {
    const { nats } = this;
    const { inbound } = nats;
    this.partial = undefined;
    if (nats.stream !== stream || inbound === null || inbound === undefined) return;
    const missing = length - bytes.length;
    nats.inbound = Buffer.concat([bytes, inbound.subarray(0, missing)]);
    this.handleInbound();
    if (nats.stream !== stream || inbound.length <= missing) return;
    const behind = inbound.subarray(missing);
    nats.inbound = this.hasUnparsedBytes() ? Buffer.concat([nats.inbound, behind]) : behind;
  }

  /** True if the client has not consumed the bytes that it got. */
  private hasUnparsedBytes(): boolean {
    return Boolean(this.nats.inbound?.length);
  }

  /** Reads `MSG <subject> <sid> <size>`, the form of messages without a reply subject. */
  private find(bytes: Buffer, start: number): Found {
    if (!startsMessage(bytes, start)) return undefined;
    const sidFrom = skipPastSpace(bytes, start + 4);
    const sizeFrom = skipPastSpace(bytes, sidFrom);
    const lineEnd = skipDigits(bytes, sizeFrom);
    if (lineEnd === sizeFrom || bytes[lineEnd] !== carriageReturn || bytes[lineEnd + 1] !== lineFeed) return undefined;
    this.receiver = this.receivers.get(parseDecimal(bytes, sidFrom, sizeFrom - 1));
    if (this.receiver === undefined) return undefined;
    this.from = lineEnd + lineEndLength;
    this.to = this.from + parseDecimal(bytes, sizeFrom, lineEnd);
    const missing = this.to + lineEndLength - bytes.length;
    if (missing <= 0) return 'message';
    return missing <= maxMissingBytes ? 'part' : undefined;
  }
}

function startsMessage(bytes: Buffer, at: number): boolean {
  return bytes[at] === 0x4d && bytes[at + 1] === 0x53 && bytes[at + 2] === 0x47 && bytes[at + 3] === space;
}

/**
 * The end of a command that is left to the client; it may lie beyond the bytes that have arrived. `undefined` if its line
 * is incomplete or unknown: then the client gets everything that follows too.
 */
function findCommandEnd(bytes: Buffer, start: number): number | undefined {
  const lineEnd = bytes.indexOf(lineFeed, start);
  if (bytes[lineEnd - 1] !== carriageReturn) return undefined;
  if (!startsMessage(bytes, start)) return clientLines.has(bytes[start]) ? lineEnd + 1 : undefined;
  let sizeFrom = lineEnd - 1;
  while (isDigit(bytes[sizeFrom - 1])) sizeFrom -= 1;
  return lineEnd + 1 + parseDecimal(bytes, sizeFrom, lineEnd - 1) + lineEndLength;
}

/** The position after the next space, or after the end if there is none. */
function skipPastSpace(bytes: Buffer, from: number): number {
  let at = from;
  while (at < bytes.length && bytes[at] !== space) at += 1;
  return at + 1;
}

function skipDigits(bytes: Buffer, from: number): number {
  let at = from;
  while (isDigit(bytes[at])) at += 1;
  return at;
}

function isDigit(byte: number | undefined): byte is number {
  return byte !== undefined && byte >= zero && byte <= zero + 9;
}

/** The decimal number in a range of bytes; `NaN` if they are not all digits. */
function parseDecimal(bytes: Buffer, from: number, to: number): number {
  let value = 0;
  for (let at = from; at < to; at += 1) {
    const byte = bytes[at];
    if (!isDigit(byte)) return Number.NaN;
    value = value * 10 + byte - zero;
  }
  return value;
}
