import type { Clock } from '../../../core/util/clock.js';
import type { NatsMessage, ClientParser, ClientProtocol } from './vendor-internals.js';
import { betweenCommands } from './vendor-internals.js';

const noBytes = Buffer.alloc(0);

/** The positions of the parts of a message. The object is reused for the next message, so copy what you keep. */
export class InboundMessage {
  bytes: Buffer = noBytes;
  /** The whole command. */
  from = 0;
  to = 0;
  subjectFrom = 0;
  subjectTo = 0;
  /** Empty if there is none. */
  replyFrom = 0;
  replyTo = 0;
  /** Empty if there are none. */
  headersFrom = 0;
  dataFrom = 0;
  dataTo = 0;
}

/** Converts a message that the client has parsed. */
export function toInboundMessage(native: NatsMessage, reply: string): InboundMessage {
  const headers = native.headers === undefined ? noBytes : headerBytes(native.headers);
  const message = new InboundMessage();
  const subject = Buffer.from(native.subject);
  message.bytes = Buffer.concat([subject, Buffer.from(reply), headers, native.data]);
  message.subjectTo = subject.length;
  message.replyFrom = message.subjectTo;
  message.replyTo = message.bytes.length - headers.length - native.data.length;
  message.headersFrom = message.replyTo;
  message.dataFrom = message.headersFrom + headers.length;
  message.dataTo = message.bytes.length;
  return message;
}

/** Source: nats-server 2.15.2 server/consumer.go (sendIdleHeartbeat). */
const idleHeartbeat = 'NATS/1.0 100 Idle Heartbeat\r\n';

/** An event with the same header line is no heartbeat: it has a reply subject. */
export function isIdleHeartbeat({ bytes, replyFrom, replyTo, headersFrom, dataFrom }: InboundMessage): boolean {
  if (replyTo > replyFrom) return false;
  return (
    bytes.toString('latin1', headersFrom, Math.min(dataFrom, headersFrom + idleHeartbeat.length)) === idleHeartbeat
  );
}

function headerBytes(headers: NonNullable<NatsMessage['headers']>): Buffer {
  const lines = [...headers].flatMap(([name, values]) => values.map((value) => `${name}: ${value}\r\n`));
  return Buffer.from(`NATS/1.0\r\n${lines.join('')}\r\n`);
}

/**
 * Receives a message and its arrival time. Returns false to pass it on to the client, which calls the subscription's
 * callback. Must not throw.
 */
export type MessageReceiver = (message: InboundMessage, nowMs: number) => boolean;

/** If more bytes than this are missing, the command is left to the client, which collects chunks without copying. */
const maxBytesToWaitFor = 65_536;
const space = 0x20;
const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const charH = 0x48;
const charM = 0x4d;
const zero = 0x30;
const lineEndLength = 2;
const maxTokens = 5;

/** The result of parsing: a message for a receiver, another complete command, an incomplete one or an unknown one. */
type Found = 'message' | 'other' | 'part' | 'unknown';

/**
 * Intercepts the messages of our subscriptions before the client's parser, which reads byte by byte and allocates about
 * ten objects per message. All other commands are passed to the client one at a time.
 */
export class JetStreamInboundMessages {
  private readonly receivers = new Map<number, MessageReceiver>();
  private parser: ClientParser | undefined;
  // The result of find(), in fields, so that nothing is allocated per message.
  private readonly message = new InboundMessage();
  private receiver: MessageReceiver | undefined;
  private readonly tokenStarts = new Int32Array(maxTokens + 1);

  constructor(
    private readonly protocol: ClientProtocol,
    private readonly clock: Clock,
  ) {}

  /** Passes the messages of the subscription `sid` to `receiver`. */
  receive(sid: number, receiver: MessageReceiver): void {
    this.receivers.set(sid, receiver);
  }

  remove(sid: number): void {
    this.receivers.delete(sid);
  }

  /** Reads the stream before the client's parser. Call it after each reconnect, since the client then has a new parser. */
  attach(): void {
    const { parser } = this.protocol;
    if (parser === this.parser) return;
    this.parser = parser;
    const leaveToClient = parser.parse.bind(parser);
    const reader = new StreamReader(leaveToClient, (bytes) => this.read(bytes, leaveToClient));
    let isBetweenCommands = false;
    parser.parse = (bytes) => {
      // The client's parser may already have the beginning of a command.
      isBetweenCommands ||= parser.state === betweenCommands;
      if (isBetweenCommands) reader.take(bytes);
      else leaveToClient(bytes);
    };
  }

  /** Handles all complete commands. Returns where an incomplete one begins, and how many of its bytes are missing. */
  private read(bytes: Buffer, leaveToClient: (bytes: Uint8Array) => void): Rest {
    const nowMs = this.clock.nowMs();
    let at = 0;
    while (at < bytes.length) {
      const found = this.find(bytes, at);
      const { message } = this;
      if (found === 'unknown') return { at, missing: Infinity };
      if (found === 'part') return { at, missing: message.to - bytes.length };
      const { to } = message;
      if (found === 'other' || this.receiver?.(message, nowMs) !== true) leaveToClient(bytes.subarray(at, to));
      else this.count(message);
      at = to;
    }
    return { at, missing: 0 };
  }

