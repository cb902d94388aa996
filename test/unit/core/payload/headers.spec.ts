// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { InvalidHeadersError } from '../../../../lib/core/errors/publish.js';
import { decodeHeaders, encodeHeaders, toHeaders } from '../../../../lib/core/payload/headers.js';

const subject = 'ticket:created';
const buildHeaders = (options: object) => toHeaders(subject, options);

describe('the encoded form of headers', () => {
  it('is a versioned prefix followed by query-style pairs', () => {
    const headers = buildHeaders({ id: '01J', key: 'order 7', headers: { tenant: 'köln & co' } });
    expect(encodeHeaders(subject, headers)).toBe('stan-headers/1?id=01J&key=order+7&tenant=k%C3%B6ln+%26+co');
  });

  it('leaves out a header whose value is undefined', () => {
    const headers = { tenant: 'blue', region: undefined } as never;
    expect(encodeHeaders(subject, buildHeaders({ headers }))).toBe('stan-headers/1?tenant=blue');
  });

  it('is empty when there are no headers', () => {
    for (const options of [{}, { headers: {} }, { headers: new Map() }, { id: undefined, headers: { a: undefined } }])
      expect(encodeHeaders(subject, buildHeaders(options))).toBe('');
    expect(buildHeaders({ headers: {} })).toBeUndefined();
    expect(encodeHeaders(subject, new Map())).toBe('');
  });

  it('round-trips and is ASCII for any values', async () => {
    const name = fc.stringMatching(/^[a-z0-9][a-z0-9._-]{0,15}$/).filter((text) => text !== 'id' && text !== 'key');
    const headers = fc.dictionary(name, fc.string({ unit: 'binary', maxLength: 20 }), { maxKeys: 8 });
    await fc.assert(
      fc.property(headers, (given) => {
        const text = encodeHeaders(subject, buildHeaders({ headers: given }));
        expect(text).toMatch(/^[\u0020-\u007e]*$/);
        expect(Object.fromEntries(decodeHeaders(text))).toEqual({ ...given });
      }),
    );
  });

  it('may have 4096 bytes, and is rejected above that', () => {
    const ofLength = (length: number) => encodeHeaders(subject, buildHeaders({ id: 'x'.repeat(length - 18) }));
    expect(ofLength(4_096)).toHaveLength(4_096);
    expect(decodeHeaders(ofLength(4_096)).get('id')).toHaveLength(4_078);
    expect(() => ofLength(4_097)).toThrow(InvalidHeadersError);
    expect(() => ofLength(4_097)).toThrow(/"ticket:created".*4097 bytes.*4096/);
  });

  it.each(['', 'inbox.123', 'stan-headers/2?id=1', 'Stan-headers/1?id=1', ` stan-headers/1?id=1`])(
    'is not recognized in %j, which decodes to no headers',
    (text) => {
      expect(decodeHeaders(text).size).toBe(0);
    },
  );

  it('decodes any foreign input, and keeps only valid headers', async () => {
    const read = decodeHeaders('stan-headers/1?__proto__=x&Tenant=x&%ZZ=1&=&ok=%ZZ&ok=2&a%20b=1');
    expect([...read]).toEqual([['ok', '2']]);
    expect(decodeHeaders(`stan-headers/1?id=${'x'.repeat(5_000)}`).size).toBe(0);
    await fc.assert(
      fc.property(fc.string({ unit: 'binary' }), (text) => decodeHeaders(`stan-headers/1?${text}`).size >= 0),
    );
  });
});

describe('headers passed by a publisher', () => {
  it('can be an object or a Map', () => {
    expect([...(buildHeaders({ headers: new Map([['a', '1']]) }) ?? [])]).toEqual([['a', '1']]);
    for (const headers of [7, 'a=1', null]) {
      expect(() => buildHeaders({ headers })).toThrow(InvalidHeadersError);
      expect(() => buildHeaders({ headers })).toThrow(/expected an object or a map, got/);
    }
  });

  it.each(['', 'Tenant', 'a b', '__proto__', '-a', 'ü', 'a'.repeat(65)])('are rejected with the name %j', (name) => {
    expect(() => buildHeaders({ headers: { [name]: '1' } })).toThrow(/expected a name of lower case letters/);
    expect(() => buildHeaders({ headers: new Map([[name, '1']]) })).toThrow(InvalidHeadersError);
  });

  it('are rejected with a non-string name', () => {
    expect(() => buildHeaders({ headers: new Map([[7, '1']]) })).toThrow(/expected a name of lower case letters/);
  });

  it.each([7, null, {}, Buffer.from('x'), Symbol('x')])('are rejected with the value %s', (value) => {
    expect(() => buildHeaders({ headers: { a: value } })).toThrow(/expected a string as the value of "a"/);
  });

  it('take id and key from separate options', () => {
    expect(() => buildHeaders({ headers: { id: '1' } })).toThrow(/use the option of that name/);
    expect(() => buildHeaders({ headers: { key: '1' } })).toThrow(InvalidHeadersError);
    for (const id of ['', 7, null]) expect(() => buildHeaders({ id })).toThrow(/expected a non-empty string as "id"/);
    expect(() => buildHeaders({ id: 'a\ud800' })).toThrow(/expected well-formed Unicode as "id"/);
    expect(() => buildHeaders({ key: '' })).toThrow(/expected a non-empty string as "key"/);
  });
});
