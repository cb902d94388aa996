import type { StanEventStore } from '../event-store.js';
import type { GatedHandler } from './gated-handler.js';

/**
 * What to warn of at the start, if a handler may run for longer than the database lets its transaction live. Never rejects: a
 * database that does not answer is reported once events come.
 */
export async function checkTransactionLimit(
  store: StanEventStore,
  handlers: readonly Pick<GatedHandler, 'name' | 'options'>[],
): Promise<string | undefined> {
  const limit = await Promise.resolve(store.transactionLimit?.()).catch(() => undefined);
  if (limit === undefined) return undefined;
  const slow = handlers.filter(({ options }) => options.ackWaitMs > limit.ms);
  const [first] = slow;
  if (first === undefined) return undefined;
  const others = slow.length === 1 ? '' : ` and ${slow.length - 1} more`;
  return (
    `${first.name}${others} may run for ${first.options.ackWaitMs / 1_000} s (ackWaitMs), but the database ends a transaction after ` +
    `${limit.value} (${limit.setting}): a handler that takes longer fails each time`
  );
}
