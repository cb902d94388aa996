// @module-tag slow
import { inspect } from 'node:util';
import { expect, it } from 'vitest';
import { UsageError } from '../../../../lib/cli/shared/cli-io.js';
import { openDatabase } from '../../../../lib/cli/shared/database.js';

it.each([
  ['postgres://shop:secret@one:5432,two:5432/orders?target_session_attrs=read-write', /takes one host/],
  ['postgres://shop:se,cret@one:port/orders', /takes a URL/],
  ['orders', /takes a URL/],
])('--database rejects %s before it connects', async (url, message) => {
  await expect(openDatabase({ url, schema: 'nestjs_stan' })).rejects.toThrow(message);
});

it.each([
  ['sslrootcert=/missing/ca.pem', /cannot be read: ENOENT.*\/missing\/ca\.pem/],
  ['sslcert=missing.crt', /cannot be read: ENOENT.*missing\.crt/],
  ['sslrootcert=.', /cannot be read: EISDIR: /],
  ['sslkey=secret', /cannot be read: ENOENT.*not shown/],
])('--database says why it cannot read the file of %s, and prints no secret', async (parameter, message) => {
  const url = `postgres://shop:secret@127.0.0.1/orders?${parameter}`;
  const error = await openDatabase({ url, schema: 'nestjs_stan' }).catch((error: unknown) => error);
  expect(error).toBeInstanceOf(UsageError);
  expect(error.message).toMatch(message);
  expect(inspect(error)).not.toContain('secret');
});
