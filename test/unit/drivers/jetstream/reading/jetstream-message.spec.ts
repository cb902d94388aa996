import { expect, it } from 'vitest';
import { AckSubject } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';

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
