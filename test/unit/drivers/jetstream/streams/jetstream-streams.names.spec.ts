import { describe, expect, it } from 'vitest';
import { AckSubject } from '../../../../../lib/drivers/jetstream/reading/jetstream-message.js';
import { toStreamName } from '../../../../../lib/drivers/jetstream/streams/jetstream-streams.js';
import { toConsumerName } from '../../../../../lib/drivers/jetstream/reading/service-consumer.js';
import { JetStreamPublisher } from '../../../../../lib/drivers/jetstream/publishing/jetstream-publisher.js';

describe('the stream name', () => {
  it.each([
    ['ticket:created', 'ticket_3a_created'],
    ['orders.eu', 'orders_2e_eu'],
    ['a_b', 'a_5f_b'],
    ['a-b9', 'a-b9'],
    ['créé', 'cr_e9__e9_'],
  ])('for "%s" is "%s"', (subject, name) => {
    expect(toStreamName(subject)).toBe(name);
  });

  it('is unique for each subject', () => {
    const subjects = ['a:b', 'a_3a_b', 'a.b', 'a_b', 'a-b', 'ab'];
    expect(new Set(subjects.map(toStreamName)).size).toBe(subjects.length);
  });
});

describe('the consumer name', () => {
  const base = { clientId: 'orders-0', subject: 'a', queueGroup: undefined, durableName: undefined };

  it('is shared by all members of a group', () => {
    const name = toConsumerName({ ...base, queueGroup: 'g', durableName: 'd' });
    expect(toConsumerName({ ...base, clientId: 'orders-1', queueGroup: 'g', durableName: 'd' })).toBe(name);
    expect(toConsumerName({ ...base, queueGroup: 'g' })).not.toBe(name);
  });

  it('includes the client id without a group, and is ephemeral without a durable name', () => {
    const name = toConsumerName({ ...base, durableName: 'd' });
    expect(toConsumerName({ ...base, clientId: 'orders-1', durableName: 'd' })).not.toBe(name);
    expect(toConsumerName(base)).toBeUndefined();
  });
});

describe('the reply subject of a delivery', () => {
  /** Parses it at an offset in a buffer, as it arrives from the socket. */
  const readFrom = (subject: AckSubject, reply: string): boolean =>
    subject.read(Buffer.from(`.1.${reply}.2.`), 3, 3 + reply.length);
  const metadata = { deliveries: 3, sequence: 17, timestampNs: 1_700_000_000_000_000_000 };

  it.each([
    ['short', '$JS.ACK.stream.consumer.3.17.20.1700000000000000000.5'],
    ['with domain and account', '$JS.ACK.hub.hash.stream.consumer.3.17.20.1700000000000000000.5'],
    ['with an extra token', '$JS.ACK._.hash.stream.consumer.3.17.20.1700000000000000000.5.random'],
  ])('is parsed in the form %s', (_form, reply) => {
    const subject = new AckSubject();
    expect(readFrom(subject, reply)).toBe(true);
    expect(subject).toMatchObject(metadata);
  });

  it.each(['', '_INBOX.a.b', '$JS.ACK.stream.consumer.3', '$JS.ACK.s.c.x.y.z.w.v'])(
    'is rejected if it is "%s"',
    (reply) => {
      expect(readFrom(new AckSubject(), reply)).toBe(false);
    },
  );
});

describe('the maximum payload of an event', () => {
  it('leaves room for its headers', () => {
    expect(JetStreamPublisher.maxDataBytes(1_000, 0)).toBe(920);
    expect(JetStreamPublisher.maxDataBytes(1_000, 100)).toBe(804);
  });

  it("truncates long stream names to the server's limit, and keeps them distinct", () => {
    const [first, second] = ['a', 'b'].map((end) => toStreamName('order_placed.'.repeat(20) + end));
    expect([first!.length, second!.length]).toEqual([255, 255]);
    expect(first).toMatch(/^order_5f_placed_2e_order[\w-]+$/);
    expect(first).not.toBe(second);
    expect(toStreamName('x'.repeat(255))).toBe('x'.repeat(255));
  });
});
