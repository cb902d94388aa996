import { describe, expect, it } from 'vitest';
import { applyEdit } from '../../../../lib/admin/dead-letters/edited-payload.js';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { createRedactingView } from '../../../support/redacting-view.js';

/** Replaces `from` in the text that the dashboard shows. */
function edit(stored: string, from: string | RegExp, to: string, view = createRedactingView()): string {
  const bytes = Buffer.from(stored);
  return applyEdit(bytes, view.payload(bytes).text.replace(from, to), view).toString();
}

const list = '[{"n":"a","token":"first"},{"n":"b","token":"second"}]';

it.each([
  ['{"id":9007199254740993,"total":"19,90"}', '"19,90"', ' 19.90\n'],
  ['{"id":9007199254740993,"total":"19,90","secret":{"pin":12345678901234567890}}', '"19,90"', '19.90'],
  ['{"link":"/a?token=hunter2","copy":"hunter2","total":1,"__proto__":{"a":1}}', '"total":1', '"total":2'],
  [list, '"b"', '"c"'],
  ['total=19,90', ',', '.'],
])('changes only what was edited in %s', (stored, from, to) => {
  expect(edit(stored, from, to)).toBe(stored.replace(from, to.trim()));
});

it('sends a hidden field as it was replaced, and not if it was removed', () => {
  expect(edit('{"a":1,"token":"old"}', '[redacted]', 'new')).toBe('{"a":1,"token":"new"}');
  expect(edit('{"a":1,"token":"old"}', ',"token":"[redacted]"', '')).toBe('{"a":1}');
});

it('keeps a field that the option redact leaves out', () => {
  const view = new EventView({ payload: () => Buffer.from('{"a":1}'), headers: (headers) => headers }, Infinity);
  expect(edit('{"a":1,"iban":"DE02"}', '1', '2', view)).toBe('{"a":2,"iban":"DE02"}');
});

it.each([
  ['a field of its items', '[{"n":1,"iban":"DE02"},{"n":2,"iban":"DE03"}]', '{"n":1},', ''],
  ['its last items', '[{"n":1},{"n":2},{"n":3}]', '1', '4'],
])('rejects an edit of a list that would lose what the option redact leaves out: %s', (_, stored, from, to) => {
  const view = new EventView({ payload: () => Buffer.from('[{"n":1},{"n":2}]'), headers: (all) => all }, Infinity);
  expect(() => edit(stored, from, to, view)).toThrow('redact leaves out parts of the payload');
});

it.each([
  ['an unexpected token', '{"a":1}', '1', '\n  x', /line 2, column 3 \(position 8\)/],
  ['a decimal comma', '{"a":1}', '1', '19,90', /line 1, column 9 /],
  ['a missing end', '{"a":1}', '1}', '', /line 1, column 6 /],
  ['no change', '{"a":1}', ':', ': ', /nothing was changed/],
  ['a renamed hidden field', '{"token":"hunter2"}', 'token', 'note', /"note" was changed or moved/],
  ['a partly changed hidden text', '{"a":"/a?token=hunter2"}', '/a?token=', '', /"a" was changed or moved/],
  ['a changed text payload with a secret', 'a=1&token=hunter2', '1', '2', /redact has changed it/],
  ['a removed item', list, /\{.*?\},/, '', /keep their number and order/],
  ['swapped items', list, /(\{.*?\}),(\{.*?\})/, '$2,$1', /keep their number and order/],
  ['a change that ends the redaction', '{"name":"Cookie","value":"hunter2"}', 'Cookie', 'a', /would reveal/],
])('rejects %s', (_, stored, from, to, message) => {
  expect(() => edit(stored, from, to)).toThrow(message);
});

it('rejects an edit of a text that was cut', () => {
  expect(edit('1;ten\n2;10', 'ten', '10', new EventView(undefined, 10))).toBe('1;10\n2;10');
  expect(() => edit('1;ten\n2;10', 'ten', '10', new EventView(undefined, 9))).toThrow('payloadBytes has cut it');
});

describe('with a hook that writes stars', () => {
  const payload = (data: Buffer) => Buffer.from(data.toString().replace(/DE\d+/g, '***'));
  const view = new EventView({ payload, headers: (headers) => headers }, Infinity);

  it.each([
    ['a text', 'ten;DE02', 'ten', '10', /redact has changed it/],
    ['a part of a string', '{"rows":"ten;DE02"}', 'ten', '10', /"rows" .* still contains \*\*\*/],
    ['the name of a field', '{"a":"DE02"}', '"a"', '"b"', /"b" was changed or moved/],
    ['the length of a list', '[1,"DE02"]', '1,', '', /keep their number and order/],
  ])('rejects an edit of %s', (_, stored, from, to, message) => {
    expect(() => edit(stored, from, to, view)).toThrow(message);
  });

  it('accepts an edit of another field, and the replacement of a whole value', () => {
    expect(edit('{"a":"ten","b":"DE02"}', 'ten', '2*5', view)).toBe('{"a":"2*5","b":"DE02"}');
    expect(edit('{"b":"DE02"}', '***', 'DE03', view)).toBe('{"b":"DE03"}');
  });
});

it('rejects an edit of a hidden or binary payload', () => {
  const hiding = new EventView({ payload: (data) => data, headers: (headers) => headers, hidesPayloads: true }, 100);
  expect(() => applyEdit(Buffer.from('{}'), '1', hiding)).toThrow('is hidden');
  expect(() => applyEdit(Buffer.from([0xff]), '1', createRedactingView())).toThrow('not UTF-8');
});
