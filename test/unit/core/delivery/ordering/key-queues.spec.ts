import { describe, expect, it } from 'vitest';

import { LaterFailure, makeMessage, JetStreamHarness } from '../../../../support/pipeline-harness.js';

const group = { queueGroup: 'hooks', durableName: 'hooks', ackWaitMs: 30_000 };

describe('a handler with perKey', () => {
  function createHandler(options: object) {
    const harness = new JetStreamHarness({ ...group, perKey: { key: String }, ...options });
    const naks: [sequence: number, delayMs: number][] = [];
    const send = (sequence: number, key: string) => {
      const retryAfter = (delayMs: number) => naks.push([sequence, delayMs]) > 0;
      harness.pipeline.accept(Object.assign(makeMessage(sequence, { data: `"${key}"` }), { retryAfter }));
    };
    return { harness, naks, send };
  }

  it('runs as many events of a key at once as its concurrency, and no more', async () => {
    const { harness, send } = createHandler({ perKey: { key: String, concurrency: 2 } });
    const started = () => harness.runs.map(({ sequence }) => sequence);
    for (const [index, key] of ['a', 'a', 'a', 'a', 'b'].entries()) send(index + 1, key);
    expect(started()).toEqual([1, 2, 5]);
    await harness.runs[0]!.fail(new Error('no'));
    expect(started()).toEqual([1, 2, 5, 3]);
  });

  it('sends back even the only event of a throttled key, for at most five minutes since an operator may end the throttle', async () => {
    const { harness, naks, send } = createHandler({ maxInFlight: 4 });
    for (const sequence of [1, 2, 3]) {
      send(sequence, `key-${sequence}`);
      await harness.lastRun().fail(new LaterFailure(3_600_000, true));
    }
    for (const sequence of [1, 2, 3]) send(sequence + 3, `key-${sequence}`);
    expect([naks.slice(3), harness.pipeline.waitingCount()]).toEqual([[[4, 300_000]], 2]);
  });

  it('does not nak an event whose ack wait is over, since another instance may be running it', async () => {
    const { harness, naks, send } = createHandler({ maxInFlight: 8, concurrency: 1 });
    for (const sequence of [1, 2, 3, 4]) send(sequence, 'a');
    await harness.clock.advance(30_000);
    send(5, 'b');
    expect([naks, harness.pipeline.waitingCount()]).toEqual([[], 3]);
  });

  it('keeps the runs of a key apart if the first one has waited for a slot with its point', async () => {
    const { harness, send } = createHandler({ concurrency: 2, perKey: { key: String, perSecond: 1 } });
    harness.keyRate = { burst: 1, mayOutlastAckWait: true, tryTake: () => true, cancel: () => undefined };
    for (const [index, key] of ['a', 'b', 'c', 'c'].entries()) send(index + 1, key);
    await harness.clock.advance(5_000);
    for (const run of [...harness.runs]) await run.succeed();
    await harness.clock.advance(999);
    expect(harness.runs).toHaveLength(3);
    await harness.clock.advance(1);
    expect(harness.runs).toHaveLength(4);
  });

  it.each([
    ['overflows after a redelivered event that never failed has succeeded', { redeliveryCount: 1 }, true],
    ['does not overflow after a new event has succeeded', {}, false],
    ['does not overflow after a redelivered event has failed', { redeliveryCount: 1, fails: true }, false],
    ['does not overflow after an event with a retry record has succeeded', { redeliveryCount: 1, stored: {} }, false],
  ])('%s', async (_title, { redeliveryCount, fails, stored }, isOverflowing) => {
    const { harness } = createHandler({});
    await harness.arrive(1, { data: '"a"', redeliveryCount });
    const run = harness.lastRun();
    run.delivery.event.setStoredRetry(stored);
    await (fails ? run.fail(new Error('no')) : run.succeed());
    expect(harness.pipeline.isOverflowing()).toBe(isOverflowing);
  });
});
