import { expect, it } from 'vitest';
import { encodeHeaders } from '../../../../../lib/core/payload/headers.js';
import { extractEncodedId, toMessageId } from '../../../../../lib/drivers/jetstream/publishing/message-id.js';

/** In a stream that is named after the subject "a". */
function messageId(id: string, subject: string, subjects: string[] | undefined) {
  const headerText = encodeHeaders(subject, new Map(Object.entries({ id, key: 'k' })));
  return toMessageId(extractEncodedId(headerText), subject, { subjects }, subject === 'a');
}

function allTexts(parts: string[], maxParts: number): string[] {
  if (maxParts === 0) return [];
  return [...new Set([...parts, ...allTexts(parts, maxParts - 1).flatMap((text) => parts.map((part) => text + part))])];
}

it.each([
  ['order-1', 'a', 'order-1'],
  ['a:b/c', 'a', 'a:b/c'],
  ['q+Zx/w==', 'a', 'q+Zx/w=='],
  ['100%', 'a', '100%'],
  ['%41', 'a', '%41'],
  ['ann@example.com', 'a', 'ann@example.com'],
  ['Office Suite', 'a', 'Office+Suite'],
  ['café', 'a', 'caf%C3%A9'],
  ['ann@example.com', 'b.1', 'ann@example.com@b.1'],
  ['1', 'b.ann@example.com', '1@b.ann@example.com'],
])('keeps the encoding that other releases use for %j on %j', (id, subject, expected) => {
  expect(messageId(id, subject, ['a', 'b.>'])).toBe(expected);
});

it.each([[['*']], [['a', 'b', 'a@b', 'b@b']]])(
  'is different for all ids and subjects in a stream of %j',
  (patterns) => {
    const ids = allTexts(['a', 'b', '@', ' ', '+', '%2B', '%40', 'é', '%C3%A9'], 4);
    const all = ['a', 'b', 'a@b', 'b@b'].flatMap((subject) => ids.map((id) => messageId(id, subject, patterns)));
    expect(new Set(all).size).toBe(all.length);
  },
);

it('distinguishes subjects with an "@" if the subjects of the stream are unknown', () => {
  expect(messageId('1', 'x@b', undefined)).not.toBe(messageId('1@x', 'b', undefined));
});
