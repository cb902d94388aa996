import { randomBytes } from 'node:crypto';

import { writeData } from '../../core/util/encoded-data.js';
import type { EncodedData } from '../../core/util/encoded-data.js';
import { varint, varintLength, writeVarint } from './msg-proto.js';
import type { OutboundCommands } from './outbound-commands.js';

/** Protobuf field tags of `pb.PubMsg`, all length-delimited. Source: stan.go 0.10.4 pb/protocol.proto. */
const clientIdTag = 0x0a;
const guidTag = 0x12;
const subjectTag = 0x1a;

/** Holds our headers: the server stores and delivers this field, and no official client uses it. [STAN-PUB-8] */
const replyTag = 0x22;
const dataTag = 0x2a;
const connIdTag = 0x32;

/** Limits the memory of an app that uses a new subject for each event. */
const maxCachedSubjects = 1_000;
const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const zero = 0x30;

/** The fields that are the same in all events of a session. */
export interface PublishOrigin {
  readonly pubPrefix: string;
  readonly ackSubject: string;
  readonly clientId: string;
  readonly connId: Uint8Array;
}

interface SubjectParts {
  readonly subject: string;
  /** The `PUB` command before its size. */
  readonly command: Buffer;
  /** The protobuf field with the subject, which follows the guid. */
  readonly field: Buffer;
  /** The bytes before the data of an event without headers, indexed by the number of digits in its size. */
  readonly heads: (Buffer | undefined)[];
}

/**
 * Encodes the events of one session as complete NATS `PUB` commands, copying the payload once. The vendor's `publish()`
 * makes several copies, generated objects and a timer per event, which is about half of the CPU time of a publish.
 */
export class PublishEncoder {
  private readonly subjects = new Map<string, SubjectParts>();
  private last: SubjectParts | undefined;
  /** The bytes after the command's size: CRLF, the client id, and the tag of the guid. */
  private readonly clientField: Buffer;
  private readonly connField: Buffer;
  /** The length of the client id, guid and connection id fields. */
  private readonly fixedLength: number;

  constructor(
    private readonly origin: PublishOrigin,
    private readonly guids: PublishGuids,
  ) {
    const lineEnd = Buffer.from([carriageReturn, lineFeed]);
    const clientId = field(clientIdTag, Buffer.from(origin.clientId));
    this.clientField = Buffer.concat([lineEnd, clientId, Buffer.from([guidTag, guidLength])]);
    this.connField = Buffer.concat([field(connIdTag, origin.connId), lineEnd]);
    this.fixedLength = this.clientField.length + guidLength + this.connField.length - 2 * lineEnd.length;
  }

  /** Sends an event; `number` becomes part of its guid. `headerText` is ASCII. */
  send(to: OutboundCommands, subject: string, number: number, data: EncodedData, headerText: string): void {
    const { connField } = this;
    const parts = this.getParts(subject);
    const dataLength = data.length;
    // Empty fields are left out, as in every proto3 encoder.
    const dataFieldLength = dataLength === 0 ? 0 : 1 + varintLength(dataLength) + dataLength;
    const replyLength = headerText.length;
    const replyFieldLength = replyLength === 0 ? 0 : 1 + varintLength(replyLength) + replyLength;
    const size = this.fixedLength + parts.field.length + replyFieldLength + dataFieldLength;
    const sizeLength = decimalLength(size);
    const head = (parts.heads[sizeLength] ??= this.createHead(parts, sizeLength));
    let at = to.reserve(head.length + replyFieldLength + dataFieldLength + connField.length);
    const { bytes } = to;
    bytes.set(head, at);
    const sizeEnd = at + parts.command.length + sizeLength;
    writeDecimal(bytes, sizeEnd, size);
    this.guids.writeNumber(bytes, sizeEnd + this.clientField.length + guidLength, number);
    at += head.length;
    if (replyLength > 0) {
      bytes[at++] = replyTag;
      at = writeVarint(bytes, at, replyLength);
      at += bytes.write(headerText, at, 'latin1');
    }
    if (dataLength > 0) {
      bytes[at++] = dataTag;
      at = writeVarint(bytes, at, dataLength);
      writeData(bytes, at, data);
      at += dataLength;
    }
    bytes.set(connField, at);
    to.send();
  }

  /** A template, with zeros for the size and for the number in the guid. */
  private createHead({ command, field: subjectField }: SubjectParts, sizeLength: number): Buffer {
    const guid = Buffer.alloc(guidLength);
    this.guids.write(guid, 0, 0);
    return Buffer.concat([command, Buffer.alloc(sizeLength, zero), this.clientField, guid, subjectField]);
  }

  private getParts(subject: string): SubjectParts {
    if (this.last?.subject === subject) return this.last;
    this.last = this.subjects.get(subject) ?? this.createParts(subject);
    return this.last;
  }

  private createParts(subject: string): SubjectParts {
    if (this.subjects.size >= maxCachedSubjects) this.subjects.clear();
    const { pubPrefix, ackSubject } = this.origin;
    const command = Buffer.from(`PUB ${pubPrefix}.${subject} ${ackSubject} `);
    const parts = { subject, command, field: field(subjectTag, Buffer.from(subject)), heads: [] };
    this.subjects.set(subject, parts);
    return parts;
  }
}

function field(tag: number, bytes: Uint8Array): Buffer {
  return Buffer.from([tag, ...varint(bytes.length), ...bytes]);
}

