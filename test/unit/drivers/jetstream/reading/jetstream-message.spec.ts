import { expect, it } from 'vitest';
import { InboundMessage } from '../../../../../lib/drivers/jetstream/connection/inbound-messages.js';
import { AckSubject, JetStreamMessage } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';

it.each([
  ['1767225600123456789', '1767225600123456500'],
  ['1767225600999999999', '1767225601000000000'],
  ['1798626603456999937', '1798626603457000000'],
  ['1798626603000000129', '1798626603000000000'],
  ['1798626603456789321', '1798626603456789000'],
])('the time %s of an ack subject is read as %s, as in stored inbox ids and retry records', (sent, stored) => {
  const subject = new AckSubject();
  const bytes = Buffer.from(`$JS.ACK.SHOP.mail.1.1.1.${sent}.0`);
  subject.read(bytes, 0, bytes.length);
  expect(String(subject.timestampNs)).toBe(stored);
});

it.each([
  ['Nats-TTL: 90s', 90_000],
  ['Nats-Msg-Id: a\r\nNats-TTL: 2', 2_000],
  ['Nats-Msg-Id: a', undefined],
  ['Trace-URL: Nats-TTL: 2', undefined],
])('a message of 1970 with the headers %j expires at %s', (lines, expiresAtMs) => {
  const inbound = new InboundMessage();
  inbound.bytes = Buffer.from(`NATS/1.0\r\n${lines}\r\n\r\n`);
  inbound.dataFrom = inbound.bytes.length;
  const message = new JetStreamMessage(inbound, new AckSubject(), { subject: 'a' } as never, 0, undefined);
  expect(message.expiresAtMs).toBe(expiresAtMs);
});
