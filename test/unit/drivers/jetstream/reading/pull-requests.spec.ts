import { describe, expect, it, vi } from 'vitest';

import type { NatsMessage } from '../../../../../lib/drivers/jetstream/connection/vendor-internals.js';
import { PullRequests } from '../../../../../lib/drivers/jetstream/reading/pull-requests.js';
import type { RequestHost } from '../../../../../lib/drivers/jetstream/reading/pull-requests.js';
import { FakeClock } from '../../../../support/fake-clock.js';

describe('two pull requests that expire without an event', () => {
  it.each([
    ['are replaced by one', {}, [4, 4, 8]],
    ['are each renewed with singleActive', { group: 'active' }, [4, 4, 4, 4]],
  ])('%s', (_title, policy, expected) => {
    const batches: number[] = [];
    const publish = (_subject: string, body: string) => batches.push((JSON.parse(body) as { batch: number }).batch);
    const host = {
      api: { nextSubject: () => 'next' },
      clock: new FakeClock(),
      connection: () => ({ publish }),
      isReady: () => true,
    } as unknown as RequestHost;
    const request = { subject: 'placed', queueGroup: 'mail', maxInFlight: 4, ackWaitMs: 30_000 };
    const listener = { onLost: vi.fn(), onPinLost: vi.fn(), onLeaderChange: vi.fn() };
    const requests = new PullRequests(request, 'inbox', host, listener);
    requests.setPolicy({ maxBatch: Infinity, ...policy });
    requests.open('shop', 'mail');
    requests.resizeWindow(8);

    const expiry = { headers: { code: 408, description: 'Request Timeout', get: () => '4' } } as unknown as NatsMessage;
    requests.onStatus(expiry);
    requests.onStatus(expiry);
    expect(batches).toEqual(expected);
  });
});
