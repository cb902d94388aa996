import { expect, it } from 'vitest';
import { resolveKey, toKeyAlias } from '../../../../lib/admin/shared/key-alias.js';

/** These two keys have the same alias. */
const [key, other] = ['user-20491', 'user-32057'];
const alias = toKeyAlias(key);

it('resolves an alias by a scan, and a key without one', async () => {
  expect(await resolveKey(alias, 'key', async () => ['a', key, key])).toBe(key);
  expect(await resolveKey(alias, 'key', async () => ['a'])).toBe(alias);
  expect(await resolveKey(key, 'key', () => Promise.reject(new Error('scanned')))).toBe(key);
});

it('rejects an alias that two keys share', async () => {
  await expect(resolveKey(alias, 'key', async () => [key, other])).rejects.toMatchObject({ code: 'STAN_REJECTED' });
});
