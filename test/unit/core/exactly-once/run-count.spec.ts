import { describe, expect, it } from 'vitest';
import { RunCount } from '../../../../lib/core/exactly-once/run-count.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';

describe('the run count of a redelivered event', () => {
  const handler = { service: 'orders', subject: 'order:placed' };
  const sent = (redeliveryCount: number, sequence = 7) => ({
    subject: 'order:placed',
    sequence,
    timestampNs: 1,
    headerText: '',
    data: Buffer.alloc(0),
    redelivered: redeliveryCount > 0,
    redeliveryCount,
    native: undefined,
  });

  it('includes a failed first run, and later runs that crashed any instance', async () => {
    const store = new MemoryEventStore();
    const [one, other] = [new RunCount({ store }, handler, 5), new RunCount({ store }, handler, 5)];
    await one.firstFailed(sent(0));
    await one.firstFailed(sent(0));
    expect(await other.begin(sent(1))).toBe(1);
    expect(await one.begin(sent(2))).toBe(2);
    expect(await other.begin(sent(3))).toBe(3);
  });

  it('excludes deliveries to any instance during a store outage', async () => {
    const runs = new RunCount({ store: new MemoryEventStore() }, handler, 5);
    expect(await runs.begin(sent(1))).toBe(0);
    expect(await runs.begin(sent(5))).toBe(1);
  });

  it('never reaches recordInbox(), which a custom store may have written for its own event ids', async () => {
    class OwnStore extends MemoryEventStore {
      override recordInbox(): Promise<boolean> {
        return Promise.reject(new Error('not a UUID'));
      }
    }
    const runs = new RunCount({ store: new OwnStore() }, handler, 5);
    await runs.firstFailed(sent(0));
    expect(await runs.begin(sent(1))).toBe(1);
  });

  it('uses recordInbox() in a store without recordRun()', async () => {
    const runs = new RunCount({ store: Object.assign(new MemoryEventStore(), { recordRun: undefined }) }, handler, 5);
    expect(await runs.begin(sent(4))).toBe(0);
    expect(await runs.begin(sent(5))).toBe(1);
  });

  it("falls back to the broker's count if such a store rejects the ids", async () => {
    const recordInbox = () => Promise.reject(new Error('not a UUID'));
    const store = Object.assign(new MemoryEventStore(), { recordRun: undefined, recordInbox });
    expect(await new RunCount({ store }, handler, 5).begin(sent(4))).toBe(Infinity);
  });

  it('stops at the limit', async () => {
    const runs = new RunCount({ store: new MemoryEventStore() }, handler, 2);
    for (const count of [1, 2, 3, 4, 5]) await runs.begin(sent(count));
    expect(await runs.begin(sent(6))).toBe(2);
  });
});
