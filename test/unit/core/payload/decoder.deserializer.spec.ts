import { IdentityDeserializer, IncomingRequestDeserializer } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';
import { createDecoder } from '../../../../lib/core/payload/decoder.js';
import { isPromise } from '../../../../lib/core/util/is-promise.js';

const subject = 'ticket:created';

describe('a custom deserializer', () => {
  it('gets the bytes and the subject', () => {
    const seen: unknown[] = [];
    createDecoder({ deserializer: { deserialize: (...received) => seen.push(...received) } }).decode(
      subject,
      Buffer.from('x'),
    );
    expect(seen).toEqual([Buffer.from('x'), { channel: subject }]);
  });

  it.each<[string, unknown, unknown]>([
    ['a packet is unwrapped to its data', { pattern: subject, data: { id: 1 } }, { id: 1 }],
    ['bytes are data', Buffer.from([0, 255]), Buffer.from([0, 255])],
    ['a non-packet object is data', { id: 3, price: 5 }, { id: 3, price: 5 }],
    ['null is data', null, null],
    ['a number is data', 7, 7],
  ])('%s, sync or async', async (_what, output, data) => {
    expect(createDecoder({ deserializer: { deserialize: () => output } }).decode(subject, Buffer.alloc(0))).toEqual(
      data,
    );
    const later = createDecoder({ deserializer: { deserialize: () => Promise.resolve(output) } }).decode(
      subject,
      Buffer.alloc(0),
    );
    expect(isPromise(later)).toBe(true);
    expect(await later).toEqual(data);
  });

  it.each([new IdentityDeserializer(), new IncomingRequestDeserializer()])(
    "can be one of Nest's pass-through deserializers, which gives the handler the bytes",
    (deserializer) => {
      const bytes = Buffer.from([0, 255]);
      expect(createDecoder({ deserializer }).decode(subject, bytes)).toBe(bytes);
    },
  );

  it('has its error or rejection reported as the cause of an undecodable payload', async () => {
    const fail = () => {
      throw new RangeError('bad schema');
    };
    expect(() => createDecoder({ deserializer: { deserialize: fail } }).decode(subject, Buffer.alloc(1))).toThrow(
      RangeError,
    );
    await expect(
      createDecoder({ deserializer: { deserialize: async () => fail() } }).decode(subject, Buffer.alloc(1)),
    ).rejects.toThrow(RangeError);
  });
});
