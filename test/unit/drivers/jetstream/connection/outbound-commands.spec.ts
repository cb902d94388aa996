import { describe, expect, it } from 'vitest';

import { OutboundCommands } from '../../../../../lib/drivers/jetstream/connection/outbound-commands.js';
import { PullInbox } from '../../../../../lib/drivers/jetstream/reading/pull-inbox.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';

function createCommands() {
  const clock = new FakeClock();
  /** The subjects of each write. */
  const writes: string[][] = [];
  const sendCommand = (bytes: Buffer) => writes.push([...String(bytes).match(/(?<=PUB )\S+/g)!]);
  const commands = new OutboundCommands({ outMsgs: 0, outBytes: 0, sendCommand } as never, clock);
  const ack = (reply: string, mayDelay = true) => commands.ack(Buffer.from(reply), 0, reply.length, mayDelay);
  return { clock, writes, commands, ack };
}

describe('a delayed JetStream ack', () => {
  it('is sent after 10 ms, together with later ones', async () => {
    const { clock, writes, ack } = createCommands();
    ack('a');
    await clock.advance(9);
    ack('b');
    await settled();
    expect(writes).toEqual([]);
    await clock.advance(1);
    ack('c');
    await clock.advance(10);
    expect(writes).toEqual([['a', 'b'], ['c']]);
  });

  it.each(['ack', 'publish'])('is sent with the next undelayed %s, and leaves no timer', async (next) => {
    const { clock, writes, commands, ack } = createCommands();
    ack('a');
    if (next === 'ack') ack('b', false);
    else commands.publish('HPUB b ', '', Buffer.from('{}'));
    await settled();
    expect([writes, clock.pendingCount()]).toEqual([[['a', 'b']], 0]);
  });

  it('is dropped with its connection, and does not hold up the acks of the next one', async () => {
    const { clock, writes, commands, ack } = createCommands();
    ack('a');
    commands.clear();
    await clock.advance(10);
    ack('b');
    await clock.advance(10);
    expect(writes).toEqual([['b']]);
  });

  it('is sent before a subscription drains for a pause or a shutdown', async () => {
    const { clock, writes, commands, ack } = createCommands();
    const ignore = () => undefined;
    const host = {
      clock,
      closeTimeoutMs: 1_000,
      isReady: () => true,
      connection: () => ({ subscribe: () => ({ drain: async () => writes.push(['drain']) }) }),
      wire: () => ({ flush: () => commands.flush(), receive: ignore, stopReceiving: ignore }),
    };
    const inbox = new PullInbox(
      { queueGroup: 'orders' } as never,
      'inbox',
      { stopPulling: ignore } as never,
      host as never,
      () => true,
    );
    inbox.open();
    ack('a');
    await inbox.close();
    expect(writes).toEqual([['a'], ['drain']]);
  });
});
