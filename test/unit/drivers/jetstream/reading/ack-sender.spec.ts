import { expect, it } from 'vitest';

import { AckSender } from '../../../../../lib/drivers/jetstream/reading/ack-sender.js';
import { ackText, nakText } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { FakeClock } from '../../../../support/fake-clock.js';

const delayedNak = '-NAK {"delay":1000}';

/** `respond()` sends each kind of response for an event that arrives now. */
function createSender(hasOtherMembers: boolean, singleActive = false) {
  const sent: string[] = [];
  const clock = new FakeClock();
  const link = { isUp: true };
  const connection = { publish: (_reply: string, text: Buffer) => sent.push(text.toString()) };
  const host = { clock, isReady: () => link.isUp, connection: () => connection };
  const [request, requests] = [{ ackWaitMs: 30_000, singleActive }, { settled: () => undefined }];
  const sender = new AckSender(request as never, 'inbox', requests as never, host as never, () => hasOtherMembers);
  const message = { reply: 'reply', arrivedAtMs: clock.nowMs() };
  const respond = () => {
    for (const text of [ackText, nakText, Buffer.from(delayedNak)]) sender.respond(message as never, text);
  };
  return { sender, clock, link, sent, respond };
}

it.each([
  ['sends all buffered naks within the ack wait', 29_999, true, ['+ACK', '-NAK', delayedNak]],
  ['drops all buffered naks after the ack wait', 30_000, true, ['+ACK']],
  ['still sends a late delay if there is no other member', 30_000, false, ['+ACK', delayedNak]],
])('a reconnect %s', async (_title, downMs, hasOtherMembers, expected) => {
  const { sender, clock, link, sent, respond } = createSender(hasOtherMembers);
  link.isUp = false;
  respond();
  await clock.advance(downMs);
  link.isUp = true;
  sender.flushBufferedAcks();
  expect(sent).toEqual(expected);
});

it('a run that fails after its ack wait keeps its delay if the connection was never lost', async () => {
  const { clock, sent, respond } = createSender(true);
  await clock.advance(30_000);
  respond();
  expect(sent).toEqual(['+ACK', '-NAK', delayedNak]);
});

it.each([
  ['sends no nak if its ack wait ended during the outage', 30_000, ['+ACK']],
  ['keeps its delay if its ack wait outlasted the outage', 1_000, ['+ACK', '-NAK', delayedNak]],
])('a run that fails after a reconnect %s', async (_title, downMs, expected) => {
  const { sender, clock, sent, respond } = createSender(true);
  sender.detach();
  await clock.advance(downMs);
  sender.flushBufferedAcks();
  await clock.advance(30_000);
  respond();
  expect(sent).toEqual(expected);
});

it('a nak right after a reconnect is dropped if another member turns out to have the event', () => {
  const { sender, sent, respond } = createSender(true);
  sender.detach();
  respond();
  sender.expireAckWaits();
  sender.flushBufferedAcks();
  expect(sent).toEqual(['+ACK']);
});

it('a nak is dropped after a takeover, even if an in-progress ack has followed the reconnect', async () => {
  const { sender, clock, sent } = createSender(true);
  sender.detach();
  await clock.advance(1_000);
  sender.expireAckWaits();
  sender.flushBufferedAcks();
  sender.respond({ reply: 'reply', arrivedAtMs: clock.nowMs() } as never, Buffer.from(delayedNak));
  expect(sent).toEqual([]);
});

it('with singleActive, a nak right after a reconnect is sent at once', () => {
  const { sender, sent, respond } = createSender(true, true);
  sender.detach();
  respond();
  expect(sent).toEqual(['+ACK', '-NAK', delayedNak]);
});
