import { IdentitySerializer } from '@nestjs/microservices/serializers/identity.serializer.js';
import { describe, expect, it } from 'vitest';
import { SerializationFailedError } from '../../../../lib/core/errors/publish.js';
import { createDecoder } from '../../../../lib/core/payload/decoder.js';
import { Encoder } from '../../../../lib/core/payload/encoder.js';
import { isPromise } from '../../../../lib/core/util/is-promise.js';

const subject = 'ticket:created';
const json = (value: unknown) => Buffer.from(JSON.stringify(value));
/** Short ASCII is encoded as a string, which is sent unchanged. */
const sent = (encoded: unknown) => Buffer.from(encoded as string);

describe('without a serializer or deserializer', () => {
  it('JSON is encoded and decoded synchronously', () => {
    const bytes = sent(new Encoder({}).encode(subject, { id: 1 }));
    expect(bytes).toEqual(json({ id: 1 }));
    expect(createDecoder({}).decode(subject, bytes)).toEqual({ id: 1 });
  });
});

describe('a custom serializer', () => {
  it('gets the packet and the subject as Nest passes them', () => {
    const seen: unknown[] = [];
    const encoder = new Encoder({ serializer: { serialize: (...received) => (seen.push(...received), 'x') } });
    expect(sent(encoder.encode(subject, { id: 1 }))).toEqual(Buffer.from('x'));
    expect(seen).toEqual([{ pattern: subject, data: { id: 1 } }, { channel: subject }]);
    expect(Object.keys(seen[0] as object)).toEqual(['pattern', 'data']);
  });

  it('receives the fields that a dispatch hook has added to the packet', () => {
    const seen: unknown[] = [];
    const encoder = new Encoder({ serializer: { serialize: (packet) => (seen.push(packet), 'x') } });
    expect(sent(encoder.encode(subject, { id: 1 }, { tenant: 'a' }))).toEqual(Buffer.from('x'));
    expect(seen).toEqual([{ pattern: subject, data: { id: 1 }, metadata: { tenant: 'a' } }]);
  });

  it.each<[string, unknown, Buffer]>([
    ['bytes are sent as they are', new Uint8Array([0, 255]), Buffer.from([0, 255])],
    ['zero bytes are sent as an empty payload', new Uint8Array(0), Buffer.alloc(0)],
    ['text is sent as UTF-8', 'é', Buffer.from('é')],
    ['a packet is sent as the JSON of its data', { pattern: subject, data: { id: 2 } }, json({ id: 2 })],
    ['any other value is sent as its JSON', { id: 3 }, json({ id: 3 })],
  ])('%s, sync or async', async (_what, output, bytes) => {
    expect(sent(new Encoder({ serializer: { serialize: () => output } }).encode(subject, {}))).toEqual(bytes);
    const later = new Encoder({ serializer: { serialize: () => Promise.resolve(output) } }).encode(subject, {});
    expect(isPromise(later)).toBe(true);
    expect(sent(await later)).toEqual(bytes);
  });

  it("can be Nest's identity serializer, which produces plain JSON", () => {
    expect(sent(new Encoder({ serializer: new IdentitySerializer() }).encode(subject, { id: 4 }))).toEqual(
      json({ id: 4 }),
    );
  });

  it.each<[string, unknown]>([
    ['an error', new Error('schema')],
    ['text', 'schema'],
  ])('fails with a typed error when it throws %s, sync or async', async (_what, thrown) => {
    const fail = () => {
      throw thrown as Error;
    };
    expect(() => new Encoder({ serializer: { serialize: fail } }).encode(subject, 1)).toThrow(SerializationFailedError);
    const later = new Encoder({ serializer: { serialize: async () => fail() } }).encode(subject, 1);
    await expect(later).rejects.toThrow(/serializer failed: schema/);
    await expect(later).rejects.toMatchObject({ cause: thrown });
    await expect(later).rejects.toBeInstanceOf(SerializationFailedError);
  });

  it('fails with a typed error when its result cannot be encoded, and passes a typed error through', async () => {
    expect(() => new Encoder({ serializer: { serialize: () => undefined } }).encode(subject, 1)).toThrow(
      SerializationFailedError,
    );
    await expect(
      new Encoder({ serializer: { serialize: () => Promise.resolve(undefined) } }).encode(subject, 1),
    ).rejects.toBeInstanceOf(SerializationFailedError);
    const own = new SerializationFailedError('mine');
    expect(() =>
      new Encoder({
        serializer: {
          serialize: () => {
            throw own;
          },
        },
      }).encode(subject, 1),
    ).toThrow(own);
  });
});
