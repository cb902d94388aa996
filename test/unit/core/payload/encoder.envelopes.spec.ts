import { MqttRecordBuilder, NatsRecordBuilder, RmqRecordBuilder } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';
import { Encoder } from '../../../../lib/core/payload/encoder.js';

const fabric = { sku: 'F1', pattern: 'stripes', data: { width: 140 } };

describe('a serializer', () => {
  it.each([fabric, { pattern: 'stripes', data: 1 }])('that returns the data stores all of %j', (message) => {
    const warnings: string[] = [];
    const encoder = new Encoder({ serializer: { serialize: ({ data }) => data } }, (text) => warnings.push(text));
    expect(encoder.encode('fabrics', message)).toBe(JSON.stringify(message));
    expect(warnings).toEqual([]);
  });

  it('that returns another pattern, other data and an extra field stores all of it, and warns once', () => {
    const warnings: string[] = [];
    const encoder = new Encoder({ serializer: { serialize: () => fabric } }, (text) => warnings.push(text));
    expect(encoder.encode('fabrics', 1)).toBe(JSON.stringify(fabric));
    expect(encoder.encode('fabrics', 2)).toBe(JSON.stringify(fabric));
    expect(warnings).toEqual([expect.stringContaining('the whole object is stored')]);
  });

  it('that returns a packet with another pattern stores its data', () => {
    const encoder = new Encoder({
      serializer: { serialize: ({ data }) => ({ pattern: 'other', data, source: 'shop' }) },
    });
    expect(encoder.encode('fabrics', fabric)).toBe(JSON.stringify(fabric));
  });
});

describe('the default encoder', () => {
  function encodeTwice(data: unknown) {
    const warnings: string[] = [];
    const encoder = new Encoder({}, (text) => warnings.push(text));
    expect([encoder.encode('orders', data), encoder.encode('orders', data)]).toContain(JSON.stringify(data));
    return warnings;
  }

  it.each([
    ['NatsRecord', new NatsRecordBuilder({ id: 1 }).build()],
    ['RmqRecord', new RmqRecordBuilder({ id: 1 }).build()],
    ['MqttRecord', new MqttRecordBuilder({ id: 1 }).build()],
  ])('refuses a %s', (name, data) => {
    expect(() => encodeTwice(data)).toThrow(`another transport's ${name}; use StanRecordBuilder`);
  });

  it.each([
    ['binary', Buffer.from('abc')],
    ['binary', new Uint8Array(2)],
  ])('warns once about data that is %s', (kind, data) => {
    expect(encodeTwice(data)).toEqual([expect.stringContaining(kind)]);
  });

  it.each([[[1]], [Object.create(null)], [new Date(0)], [{ constructor: null }]])('does not warn about %j', (data) => {
    expect(encodeTwice(data)).toEqual([]);
  });
});