  private count({ headersFrom, dataTo }: InboundMessage): void {
    this.protocol.inMsgs += 1;
    this.protocol.inBytes += dataTo - headersFrom;
  }

  private find(bytes: Buffer, start: number): Found {
    const hasHeaders = bytes[start] === charH;
    if (!hasHeaders && bytes[start] !== charM) return this.findLine(bytes, start);
    const { tokenStarts } = this;
    let at = start + (hasHeaders ? 5 : 4);
    if (at <= bytes.length && bytes[at - 1] !== space) return 'unknown';
    let count = 1;
    tokenStarts[0] = at;
    for (; at < bytes.length; at += 1) {
      const byte = bytes[at];
      if (byte === carriageReturn) break;
      if (byte !== space) continue;
      if (count === maxTokens) return 'unknown';
      tokenStarts[count++] = at + 1;
    }
    // The line itself is incomplete.
    if (at + 1 >= bytes.length) return this.waitFor(bytes, start);
    if (bytes[at + 1] !== lineFeed) return 'unknown';
    tokenStarts[count] = at + 1;
    return this.readTokens(bytes, { start, count, lineEnd: at, hasHeaders });
  }

  private readTokens(bytes: Buffer, { start, count, lineEnd, hasHeaders }: Line): Found {
    const sizes = hasHeaders ? 2 : 1;
    const hasReply = count === 3 + sizes;
    if (!hasReply && count !== 2 + sizes) return 'unknown';
    const size = this.numberAt(bytes, count - 1);
    const headerSize = hasHeaders ? this.numberAt(bytes, count - 2) : 0;
    const sid = this.numberAt(bytes, 1);
    if (size < 0 || headerSize < 0 || headerSize > size || sid < 0) return 'unknown';
    const { message, tokenStarts } = this;
    // Destructuring a typed array would allocate an iterator.
    const replyFrom = tokenStarts[2] ?? 0;
    message.bytes = bytes;
    message.from = start;
    message.subjectFrom = tokenStarts[0] ?? 0;
    message.subjectTo = (tokenStarts[1] ?? 0) - 1;
    message.replyFrom = replyFrom;
    message.replyTo = hasReply ? (tokenStarts[3] ?? 0) - 1 : replyFrom;
    message.headersFrom = lineEnd + lineEndLength;
    message.dataFrom = message.headersFrom + headerSize;
    message.dataTo = message.headersFrom + size;
    message.to = message.dataTo + lineEndLength;
    if (message.to > bytes.length) return 'part';
    this.receiver = this.receivers.get(sid);
    return this.receiver === undefined ? 'other' : 'message';
  }

  /** PING, PONG, +OK, INFO and -ERR consist of one line. */
  private findLine(bytes: Buffer, start: number): Found {
    const end = bytes.indexOf(lineFeed, start);
    if (end < 0) return this.waitFor(bytes, start);
    this.message.to = end + 1;
    return 'other';
  }

  private waitFor(bytes: Buffer, start: number): Found {
    this.message.to = bytes.length + 1;
    return bytes.length - start > maxBytesToWaitFor ? 'unknown' : 'part';
  }

  /** The decimal number in a token; negative if it is not a number. */
  private numberAt(bytes: Buffer, token: number): number {
    const from = this.tokenStarts[token] ?? 0;
    const to = (this.tokenStarts[token + 1] ?? 0) - 1;
    if (from >= to) return -1;
    let value = 0;
    for (let at = from; at < to; at += 1) {
      const digit = (bytes[at] ?? 0) - zero;
      if (digit < 0 || digit > 9) return -1;
      value = value * 10 + digit;
    }
    return value;
  }
}

interface Line {
  readonly start: number;
  /** The number of tokens after the operation name. */
  readonly count: number;
  readonly lineEnd: number;
  readonly hasHeaders: boolean;
}

interface Rest {
  readonly at: number;
  readonly missing: number;
}

/** Joins chunks, so that each command is either read as a whole here, or passed to the client as a whole. */
class StreamReader {
  private kept: Buffer | undefined;
  /** The remaining bytes of a command whose start was passed to the client. */
  private owedToClient = 0;

  constructor(
    private readonly leaveToClient: (bytes: Uint8Array) => void,
    private readonly read: (bytes: Buffer) => Rest,
  ) {}

  take(chunk: Uint8Array): void {
    let bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    if (this.owedToClient > 0) {
      const owed = Math.min(bytes.length, this.owedToClient);
      this.owedToClient -= owed;
      this.leaveToClient(bytes.subarray(0, owed));
      bytes = bytes.subarray(owed);
    }
    if (this.kept !== undefined) bytes = Buffer.concat([this.kept, bytes]);
    this.kept = undefined;
    const { at, missing } = this.read(bytes);
    if (missing === 0) return;
    const rest = bytes.subarray(at);
    if (missing <= maxBytesToWaitFor) this.kept = rest;
    else {
      this.owedToClient = missing;
      this.leaveToClient(rest);
    }
  }
}
