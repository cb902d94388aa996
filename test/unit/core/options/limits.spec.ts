import { describe, expect, it } from 'vitest';
import { broadcast } from '../../../../lib/core/options/broadcast.js';
import { durableQueue, resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';

const queue = durableQueue('orders');
const key = (): string => 'acme';

describe('the options perKey and rateLimit', () => {
  it.each([
    [{}, 1_000, 64],
    [{ maxInFlight: 10 }, 10, 10],
    [{ concurrency: 200 }, 1_000, 200],
    [{ perKey: false }, 64, 64],
  ] as const)('with an inherited perKey, %j gives a window of %i and %i slots', (own, maxInFlight, concurrency) => {
    expect(resolveSubscriptionOptions(own, { ...queue, perKey: { key } })).toMatchObject({ maxInFlight, concurrency });
  });

  it('lose an inherited perKey with broadcast()', () => {
    expect(resolveSubscriptionOptions(broadcast(), { ...queue, perKey: { key } }).perKey).toBeUndefined();
  });

  it.each([
    [{ rateLimit: {} }, '"rateLimit.perSecond"'],
    [{ rateLimit: { perSecond: 0.09 } }, '0.1 to 1000'],
    [{ rateLimit: { perSecond: 1_001 } }, '0.1 to 1000'],
    [{ rateLimit: { perSecond: '5/s' } }, '0.1 to 1000'],
    [{ rateLimit: { perSecond: 1, perMinute: 5 } }, 'perMinute'],
    [{ rateLimit: 5 }, '{ perSecond }'],
    [{ perKey: key }, '"perKey"'],
    [{ perKey: { concurrency: 1 } }, '"perKey.key"'],
    [{ perKey: { key, concurrency: 0 } }, '"perKey.concurrency"'],
    [{ perKey: { key, perSecond: NaN } }, '"perKey.perSecond"'],
    [{ perKey: { key }, lane: key }, /"perKey".*with lane/],
    [{ perKey: { key }, durableName: false }, /"perKey".*needs a durable queue group/],
  ])('reject %j', (options, message) => {
    expect(() => resolveSubscriptionOptions(options as never, queue)).toThrow(message);
  });
});
