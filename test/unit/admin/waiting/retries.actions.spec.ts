import { describe, expect, it, vi } from 'vitest';
import type { AdminContext } from '../../../../lib/admin/shared/context.js';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { MaskReader } from '../../../../lib/admin/shared/mask-reader.js';
import { Retries } from '../../../../lib/admin/waiting/retries.js';
import type { RetryRecord, StoredRetry } from '../../../../lib/core/driver/waiting-stream.js';
import { StanClosedError } from '../../../../lib/core/errors/connection.js';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';

const service = 'orders';

interface WaitingEvent extends Partial<RetryRecord> {
  readonly group?: string;
  readonly isAcked?: boolean;
  readonly isDue?: boolean;
  readonly redeliveryError?: Error;
}

/** The service has the groups `orders` and `receipts`. The subject `billed` belongs to another service. */
function createRetries(events: readonly WaitingEvent[], { timeMs = Infinity, throttledGroup = '' } = {}) {
  const all = events.map((event, index) => ({
    id: String(index),
    revision: index + 1,
    record: { group: service, subject: 'paid', sequence: index + 1, canDeadLetter: true, ...event },
  }));
  const redelivered: number[] = [];
  const getWaitingStream = (group: string) => {
    const records = all.filter(({ record }) => record.group === group);
    return {
      inspect: async () => ({ id: group, lastRevision: records.at(-1)?.revision, count: records.length }),
      scan: () => records.map((stored) => ({ revision: stored.revision, records: [stored] })),
      omitAcked: async (selected: typeof all) => selected.filter(({ record }) => !record.isAcked),
      async redeliver({ record }: StoredRetry & { record: WaitingEvent }) {
        if (record.redeliveryError) throw record.redeliveryError;
        if (!record.isDue) redelivered.push(record.sequence);
        return !record.isDue;
      },
    };
  };
  const log = vi.fn();
  const endThrottles = vi.fn(
    async (filters: { service: string }[], isAwaited: boolean) => isAwaited && filters[0]?.service === throttledGroup,
  );
  const target = { groups: [service, 'receipts'], includes: (_group: string, subject: string) => subject !== 'billed' };
  const context = {
    session: {
      isJetStream: true,
      connect: async () => ({ driver: { getWaitingStream } }),
      finishBeforeClose: (work: () => unknown) => work(),
      log,
    },
    directory: { read: async () => ({ list: () => [], resolve: () => target }) },
    channelList: { read: async () => [{ subscriptions: [{ queueGroup: service }] }] },
    instances: { endThrottles },
    masks: new MaskReader(undefined as never, new EventView(undefined, Infinity)),
    limits: { timeMs },
  } as unknown as AdminContext;
  return { retries: new Retries(context), redelivered, log, endThrottles };
}

describe('retries.retry()', () => {
  it('redelivers only the unacked events of the service that match', async () => {
    const { retries, redelivered, log } = createRetries([{ isAcked: true }, { subject: 'billed' }, {}, {}]);
    expect(await retries.retry({ service, sequences: [1, 2, 4] })).toEqual({ done: 1, remaining: 0, warnings: [] });
    expect(redelivered).toEqual([4]);
    expect(log).not.toHaveBeenCalled();
  });

  it('does not select a record again that it has redelivered', async () => {
    const { retries } = createRetries([{}]);
    await retries.retry({ service });
    expect(await retries.retry({ service })).toMatchObject({ warnings: ['no waiting event of "orders" matches'] });
  });

  it('redelivers an event whose handler has no deadLetter', async () => {
    const { retries } = createRetries([{ canDeadLetter: false }]);
    expect(await retries.retry({ service })).toMatchObject({ done: 1 });
  });

  it('warns about an event that is already due', async () => {
    const { retries } = createRetries([{ isDue: true }]);
    const warnings = [expect.stringContaining('skipped 1 event that may be running')];
    expect(await retries.retry({ service })).toEqual({ done: 0, remaining: 0, warnings });
  });

  it.each([
    ['with upTo, stops after the first event if the time is over', { upTo: 2 }, 0, { done: 1, remaining: 1 }],
    ['with upTo, continues while there is time', { upTo: 2 }, Infinity, { done: 2, remaining: 0 }],
    ['without upTo, ignores the time limit', {}, 0, { done: 2, remaining: 0 }],
  ])('%s', async (_title, request, timeMs, result) => {
    const { retries } = createRetries([{}, { group: 'receipts' }], { timeMs });
    expect(await retries.retry({ service, ...request })).toMatchObject(result);
  });

  it('reports an ended throttle, and no mismatch, if no event waits', async () => {
    const { retries } = createRetries([], { throttledGroup: service });
    expect(await retries.retry({ service })).toMatchObject({ warnings: ['ended a throttle of "orders"'] });
  });

  it("ends only the throttles of a named event's group, without waiting for a confirmation", async () => {
    const { retries, endThrottles } = createRetries([{ key: 'a' }]);
    await retries.retry({ service, sequences: [1] });
    expect(endThrottles.mock.calls).toEqual([[[{ service, subject: 'paid', keys: ['a'] }], false]]);
  });
});

describe('retries.deadLetter()', () => {
  it('ends no throttle', async () => {
    const { retries, endThrottles } = createRetries([{}]);
    await retries.deadLetter({ service });
    expect(endThrottles).not.toHaveBeenCalled();
  });

  it('does not log the events that it skips', async () => {
    const { retries, log } = createRetries([{}, { isDue: true }, { canDeadLetter: false }]);
    await retries.deadLetter({ service });
    expect(log.mock.calls).toEqual([['group "orders": will dead-letter 1 event']]);
  });

  it.each([
    ['the admin closes', new StanClosedError('publish'), 'stopped after 1 event; the others keep waiting'],
    ['the broker fails', new JetStreamApiError('bad request', 400), 'stopped after 1 event: JetStream: bad request'],
  ])('reports and logs its progress if %s', async (_title, cause, message) => {
    const { retries, log } = createRetries([{}, { redeliveryError: cause }]);
    await expect(retries.deadLetter({ service })).rejects.toMatchObject({ code: 'STAN_UNAVAILABLE', message, cause });
    expect(log.mock.calls).toEqual([['group "orders": will dead-letter 1 event']]);
  });

  it('rethrows an error that does not come from the broker', async () => {
    const redeliveryError = new TypeError('a bug');
    const { retries } = createRetries([{ redeliveryError }]);
    await expect(retries.deadLetter({ service })).rejects.toBe(redeliveryError);
  });
});
