import { expect, it, vi } from 'vitest';

import { RelayWindow } from '../../../../lib/core/outbox/relay-window.js';
import { FakeClock } from '../../../support/fake-clock.js';

it('keeps an ack that arrives during a round for the next round', () => {
  const acks: (() => void)[] = [];
  const publish = (_event: unknown, done: (error: undefined) => void) => void acks.push(() => done(undefined));
  const host = { publish, holdsLease: () => true, requestRound: vi.fn(), onManyAcks: vi.fn(), now: () => 0 };
  const window = new RelayWindow(host, new FakeClock(), Infinity);
  const event = {
    subject: 'orders',
    key: undefined,
    headerText: '',
    payload: Buffer.from('1'),
    ttlMs: undefined,
    refusals: 0,
  };
  window.enqueue(['first', 'second'].map((ref) => ({ ...event, ref })));
  acks[0]!();
  const plan = window.planRound();
  acks[1]!();
  window.confirm(plan);
  expect([plan.acked, window.planRound().acked]).toEqual([['first'], ['second']]);
});
