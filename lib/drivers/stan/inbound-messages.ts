import type { NatsConnection } from './vendor-internals.js';

/** Receives one message as a range of the network buffer. Returns false to let the client parse it. Must not throw. */
export type MessageReceiver = (bytes: Buffer, from: number, to: number) => boolean;

/** The state in which the NATS client expects a control line. Source: nats 1.4.12 lib/nats.js (AWAITING_CONTROL). */
const awaitingControl = 0;

/** Above this many missing bytes, the client takes the message, since it collects chunks without copying. */
const maxMissingBytes = 65_536;
const space = 0x20;
const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const zero = 0x30;
const lineEndLength = 2;

/** The first byte of every other server operation: PING, PONG, +OK, INFO and -ERR. */
const clientLines: ReadonlySet<number | undefined> = new Set(Buffer.from('P+I-'));

/** A message that was cut off at the end of a chunk. */
interface PartialMessage {
  readonly bytes: Buffer;
  readonly length: number;
  readonly stream: NatsConnection['stream'];
}

/** A complete or partial message for a receiver; `undefined` for anything else. */
type Found = 'message' | 'part' | undefined;

/**
 * Extracts the messages of our subscriptions from the stream before the NATS client parses them. For each message the
 * client builds a string of up to 4,096 bytes, runs regular expressions over it and converts the payload to a string,
 * which is most of the CPU time of a delivery. All other operations go to the client.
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
   * Handles our messages here and passes other operations to the client, one at a time. Given the rest of the chunk,
   * the client would parse the events in it too.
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

  /** Completes a partial message by copying only its missing bytes. The rest stays in `inbound`. */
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
 * The end offset of an operation for the client, which may lie beyond the received bytes. `undefined` if the control
 * line is incomplete or unknown; the client then gets the rest of the buffer.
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
