import { expect, it } from 'vitest';
import { scanStream } from '../../../../../lib/drivers/jetstream/streams/scan-stream.js';

const upTo = (count: number) => [...Array(count).keys()];

it.each([
  ['none', []],
  ['dense', upTo(3_000).map((index) => index + 1)],
  ['sparse', upTo(300).map((index) => index ** 2 * 10 + 1)],
  ['in distant clusters', upTo(2_000).map((index) => Math.floor(index / 500) * 250_000 + index + 1)],
])('reads each message of a range once and in order, with few extra requests, if they are %s', async (_, stored) => {
  const [after, last] = [5, 800_000];
  let requests = 0;
  const getNext = async (from: number) => {
    requests += 1;
    const seq = stored.find((sequence) => sequence >= from);
    return seq === undefined ? undefined : ({ message: { seq } } as never);
  };
  const read: number[] = [];
  let reached = 0;
  for await (const { sequence, events } of scanStream(getNext, after, last)) {
    read.push(...events.map(({ message }) => message.seq));
    reached = sequence;
  }
  expect(read).toEqual(stored.filter((sequence) => sequence > after && sequence <= last));
  expect(reached).toBe(last);
  expect(requests).toBeLessThanOrEqual(read.length * 2 + 1);
});
