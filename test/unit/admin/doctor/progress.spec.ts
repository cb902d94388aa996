// @module-tag slow
import { describe, expect, it } from 'vitest';
import { ProgressMonitor } from '../../../../lib/admin/doctor/progress.js';

const fullWindow = {
  subject: 'orders',
  durableName: 'mail',
  isOffline: false,
  isStalled: true,
  behind: 100,
  unacked: 2,
  lastSent: 10,
  readers: [{ ackWaitMs: 1_000 }],
};
const onJetStream = { ...fullWindow, isStalled: false, handledUpTo: 8, redelivered: 2, sinceAckMs: 3_000 };

describe('ProgressMonitor', () => {
  it.each([
    ['a full window that does not move', true, fullWindow, {}],
    ['a full window that moves', false, fullWindow, { lastSent: 11 }],
    ['a window with room', false, { ...fullWindow, isStalled: false }, {}],
    ['a consumer that gets new events but acks none', true, onJetStream, { lastSent: 12, unacked: 4 }],
    ['a consumer that acks while it is observed', false, onJetStream, { sinceAckMs: 0 }],
    ['a consumer that has acked within three ack waits', false, { ...onJetStream, sinceAckMs: 2_999 }, {}],
    ['a consumer whose only unacked events are deferred', false, { ...onJetStream, behind: 0 }, {}],
    ['a paused consumer', false, { ...onJetStream, pausedUntil: 'noon' }, {}],
  ])('%s is stuck: %s', async (_title, isStuck, before, change) => {
    const source = { channel: () => Promise.resolve({ subscriptions: [{ ...before, ...change }] }) };
    expect((await new ProgressMonitor(30).findStuck(source, [before])).has(before)).toBe(isStuck);
  });

  it('does not report a subscription that closes while it is observed, such as the read of a schedule', async () => {
    const reader = { ...fullWindow, durableName: undefined, clientId: 'orders-1', behind: 0, unacked: 1 };
    const source = { channel: () => Promise.resolve({ subscriptions: [] }) };
    expect(await new ProgressMonitor(30).findStuck(source, [reader])).toEqual(new Set());
  });

  it('keeps reporting a consumer whose servers go down while it is observed', async () => {
    const channel = (_subject, onUnavailable) => {
      onUnavailable('the consumer "mail" of the stream "orders"');
      return Promise.resolve({ subscriptions: [] });
    };
    expect(await new ProgressMonitor(30).findStuck({ channel }, [onJetStream])).toEqual(new Set([onJetStream]));
  });
});
