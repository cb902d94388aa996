import { createHash } from 'node:crypto';
import { AdminError } from '../../core/errors/admin.js';

/** Stands for a hidden key or id. It is the same in every process, since an action may reach another replica than the list did. */
export function toKeyAlias(key: string): string {
  return `[redacted ${createHash('sha256').update(key).digest('hex').slice(0, 8)}]`;
}

export const isKeyAlias = (key: string): boolean => /^\[redacted [\da-f]{8}\]$/.test(key);

export function isKeyOrAlias(given: string, key: string | undefined): boolean {
  return given === key || (key !== undefined && isKeyAlias(given) && given === toKeyAlias(key));
}

/** The keys that `given` stands for. Only an alias needs `scan`, which lists all keys. */
export async function findKeys(given: string, scan: () => Promise<readonly string[]>): Promise<string[]> {
  return isKeyAlias(given) ? [...new Set((await scan()).filter((key) => isKeyOrAlias(given, key)))] : [given];
}

/**
 * The one key that an action names. An unknown alias is returned as it is.
 * @throws AdminError (STAN_REJECTED) if several keys have that alias
 */
export async function resolveKey(given: string, noun: 'key' | 'id', scan: () => Promise<string[]>): Promise<string> {
  const [found = given, other] = await findKeys(given, scan);
  if (other === undefined) return found;
  throw new AdminError(
    'STAN_REJECTED',
    `several ${noun}s are shown as ${given}: pass the ${noun} itself; nothing was changed`,
  );
}
