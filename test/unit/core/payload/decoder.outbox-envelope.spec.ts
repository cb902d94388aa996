import { describe, expect, it } from 'vitest';
import { DecodedEvent, createDecoder, mergeHeaders, outboxEnvelope } from '../../../../lib/core/payload/decoder.js';
import { encodeHeaders } from '../../../../lib/core/payload/headers.js';

const subject = 'order:placed';
const json = (value: unknown) => Buffer.from(JSON.stringify(value));
const envelope = {
  id: '0197a',
  topic: subject,
  key: 'customer 1',
  headers: { tenant: 'a' },
  createdAt: 1_790_000_000_000,
  payload: { orderId: 1 },
};
const decode = (value: unknown) => createDecoder({ deserializer: outboxEnvelope() }).decode(subject, json(value));

describe("an event in the envelope of Nest's outbox", () => {
  it('decodes to its payload, with id, key and headers', () => {
    const headers = new Map([
      ['tenant', 'a'],
      ['id', '0197a'],
      ['key', 'customer 1'],
    ]);
    expect(decode(envelope)).toEqual(new DecodedEvent({ orderId: 1 }, headers));
  });

  it('may lack a key and a payload, since JSON omits undefined', () => {
    const { payload, ...bare } = envelope;
    expect(payload).toBeDefined();
    expect(decode({ ...bare, key: null, headers: {} })).toEqual(
      new DecodedEvent(undefined, new Map([['id', '0197a']])),
    );
  });

  it.each<[string, unknown]>([
    ['an object with an id', { id: '1', payload: 7 }],
    ['an envelope without its id', { ...envelope, id: undefined }],
    ['an envelope with a numeric key', { ...envelope, key: 7 }],
    ['an envelope without headers', { ...envelope, headers: null }],
    ['an envelope whose headers are a string', { ...envelope, headers: 'tenant=a' }],
    ['an envelope with a different time format', { ...envelope, createdAt: '2026-11-26' }],
    ['an envelope whose topic is not a string', { ...envelope, topic: 7 }],
    ['data that looks like a packet', { pattern: 'x', data: 7, metadata: { id: '1' } }],
    ['null', null],
    ['a list', [envelope]],
  ])('is not detected in plain data: %s', (_what, value) => {
    expect(decode(value)).toEqual(JSON.parse(JSON.stringify(value)));
  });

  it('decodes the same when no subject is given', () => {
    expect(outboxEnvelope().deserialize(json(7))).toEqual({ pattern: undefined, data: 7 });
    expect(outboxEnvelope().deserialize(json(7), { channel: subject })).toEqual({ pattern: subject, data: 7 });
  });

  it('decodes an empty payload as undefined, and rejects invalid JSON', () => {
    expect(createDecoder({ deserializer: outboxEnvelope() }).decode(subject, Buffer.alloc(0))).toBeUndefined();
    expect(() => createDecoder({ deserializer: outboxEnvelope() }).decode(subject, Buffer.from('{'))).toThrow(
      SyntaxError,
    );
  });
});

describe('the metadata of a packet', () => {
  const decodePacket = (metadata: unknown) =>
    createDecoder({ deserializer: { deserialize: () => ({ pattern: subject, data: 1, metadata }) } }).decode(
      subject,
      Buffer.alloc(1),
    );

  it('provides headers with lower-case names, and skips invalid ones', () => {
    const headers = { 'X-Tenant': 'a', 'no name': 'b', number: 7, id: 'no id', key: 'no key', __proto__x: 'c' };
    const expected = new DecodedEvent(1, new Map([['x-tenant', 'a']]));
    expect(decodePacket({ headers })).toEqual(expected);
    expect(decodePacket({ headers: new Map(Object.entries(headers)) })).toEqual(expected);
    expect(decodePacket({ headers: new Map<unknown, unknown>([[7, 'd'], ...Object.entries(headers)]) })).toEqual(
      expected,
    );
    expect(decodePacket({ id: '7', headers: null })).toEqual(new DecodedEvent(1, new Map([['id', '7']])));
  });

  it.each([undefined, null, 'text', 7, {}, { id: 7, key: '' }, { headers: 'text' }, { tenant: 'a' }])(
    'provides no headers for %j',
    (metadata) => {
      expect(decodePacket(metadata)).toBe(1);
    },
  );

  it('is read from a promise of a packet too', async () => {
    const deserializer = { deserialize: async () => ({ pattern: subject, data: 1, metadata: { id: '7' } }) };
    const expected = new DecodedEvent(1, new Map([['id', '7']]));
    expect(await createDecoder({ deserializer }).decode(subject, Buffer.alloc(1))).toEqual(expected);
  });

  it('overrides the transport headers by name', () => {
    const transportHeaders = encodeHeaders(
      subject,
      new Map([
        ['id', 'outer'],
        ['tenant', 'a'],
      ]),
    );
    expect(mergeHeaders(transportHeaders, new Map([['id', 'inner']]))).toEqual(
      new Map([
        ['id', 'inner'],
        ['tenant', 'a'],
      ]),
    );
    expect(mergeHeaders('', undefined).size).toBe(0);
  });
});
