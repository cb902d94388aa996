import { createRequire } from 'node:module';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { MsgProto } from '../../../../lib/drivers/stan/msg-proto.js';

interface VendorMsgProto {
  setSequence(value: number): void;
  setSubject(value: string): void;
  setReply(value: string): void;
  setData(value: Uint8Array): void;
  setTimestamp(value: number): void;
  setRedelivered(value: boolean): void;
  setRedeliveryCount(value: number): void;
  setCrc32(value: number): void;
  serializeBinary(): Uint8Array;
}
interface VendorMessages {
  readonly pb: { readonly MsgProto: new () => VendorMsgProto };
}
const vendor = createRequire(import.meta.url)('node-nats-streaming/lib/pb') as VendorMessages;

const messageFields = fc.record({
  sequence: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
  data: fc.uint8Array({ maxLength: 300 }),
  reply: fc.string({ maxLength: 300 }),
  timestampNs: fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER }),
  redelivered: fc.boolean(),
  redeliveryCount: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  crc32: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
});
type MessageFields = typeof messageFields extends fc.Arbitrary<infer Values> ? Values : never;

function encode({ sequence, data, reply, timestampNs, redelivered, redeliveryCount, crc32 }: MessageFields): Buffer {
  const message = new vendor.pb.MsgProto();
  message.setSequence(sequence);
  message.setSubject('ticket:créé');
  message.setReply(reply);
  message.setData(data);
  message.setTimestamp(timestampNs);
  message.setRedelivered(redelivered);
  message.setRedeliveryCount(redeliveryCount);
  message.setCrc32(crc32);
  return Buffer.from(message.serializeBinary());
}

const read = (bytes: Buffer): MsgProto => new MsgProto(bytes, 0, bytes.length);
const varint = (value: bigint): number[] =>
  value < 0x80n ? [Number(value)] : [Number(value & 0x7fn) | 0x80, ...varint(value >> 7n)];

describe('decoding a MsgProto', () => {
  it('matches the generated protobuf classes, at any offset in a buffer', async () => {
    await fc.assert(
      fc.property(messageFields, fc.nat(40), (values, padding) => {
        const bytes = encode(values);
        const around = Buffer.concat([Buffer.alloc(padding, 0xff), bytes, Buffer.alloc(padding, 0xff)]);
        const message = new MsgProto(around, padding, padding + bytes.length);
        const { sequence, reply, timestampNs, redelivered, redeliveryCount, crc32 } = message;
        expect({
          sequence,
          data: new Uint8Array(message.data),
          reply,
          timestampNs,
          redelivered,
          redeliveryCount,
          crc32,
        }).toEqual(values);
      }),
    );
  });

  it("keeps the server's timestamp to the microsecond", () => {
    const nowNs = 1_795_500_000_123_456_789n;
    const { timestampNs } = read(Buffer.from([0x08, 1, 0x28, ...varint(nowNs)]));
    expect(Math.abs(timestampNs - Number(nowNs))).toBeLessThan(1_000);
  });

  it('defaults to empty data and not redelivered when those fields are omitted', () => {
    const { data, redelivered, redeliveryCount } = read(Buffer.from([0x08, 7]));
    expect([data.length, redelivered, redeliveryCount]).toEqual([0, false, 0]);
  });

  it('skips unknown fields of every wire type', () => {
    const added = [0x61, 1, 2, 3, 4, 5, 6, 7, 8, 0x65, 1, 2, 3, 4, 0x62, 2, 9, 9, 0x60, 0x80, 1];
    expect(read(Buffer.from([...added, 0x08, 7])).sequence).toBe(7);
  });

  it('rejects a message that is truncated at any offset', () => {
    const bytes = encode({
      sequence: 300,
      data: Buffer.alloc(200, 1),
      reply: 'somewhere',
      timestampNs: 5e15,
      redelivered: true,
      redeliveryCount: 3,
      crc32: 70_000,
    });
    const wholeAt = new Set<number>();
    for (let length = 0; length <= bytes.length; length += 1) {
      try {
        read(bytes.subarray(0, length));
        wholeAt.add(length);
      } catch (error) {
        expect(error).toBeInstanceOf(RangeError);
      }
    }
    // A prefix is a valid message only if it ends at a field boundary after the sequence.
    expect(wholeAt.size).toBeLessThan(9);
    expect(wholeAt).toContain(bytes.length);
  });

  it('never reads past the end, whatever the bytes are', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (noise) => {
        const bytes = Buffer.concat([noise, Buffer.alloc(20, 0x08)]);
        let data: Buffer = Buffer.alloc(0);
        try {
          ({ data } = new MsgProto(bytes, 0, noise.length));
        } catch (error) {
          expect(error).toBeInstanceOf(RangeError);
        }
        expect(data.length).toBeLessThanOrEqual(noise.length);
      }),
      { numRuns: 500 },
    );
  });
});

describe('the MsgProto decode error', () => {
  it.each<[string, number[], string]>([
    ['without a sequence', [], 'it has no sequence'],
    ['with a sequence of zero', [0x08, 0x00], 'it has no sequence'],
    ['truncated within a varint', [0x08, 0x80], 'it ends within a number'],
    ['truncated after a field tag', [0x08], 'it ends within a number'],
    ['truncated within a field', [0x08, 0x01, 0x22, 0x05, 0x61], 'it ends within a field'],
    ['truncated within a 64-bit field', [0x08, 0x01, 0x79, 1, 2, 3, 4, 5, 6, 7], 'it ends within a field'],
    ['truncated within a 32-bit field', [0x08, 0x01, 0x7d, 1, 2, 3], 'it ends within a field'],
    ['with a group', [0x08, 0x01, 0x7b], 'a field has the unknown wire type 3'],
    ['with an unterminated varint', [0x08, ...Array<number>(10).fill(0x80), 0x01], 'a number is longer than ten bytes'],
  ])('gives the reason for a message %s', (_what, bytes, reason) => {
    expect(() => read(Buffer.from(bytes))).toThrow(reason);
  });

  it('is not raised when the last field ends exactly at the end, or for a ten-byte varint', () => {
    expect(read(Buffer.from([0x08, 0x07, 0x7d, 1, 2, 3, 4])).sequence).toBe(7);
    expect(read(Buffer.from([0x08, 0x07, 0x79, 1, 2, 3, 4, 5, 6, 7, 8])).sequence).toBe(7);
    expect(read(Buffer.from([0x08, 0x07, 0x78, ...Array<number>(9).fill(0x80), 0x00])).sequence).toBe(7);
  });

  it('does not depend on the bytes after the message', () => {
    const bytes = Buffer.from([0x08, 0x07, 0x80, 0x01]);
    expect(new MsgProto(bytes, 0, 2).sequence).toBe(7);
    expect(() => new MsgProto(Buffer.from([0x08, 0x87, 0x01]), 0, 2)).toThrow('it ends within a number');
  });
});
