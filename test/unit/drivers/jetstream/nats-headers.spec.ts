import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decodeHeaders, encodeHeaders } from '../../../../lib/core/payload/headers.js';
import { toHeaderLines, toHeaderText } from '../../../../lib/drivers/jetstream/nats-headers.js';

const toBlock = (lines: string) => Buffer.from(`NATS/1.0\r\n${lines}\r\n`).toString('latin1');
const read = (...lines: string[]) =>
  Object.fromEntries(decodeHeaders(toHeaderText(toBlock(lines.map((line) => `${line}\r\n`).join('')))));
const write = (headers: Record<string, string>) =>
  toHeaderLines(encodeHeaders('orders', new Map(Object.entries(headers))));

describe('reading NATS headers', () => {
  it('lowercases names, joins repeated headers and takes Nats-Msg-Id as the id', () => {
    expect(read('Nats-Msg-Id: e1', 'Content-Type:  a/b ', 'Tag: a', 'tag: b', 'Via: x', 'via: x')).toEqual({
      id: 'e1',
      'content-type': 'a/b',
      tag: 'a, b',
      via: 'x',
    });
  });

  it.each([
    ['a generated id', [`Nats-Msg-Id: ${'a1'.repeat(16)}.17`]],
    ['the id of an event copied from STAN', ['Nats-Msg-Id: stan:orders:7', 'Stan-Timestamp: 1']],
    ["the server's headers", ['Nats-Stream-Source: later 1', 'nats-ttl: 1s']],
    ['a header called id', ['id: 7']],
    ['illegal names and malformed lines', ['a b: 1', '_due: 1', 'no colon', ': 1']],
  ])('ignores %s', (_, lines) => {
    expect(read(...lines)).toEqual({});
  });

  it('prefers Stan-Headers, and adds the headers that it lacks', () => {
    const own = 'Stan-Headers: stan-headers/1?tenant=blue&key=k';
    expect(read('Nats-Msg-Id: other', own, 'tenant: red', 'Key: x', 'hop: 2')).toEqual({
      tenant: 'blue',
      key: 'k',
      hop: '2',
    });
  });

  it('decodes UTF-8, and keeps ids distinct that are not UTF-8', () => {
    expect(read('city: voilà')).toEqual({ city: 'voilà' });
    const readId = (id: string) => decodeHeaders(toHeaderText(`NATS/1.0\r\nNats-Msg-Id: ${id}\r\n\r\n`)).get('id');
    expect([readId('a\xfe'), readId('a\xff')]).toEqual(['a\xfe', 'a\xff']);
  });

  it('leaves out the longest headers if they exceed the size limit', () => {
    const lines = [`a: ${'x'.repeat(3_000)}`, `b: ${'x'.repeat(2_000)}`, 'c: 1', 'Nats-Msg-Id: e1'];
    expect(Object.keys(read(...lines))).toEqual(['id', 'c', 'b']);
  });
});

describe('writing NATS headers', () => {
  it('writes a line for each header except the id', () => {
    expect(write({ id: '1', key: 'order 7', tenant: 'a&b=c' })).toBe('key: order 7\r\ntenant: a&b=c\r\n');
    expect(write({ id: '1' })).toBe('');
  });

  it.each([
    ['a line break', { note: 'a\r\nNats-Rollup: all' }],
    ['a name reserved by the server', { 'nats-rollup': 'all' }],
    ['an instruction in its value', { note: 'see Nats-Rollup: all' }],
    ['characters outside ASCII', { city: 'Zürich' }],
    ['surrounding spaces', { note: ' a' }],
  ])('writes no line for a header with %s', (_, headers) => {
    expect(write(headers)).toBe('');
  });

  it('writes at most one line for any value, and reads the headers back unchanged', async () => {
    const value = fc.string({ unit: fc.constantFrom('a', ' ', '\r', '\n', ':', '&', 'ü', '\0', '%'), maxLength: 12 });
    await fc.assert(
      fc.property(value, (note) => {
        const text = encodeHeaders('orders', new Map([['note', note]]));
        const lines = toHeaderLines(text);
        expect(lines).toMatch(/^(?:note: [ -~]*\r\n)?$/);
        expect(toHeaderText(toBlock(`Stan-Headers: ${text}\r\n${lines}`))).toBe(text);
      }),
    );
  });
});
