import { expect, it, onTestFinished, vi } from 'vitest';

import { LaneReader } from '../../../../../lib/core/delivery/ordering/lane-reader.js';
import type { TrackedEvent } from '../../../../../lib/core/delivery/tracked-event.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';
import { makeMessage } from '../../../../support/pipeline-harness.js';

function createReader(decode) {
  const clock = new FakeClock();
  const entered: number[] = [];
  const reader = new LaneReader({ lane: () => 'same', decode, clock, ackWaitMs: 1_000 }, ({ event }) =>
    entered.push(event.message.sequence),
  );
  const arrive = (sequence: number) => {
    const event = { message: makeMessage(sequence) } as never;
    reader.arrive({ event, notBeforeMs: 0 });
    return event;
  };
  return { reader, clock, entered, arrive };
}

it('an event that leaves while it is decoded stops blocking later events, and never enters its lane', async () => {
  let finishFirst;
  const first = new Promise((resolve) => (finishFirst = resolve));
  const { reader, clock, entered, arrive } = createReader(({ sequence }) => (sequence === 1 ? first : {}));
  const event = arrive(1);
  arrive(2);
  expect(entered).toEqual([]);

  reader.forget(event);
  expect([entered, clock.pendingCount()]).toEqual([[2], 0]);
  finishFirst({});
  await settled();
  expect(entered).toEqual([2]);
});

it.each([
  ['synchronous', (value) => value],
  ['asynchronous', async (value) => value],
])('with a %s decoder, keeps a megabyte of waiting payloads, and decodes the others again', async (_name, wrap) => {
  const decoded: number[] = [];
  const { reader } = createReader(({ sequence }) => (decoded.push(sequence), wrap({ sequence })));
  const arrive = async (sequence: number) => {
    const event = { message: { ...makeMessage(sequence), data: Buffer.alloc(600_000) } } as TrackedEvent;
    reader.arrive({ event, notBeforeMs: 0 });
    await settled();
    return event;
  };
  const [first, ...events] = [await arrive(1), await arrive(2), await arrive(3)];
  reader.forget(first);
  events.push(await arrive(4));
  for (const [index, event] of events.entries()) expect(await reader.getData(event)).toEqual({ sequence: index + 2 });
  expect(decoded).toEqual([1, 2, 3, 4, 3]);
});

it('a deserializer that throws a rejected promise causes no unhandled rejection', async () => {
  const onUnhandled = vi.fn();
  process.on('unhandledRejection', onUnhandled);
  onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
  const { entered, arrive } = createReader(() => {
    const thrown: unknown = Promise.reject(new Error('no'));
    throw thrown;
  });
  arrive(1);
  await settled();
  expect([entered, onUnhandled.mock.calls]).toEqual([[1], []]);
});
