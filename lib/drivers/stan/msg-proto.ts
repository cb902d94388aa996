import { readText } from '../shared/read-text.js';

const emptyData = Buffer.alloc(0);

/** Protobuf wire types. Source: the protobuf encoding guide. */
const varintType = 0;
const fixed64Type = 1;
const bytesType = 2;
const fixed32Type = 5;
const maxVarintLength = 10;

/**
 * One `pb.MsgProto`, decoded in place from the network buffer; only numbers are copied. Hand-written because it is on
 * the path of every delivery, where the vendor converts to a string, back to a buffer, and then to generated classes.
 * The subject is skipped, since the subscription knows it.
 * Source of the field numbers: stan.go 0.10.4 pb/protocol.proto.
 */
export class MsgProto {
  sequence = 0;
  timestampNs = 0;
  redelivered = false;
  redeliveryCount = 0;
  crc32 = 0;
  private dataFrom = 0;
  private dataTo = 0;
  private replyFrom = 0;
  private replyTo = 0;

  /** @throws RangeError if the bytes are not a `MsgProto` */
  constructor(
    private readonly bytes: Buffer,
    private at: number,
    private readonly end: number,
  ) {
    while (this.at < end) this.readField(this.varint());
    if (this.sequence === 0) throw new RangeError('it has no sequence');
  }

  /** The payload, as a view of the network buffer. */
  get data(): Buffer {
    return this.dataTo === this.dataFrom ? emptyData : this.bytes.subarray(this.dataFrom, this.dataTo);
  }

  get text(): string {
    return this.dataTo === this.dataFrom ? '' : readText(this.bytes, this.dataFrom, this.dataTo);
  }

  /** The field `reply`, which no official client sets; empty if it is not set. */
  get reply(): string {
    return this.replyTo === this.replyFrom ? '' : readText(this.bytes, this.replyFrom, this.replyTo);
  }

  private readField(key: number): void {
    const type = key & 7;
    if (type === varintType) this.setNumber(key, this.varint());
    else if (type === bytesType) this.readBytesField(key, this.varint());
    else if (type === fixed64Type) this.skip(8);
    else if (type === fixed32Type) this.skip(4);
    else throw new RangeError(`a field has the unknown wire type ${type}`);
  }

  private readBytesField(key: number, length: number): void {
    const from = this.at;
    this.skip(length);
    if (key === dataKey) {
      this.dataFrom = from;
      this.dataTo = this.at;
    } else if (key === replyKey) {
      this.replyFrom = from;
      this.replyTo = this.at;
    }
  }

  private setNumber(key: number, value: number): void {
    if (key === 1 << 3) this.sequence = value;
    else if (key === 5 << 3) this.timestampNs = value;
    else if (key === 6 << 3) this.redelivered = value !== 0;
    else if (key === 7 << 3) this.redeliveryCount = value;
    else if (key === 10 << 3) this.crc32 = value;
  }

  private skip(length: number): void {
    this.at += length;
    if (this.at > this.end) throw new RangeError('it ends within a field');
  }

  /** Numbers above 2^53, such as time stamps in nanoseconds, lose their lowest bits. */
  private varint(): number {
    const { bytes, at: from, end } = this;
    let value = 0;
    let factor = 1;
    for (let at = from; at < end && at < from + maxVarintLength; at += 1) {
      const byte = bytes[at] ?? 0;
      if (byte < 0x80) {
        this.at = at + 1;
        return value + byte * factor;
      }
      value += (byte & 0x7f) * factor;
      factor *= 0x80;
    }
    throw new RangeError(
      end - from < maxVarintLength ? 'it ends within a number' : 'a number is longer than ten bytes',
    );
  }
}

const replyKey = (3 << 3) | bytesType;
const dataKey = (4 << 3) | bytesType;

// Division instead of shifts, which would cut a number to 32 bits.

/** A number in protobuf's encoding: seven bits per byte, the lowest first. */
export function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
  return [...bytes, rest];
}

/** How many bytes a number takes in that encoding. */
export function varintLength(value: number): number {
  let length = 1;
  for (let rest = value; rest > 0x7f; rest = Math.floor(rest / 0x80)) length += 1;
  return length;
}

/** Writes a number at a position, and returns the position after it. */
export function writeVarint(target: Uint8Array, at: number, value: number): number {
  let offset = at;
  let rest = value;
  for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) target[offset++] = (rest % 0x80) | 0x80;
  target[offset++] = rest;
  return offset;
}
