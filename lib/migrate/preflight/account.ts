import type { AccountInfo } from '../../drivers/jetstream/connection/jetstream-types.js';

/** The usage and limits for a replica count; `undefined` if the account has no such tier. */
export function getUsage(account: AccountInfo, replicas: number): AccountInfo | undefined {
  return account.tiers === undefined ? account : account.tiers[`R${replicas}`];
}
