import { describe, expect, it } from 'vitest';

import { PendingEncodings } from '../../../../lib/core/publishing/pending-encodings.js';
import { FakeClock } from '../../../support/fake-clock.js';

describe('an event whose serializer never settles', () => {
  it('fails at its deadline, and later events proceed', async () => {
    const { clock, encodings, outcomes, add } = createHarness();
    add('stuck', new Promise(() => undefined), 100);
    add('ready', Promise.resolve(Buffer.from('{}')), 200);

    await clock.advance(99);
    expect(outcomes).toEqual([]);

    await clock.advance(1);
    expect(outcomes).toEqual(['stuck expired', 'ready encoded']);
    expect(encodings.count).toBe(0);
  });

  it('leaves no timer behind once it was aborted', () => {
    const { clock, encodings, outcomes, add } = createHarness();
    add('stuck', new Promise(() => undefined), 100);

    encodings.abort();

    expect(outcomes).toEqual(['stuck aborted']);
    expect(clock.pendingCount()).toBe(0);
  });

  it('fails at its own deadline, independently of other events', async () => {
    const { clock, outcomes, add } = createHarness();
    add('first', new Promise(() => undefined), 100);
    add('second', new Promise(() => undefined), 150);

    await clock.advance(149);
    expect(outcomes).toEqual(['first expired']);

    await clock.advance(1);
    expect(outcomes).toEqual(['first expired', 'second expired']);
    expect(clock.pendingCount()).toBe(0);
  });
});

function createHarness() {
  const clock = new FakeClock();
  const encodings = new PendingEncodings(clock);
  const outcomes: string[] = [];
  const add = (name: string, bytes: Promise<Buffer>, timeoutMs: number): void => {
    const record = (outcome: string) => () => void outcomes.push(`${name} ${outcome}`);
    encodings.add(bytes, clock.nowMs() + timeoutMs, {
      encoded: record('encoded'),
      failed: record('failed'),
      aborted: record('aborted'),
      expired: record('expired'),
    });
  };
  return { clock, encodings, outcomes, add };
}
