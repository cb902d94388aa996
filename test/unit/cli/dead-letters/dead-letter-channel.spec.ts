import { describe, expect, it } from 'vitest';
import { countOpenDeadLetters, DeadLetterChannel } from '../../../../lib/cli/dead-letters/dead-letter-channel.js';
import { encodeDoneMarker } from '../../../../lib/core/delivery/dead-letter.js';
import { FakeDriver } from '../../../support/fake-driver.js';

/** A driver whose one channel has these messages, from sequence 1 on. */
async function driverWith(messages: readonly (Buffer | string)[]): Promise<FakeDriver> {
  const driver = new FakeDriver();
  await driver.connect();
  const subscribe = driver.subscribe.bind(driver);
  driver.subscribe = async (request, onMessage) => {
    const subscription = await subscribe(request, onMessage);
    const { startAt } = request;
    const first = typeof startAt === 'object' && 'sequence' in startAt ? startAt.sequence : 1;
    const all = messages.map((data, index) => ({ sequence: index + 1, data: data.toString() }));
    const sent = startAt === 'lastReceived' ? all.slice(-1) : all.slice(first - 1);
    queueMicrotask(() => sent.forEach((message) => driver.subscriptions.at(-1)?.deliver(message)));
    return subscription;
  };
  return driver;
}

const done = (sequence: number) =>
  encodeDoneMarker({ version: 1, kind: 'done', sequence, action: 'dropped', at: 'noon', by: 'a@b' });

describe('a channel of dead letters', () => {
  const channel = ['a'.repeat(60), 'b'.repeat(60), 'c'.repeat(60), done(2), 'd'.repeat(60)];

  it.each([
    ['at once if it is small', 1_000, 2],
    ['in parts if it is larger than the memory for it', 100, 4],
  ])('is read %s', async (_title, partBytes, readings) => {
    const driver = await driverWith(channel);
    const opened = await DeadLetterChannel.open(driver, 'dead', { partBytes });
    expect(opened.entries.map(({ sequence, done: marker }) => [sequence, marker?.action])).toEqual([
      [1, undefined],
      [2, 'dropped'],
      [3, undefined],
      [5, undefined],
    ]);
    const read: string[] = [];
    for await (const { sequence, bytes } of opened.read(opened.entries.filter((letter) => letter.done === undefined)))
      read.push(`${String(sequence)}${bytes.toString().slice(0, 1)}`);
    expect(read).toEqual(['1a', '3c', '5d']);
    expect(driver.subscriptions).toHaveLength(readings);
  });

  it('has those open that no marker names', async () => {
    expect(await countOpenDeadLetters(await driverWith(channel), 'dead')).toBe(3);
  });
});
