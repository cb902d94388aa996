import { describe, expect, it } from 'vitest';
import { checkTransactionLimit } from '../../../../lib/nest/diagnostics/diagnostics.js';
import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';

describe("a handler that may outlast the database's transaction time limit", () => {
  const store = new MemoryEventStore();
  const handlers = [5_000, 30_000, 60_000].map((ackWaitMs, index) => ({
    name: `Orders.handler${index}`,
    options: resolveSubscriptionOptions({ ackWaitMs }, undefined),
  }));

  it('is reported with the name of the setting', async () => {
    const limit = { setting: 'transaction_timeout', value: '10s', ms: 10_000 };
    const limited = Object.assign(new MemoryEventStore(), { transactionLimit: async () => limit });
    const warning = await checkTransactionLimit(limited, handlers);
    expect(warning).toMatch(/^Orders\.handler1 and 1 more may run for 30 s .* after 10s \(transaction_timeout\)/);
    expect(await checkTransactionLimit(limited, handlers.slice(0, 1))).toBeUndefined();
  });

  it('is not reported if the database does not respond, or has no limit', async () => {
    const unavailable = Object.assign(new MemoryEventStore(), {
      transactionLimit: () => Promise.reject(new Error('away')),
    });
    expect(await checkTransactionLimit(unavailable, handlers)).toBeUndefined();
    expect(await checkTransactionLimit(store, handlers)).toBeUndefined();
  });
});
