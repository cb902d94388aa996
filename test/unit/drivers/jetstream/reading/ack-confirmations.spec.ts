import { expect, it } from 'vitest';
import { AckConfirmations } from '../../../../../lib/drivers/jetstream/reading/ack-confirmations.js';
import { FakeClock } from '../../../../support/fake-clock.js';

it.each([
  ['is repeated when a restart has moved the creation time of its consumer', '2030-01-02', 2],
  ['is dropped when its consumer was replaced', '2030-01-04', 1],
])('an unconfirmed ack %s', async (_, created, sentCount) => {
  const before = { config: {}, created: '2030-01-01', ts: '2030-01-03' };
  const after = { config: {}, created, ts: '2030-01-05' };
  const sent: string[] = [];
  const connection = { subscribe: () => undefined, publish: (reply: string) => sent.push(reply) };
  const clock = new FakeClock();
  const api = { consumerInfo: () => Promise.resolve(after) };
  const host = { api, clock, isReady: () => true, connection: () => connection };
  const confirmations = new AckConfirmations('order', 'inbox', host as never);
  confirmations.follow('SHOP', before as never);
  confirmations.ack({ sequence: 1, reply: 'reply' } as never);
  confirmations.follow('SHOP', after as never);
  await clock.advance(500);
  expect(sent).toHaveLength(sentCount);
});
