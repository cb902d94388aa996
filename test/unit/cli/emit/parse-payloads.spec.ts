import { describe, expect, it } from 'vitest';
import { parsePayloads } from '../../../../lib/cli/emit/parse-payloads.js';

const parse = (input: string | Buffer) =>
  [...parsePayloads(Buffer.from(input), 'a.json')].map(({ line, data }) => [line, data.toString()]);

describe.each([
  ['UTF-8', (text: string) => Buffer.from(text)],
  ['UTF-8 with a byte order mark', (text: string) => Buffer.from(`\uFEFF${text}`)],
])('input in %s', (_name, encode) => {
  it.each(['\n', '\r\n', '\r'])('keeps its numbers and strings, with the line end %j', (end) => {
    const indented = ['', '{', '  "id": 1790000000000000001,', '  "list": [', '19.90', ']', '}', ''];
    expect(parse(encode(indented.join(end)))).toEqual([[2, '{"id":1790000000000000001,"list":[19.90]}']]);
    expect(parse(encode(['{"name": "Zoë  \u2028😀"}', ' ', '[1e400]'].join(end)))).toEqual([
      [1, '{"name":"Zoë  \u2028😀"}'],
      [3, '[1e400]'],
    ]);
  });
});

describe('invalid input', () => {
  it.each([
    ['{"a":1\n{"a":2}', 1],
    ['{"a":1}\n\n{a:2}\n{"a":3}', 3],
    ['\n{\n"a": 1,\n"b": True,\n"c": 3\n}', 4],
    ['{\n"a": "open,\n"b": 2\n}', 2],
    ['{\n"a": 1\n"b": 2\n}', 3],
    ['{\n"a": 1,\n"b": 2\n\n', 3],
    ['{\n"a": 1\n}\n{\n"a": 2\n}', 4],
  ])('%j is rejected at line %d', (text, line) => {
    expect(() => parse(text)).toThrow(`line ${line} of a.json is not valid JSON`);
  });

  it.each([
    ['Latin-1', Buffer.from('1\n"Müller"', 'latin1')],
    ['UTF-16', Buffer.from('\uFEFF{}', 'utf16le')],
    ['UTF-16 without a byte order mark', Buffer.from('{}', 'utf16le')],
  ])('in %s is rejected', (_name, bytes) => {
    expect(() => parse(bytes)).toThrow(/a\.json.*save it as UTF-8/);
  });

  it('without a value is rejected', () => {
    expect(() => parse('\uFEFF \r\n')).toThrow('a.json is empty');
  });
});

describe('large input', () => {
  it('keeps a string with millions of escapes', () => {
    const json = JSON.stringify('a "\n'.repeat(4e6));
    const [payload] = parsePayloads(Buffer.from(` ${json}`), 'a.json');
    expect(payload!.data.equals(Buffer.from(json))).toBe(true);
  });

  it('is measured without its whitespace, and is not parsed if it is too large', () => {
    const indented = Buffer.from('[\n  1,\n  2\n]');
    expect(parsePayloads(indented, 'a.json', 5).count).toBe(1);
    expect(() => parsePayloads(indented, 'a.json', 4)).toThrow(
      'line 1 of a.json has 5 bytes, but the server accepts 4',
    );
    expect(() => parsePayloads(Buffer.from('1\n[[[[[['), 'a.json', 4)).toThrow('line 2 of a.json has 6 bytes');
  });
});
