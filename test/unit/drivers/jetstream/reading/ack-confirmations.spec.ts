import { expect, it, vi } from 'vitest';
import { AckConfirmations } from '../../../../../lib/drivers/jetstream/reading/ack-confirmations.js';
import { FakeClock } from '../../../../support/fake-clock.js';
import { latch } from '../../../../support/wait.js';

const consumer = { config: {}, created: '2030-01-01', ts: '2030-01-03' };

function sendUnconfirmedAck(consumerInfo: () => Promise<unknown>) {
  const sent: string[] = [];
  const connection = { subscribe: () => undefined, publish: (reply: string) => sent.push(reply) };
  const clock = new FakeClock();
  const reconnector = { report: vi.fn() };
  const host = { api: { consumerInfo }, clock, reconnector, isReady: () => true, connection: () => connection };
  const confirmations = new AckConfirmations('order', 'inbox', host as never);
  confirmations.follow('SHOP', consumer as never);
  confirmations.ack({ sequence: 1, reply: 'reply' } as never);
  return { confirmations, clock, sent, reconnector };
}

it.each([
  ['is repeated when a restart has moved the creation time of its consumer', '2030-01-02', 2],
  ['is dropped when its consumer was replaced', '2030-01-04', 1],
])('an unconfirmed ack %s', async (_, created, sentCount) => {
  const after = { config: {}, created, ts: '2030-01-05' };
  const { confirmations, clock, sent } = sendUnconfirmedAck(() => Promise.resolve(after));
  confirmations.follow('SHOP', after as never);
  await clock.advance(500);
  expect(sent).toHaveLength(sentCount);
});

it('repeats an ack without waiting for a lookup that was lost in an election', async () => {
  const consumerInfo = vi.fn().mockReturnValueOnce(latch().promise).mockResolvedValue(consumer);
  const { clock, sent } = sendUnconfirmedAck(consumerInfo);
  await clock.advance(750);
  expect(sent).toHaveLength(2);
});

it('counts the lookups that a stalled server answers together as one retry', async () => {
  const resumed = latch();
  const { clock, sent, reconnector } = sendUnconfirmedAck(() => resumed.promise.then(() => consumer));
  await clock.advance(1_900);
  resumed.open();
  await clock.advance(1);
  expect(sent).toHaveLength(2);
  expect(reconnector.report).not.toHaveBeenCalled();
});