function decimalLength(value: number): number {
  let length = 1;
  for (let rest = value; rest >= 10; rest = Math.floor(rest / 10)) length += 1;
  return length;
}

/** Writes a number so that it ends before `end`. */
function writeDecimal(target: Buffer, end: number, value: number): void {
  let offset = end;
  let rest = value;
  do {
    const above = Math.floor(rest / 10);
    target[--offset] = zero + rest - above * 10;
    rest = above;
  } while (rest > 0);
}

// node-nats-streaming generates guids and connection ids with nuid: 22 characters each.
const nuidBytes = 22;

/**
 * The exact size of an event as the server counts it against its maximum payload: that of the `PubMsg` around the data.
 * The `MsgProto` in which the server delivers the event is never larger.
 */
export function pubMsgBytes(clientId: string, subject: string, payloadBytes: number, headerBytes = 0): number {
  return (
    fieldBytes(Buffer.byteLength(clientId)) +
    fieldBytes(nuidBytes) +
    fieldBytes(Buffer.byteLength(subject)) +
    fieldBytes(headerBytes) +
    fieldBytes(payloadBytes) +
    fieldBytes(nuidBytes)
  );
}

/** The size of a length-delimited protobuf field with a number below 16; an empty field is left out. */
function fieldBytes(length: number): number {
  return length === 0 ? 0 : 1 + varintLength(length) + length;
}

/**
 * Calculates how many bytes of data fit into one event. Called for every publish, mostly with the same subject, so it
 * keeps the last result.
 */
export class DataLimit {
  private subject: string | undefined;
  private headerBytes = 0;
  private limitBytes = 0;
  private cached = 0;

  constructor(private readonly clientId: string) {}

  /** For a server that takes at most `limitBytes` per message. Negative if not even an empty event fits. */
  get(limitBytes: number, subject: string, headerBytes: number): number {
    if (subject === this.subject && headerBytes === this.headerBytes && limitBytes === this.limitBytes)
      return this.cached;
    this.subject = subject;
    this.headerBytes = headerBytes;
    this.limitBytes = limitBytes;
    this.cached = largestField(limitBytes - pubMsgBytes(this.clientId, subject, 0, headerBytes));
    return this.cached;
  }
}

/** The longest content of a field whose total size is at most `bytes`. */
function largestField(bytes: number): number {
  let lengthBytes = 1;
  while (varintLength(bytes - 1 - lengthBytes) > lengthBytes) lengthBytes += 1;
  // An empty field is left out, and takes no bytes.
  return bytes >= 0 ? Math.max(0, bytes - 1 - lengthBytes) : bytes;
}

/** The length of the vendor's guids, which {@link pubMsgBytes} relies on. */
export const guidLength = 22;
const prefixLength = 12;
const digitCount = guidLength - prefixLength;
const base = 36;

const nine = 0x39;
const lowerA = 0x61;
const digits = Buffer.from('0123456789abcdefghijklmnopqrstuvwxyz');

/** All pairs of digits. */
const endings = Array.from({ length: base * base }, (_, number) => number.toString(base).padStart(2, '0'));

/**
 * The guids of one session's publishes: a prefix that is unique to the session, and the number of the publish in base 36.
 * Written and read as bytes, without making a string.
 */
export class PublishGuids {
  private readonly prefix = randomBytes(prefixLength / 2).toString('hex');
  private readonly prefixBytes = Buffer.from(this.prefix);
  /** A guid without its last two digits: it stays the same for many publishes in a row. */
  private beginning = '';
  private above = -1;

  format(number: number): string {
    const above = Math.floor(number / endings.length);
    if (above !== this.above) {
      this.above = above;
      this.beginning = this.prefix + above.toString(base).padStart(digitCount - 2, '0');
    }
    return this.beginning + (endings[number - above * endings.length] ?? '');
  }

  /** The number in a guid; `undefined` if the guid is not of this session. */
  parse(guid: string): number | undefined {
    return guid.length === guidLength ? this.read(Buffer.from(guid), 0) : undefined;
  }

  /** Writes the guid of a number, and returns the position after it. */
  write(target: Buffer, at: number, number: number): number {
    target.set(this.prefixBytes, at);
    this.writeNumber(target, at + guidLength, number);
    return at + guidLength;
  }

  /** Writes the digits of a number into a guid that ends before `end`. */
  writeNumber(target: Buffer, end: number, number: number): void {
    let rest = number;
    for (let offset = end - 1; offset >= end - digitCount; offset -= 1) {
      const above = Math.floor(rest / base);
      target[offset] = digits[rest - above * base] ?? zero;
      rest = above;
    }
  }

  /** The number in the guid at this position; `undefined` if there is no guid of this session. */
  read(bytes: Buffer, at: number): number | undefined {
    const { prefixBytes } = this;
    for (let index = 0; index < prefixLength; index += 1) {
      if (bytes[at + index] !== prefixBytes[index]) return undefined;
    }
    let number = 0;
    for (let offset = at + prefixLength; offset < at + guidLength; offset += 1) {
      const digit = parseDigit(bytes[offset] ?? 0);
      if (digit === undefined) return undefined;
      number = number * base + digit;
    }
    return number;
  }
}

function parseDigit(byte: number): number | undefined {
  if (byte >= zero && byte <= nine) return byte - zero;
  const digit = byte - lowerA + 10;
  return digit >= 10 && digit < base ? digit : undefined;
}
