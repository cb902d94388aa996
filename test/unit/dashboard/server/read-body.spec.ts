import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { readBody } from '../../../../lib/dashboard/server/read-body.js';

function post(body: Buffer): Promise<unknown> {
  const request = Object.assign(Readable.from([body]), { headers: { 'content-type': 'application/json' } });
  return readBody(request as IncomingMessage, undefined);
}

it('rejects a body that is not UTF-8, instead of replacing its characters', async () => {
  await expect(post(Buffer.from('{"payload":"£5"}', 'latin1'))).rejects.toThrow(
    'the body must be a JSON object in UTF-8',
  );
});

it('reads a body that begins with a byte order mark', async () => {
  expect(await post(Buffer.from('\uFEFF{"payload":"£5"}'))).toEqual({ payload: '£5' });
});
