import { expect, it } from 'vitest';

import type { ReleasedEvent } from '../../../../../lib/core/driver/driver.js';
import { ConsumerPeers } from '../../../../../lib/drivers/jetstream/reading/consumer-peers.js';

/** The subject of a queue group, on which every member also receives its own messages. */
function createGroup() {
  const listeners = new Set<(message: never) => void>();
  const texts: string[] = [];
  const toMessage = (text: string, reply?: string) => ({ data: Buffer.from(text), string: () => text, reply });
  const send = (text: string, reply?: string) => {
    texts.push(text);
    for (const listener of listeners) listener(toMessage(text, reply) as never);
  };
  const replies: string[] = [];
  const connection = {
    publish: (subject: string, text: string) => (subject === 'reply' ? replies.push(text) : send(text)),
    request: async (_subject: string, text: string) => {
      send(text, 'reply');
      const [first] = replies.splice(0);
      if (first === undefined) throw new Error('timeout');
      return toMessage(first);
    },
  };
  const listen = (listener: (message: never) => void) => (listeners.add(listener), () => listeners.delete(listener));
  const join = (id: string, isIdle: boolean, consumer = 'exports.exports') => {
    const released: ReleasedEvent[] = [];
    const peers = new ConsumerPeers(
      { subject: 'group', listen },
      {
        id,
        getConsumer: () => consumer,
        connection: () => connection as never,
        isIdle: () => isIdle,
        onReleased: (events) => void released.push(...events),
      },
    );
    return Object.assign(peers, { released });
  };
  return { join, send, texts };
}

it('only another open member of the same consumer counts as idle', async () => {
  const { join } = createGroup();
  const asking = join('a', true);
  join('b', false);
  join('c', true, 'mails.exports');
  join('d', true).close();
  expect(await asking.hasIdleMember()).toBe(false);
  join('e', true);
  expect(await asking.hasIdleMember()).toBe(true);
});

it('a large release reaches the other members, in messages that GroupPresence ignores', () => {
  const { join, texts } = createGroup();
  const [sender, receiver] = [join('a', false), join('b', false)];
  const events = Array.from({ length: 1_000 }, (_, index) => ({
    sequence: index + 1,
    timestampNs: 1.7e18,
    renewals: 1,
  }));
  sender.announceRelease(events);
  expect([sender.released, receiver.released]).toEqual([[], events]);
  expect(texts.filter((text) => text.includes(' '))).toEqual([]);
});

it.each(['here a', 'null', '{"consumer":"exports.exports","released":[null,{"sequence":"1"}]}'])(
  'the message %s releases nothing',
  (text) => {
    const { join, send } = createGroup();
    const member = join('b', true);
    send(text);
    expect(member.released).toEqual([]);
  },
);
