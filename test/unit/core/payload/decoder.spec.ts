import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { decodeJson, decodeJsonMessage } from '../../../../lib/core/payload/decoder.js';

/** The return value of a call, or the error it throws. */
function captureOutcome(read: () => unknown): unknown {
  try {
    return { value: read() };
  } catch (error) {
    return { message: (error as Error).message };
  }
}

const captureOutcomes = (data: Buffer): unknown[] => [
  captureOutcome(() => decodeJsonMessage({ data, text: data.toString('utf8') }, undefined)),
  captureOutcome(() => decodeJson(data)),
];

it("decodes a message's cached text the same as its bytes, for random data", async () => {
  const json = fc.jsonValue().map((value) => Buffer.from(JSON.stringify(value)));
  const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array));
  const check = fc.property(fc.oneof(json, bytes), (data) => {
    const [byText, byBytes] = captureOutcomes(data);
    expect(byText).toEqual(byBytes);
  });
  await fc.assert(check, { numRuns: 1_000, seed: 42 });
});

it.each([
  ['nothing', Buffer.alloc(0)],
  ['an intentional replacement character', Buffer.from('"a \ufffd b"')],
  ['invalid UTF-8 inside quotes', Buffer.from([0x22, 0xff, 0x22])],
  ['a byte-order mark', Buffer.from('\ufeff1')],
])('decodes %s the same from text and from bytes', (_, data) => {
  const [byText, byBytes] = captureOutcomes(data);
  expect(byText).toEqual(byBytes);
});
