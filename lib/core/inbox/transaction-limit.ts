import type { StanEventStore } from '../event-store.js';
import type { GatedHandler } from './gated-handler.js';

/**
 * Returns a startup warning if a handler's ack wait exceeds the database's transaction limit. Never rejects: an
 * unreachable database is reported once events arrive.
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
