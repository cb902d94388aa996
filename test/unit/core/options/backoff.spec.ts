import { RateLimiterMemory, RateLimiterQueue } from 'rate-limiter-flexible';
import { describe, expect, it } from 'vitest';
import { broadcast } from '../../../../lib/core/options/broadcast.js';
import { resolveServerOptions } from '../../../../lib/core/options/resolve-server.js';
import { durableQueue, resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';

const backoffMs = [1_000, 2_592_000_000];
const queue = durableQueue('orders');
const resolveServer = (options: object) =>
  resolveServerOptions({ clusterId: 'a', clientId: 'b', ...options }, stanOptionNames);

describe('the option backoffMs', () => {
  it('replaces an inherited maxDeliveries and the outage rule', () => {
    const resolved = resolveSubscriptionOptions({ backoffMs }, { ...queue, maxDeliveries: 10, sparesOutages: true });
    expect(resolved).toMatchObject({ backoffMs, maxDeliveries: 3, sparesOutages: undefined });
    expect(resolved.backoffMs).not.toBe(backoffMs);
  });

  it('is turned off by broadcast()', () => {
    expect(resolveSubscriptionOptions(broadcast(), { ...queue, backoffMs }).backoffMs).toBeUndefined();
  });

  it.each([
    [[]],
    [[999]],
    [[2_592_000_001]],
    [[1_000.5]],
    [['1s']],
    [Array(2)],
    [Array(101).fill(1_000)],
    [1_000],
    [true],
  ])('rejects the invalid value number %#', (value) => {
    expect(() => resolveSubscriptionOptions({ backoffMs: value as never }, queue)).toThrow('1 to 100 delays');
  });

  it.each([
    [{ maxDeliveries: 5 }, /"maxDeliveries" cannot be combined with backoffMs/],
    [{ sparesOutages: true }, /"sparesOutages" cannot be combined with backoffMs/],
    [{ lane: () => 'key' }, /"backoffMs".*with lane.*the option version/],
    [{ singleActive: true, concurrency: 1 }, /"backoffMs".*with singleActive.*the option version/],
    [{ maxInFlight: 1 }, /"backoffMs".*with maxInFlight: 1/],
    [{ ackMode: 'onDelivery' }, /"backoffMs".*onDelivery/],
    [{ ackMode: 'onArrival' }, /"backoffMs".*onArrival/],
    [{ durableName: false }, /"backoffMs".*needs a durable queue group/],
    [{ queueGroup: false }, /"backoffMs".*needs a durable queue group/],
  ] as const)('is rejected with %j', (options, message) => {
    expect(() => resolveSubscriptionOptions({ backoffMs, ...options }, queue)).toThrow(message);
  });

  it("is rejected next to maxDeliveries in the server's defaults", () => {
    expect(() => resolveServer({ subscription: { backoffMs, maxDeliveries: 5 } })).toThrow(
      '"subscription.maxDeliveries"',
    );
  });
});

describe('the options of rate limits', () => {
  it.each([[{ provider: {} }], [new Map([['provider', { consume: () => 1 }]])], [[]]])(
    'rejects the limiters %j',
    (rateLimiters) => {
      expect(() => resolveServer({ rateLimiters })).toThrow('each with a method consume()');
    },
  );

  it('rejects a RateLimiterQueue', () => {
    const provider = new RateLimiterQueue(new RateLimiterMemory({ points: 1, duration: 1 }));
    expect(() => resolveServer({ rateLimiters: { provider } })).toThrow('each with a method consume()');
  });

  it('rejects rateLimit if events are acked on arrival', () => {
    expect(() => resolveSubscriptionOptions({ rateLimit: 'provider', ackMode: 'onDelivery' }, {})).toThrow(
      '"rateLimit"',
    );
  });
});
