import { ClientStan, ServerStan, StanBatch } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { FakeDriver } from '../../support/fake-driver.js';
import { eventually, latch } from '../../support/wait.js';

const inbox = { id: String };

/** Delivers the events 1 to 4 into one batch, whose write ignores an `emit()` of `toData(id)` for each. */
async function deliverFour(
  toData: (id: number) => unknown,
  { batch: options = { inbox }, client: clientOptions = {}, acksAtOnce = true } = {},
) {
  const publishing = new FakeDriver({ acksAtOnce });
  const client = new ClientStan(
    { clusterId: 'shop', clientId: 'billing', drainTimeoutMs: 1, ...clientOptions },
    () => publishing,
  );
  cleanUpAfterTest(() => client.close());
  await client.connect();
  const writes: number[][] = [];
  const batch = new StanBatch<number>(
    (ids) => {
      writes.push(ids);
      for (const id of ids) client.emit('counted', toData(id));
    },
    { ...options, concurrency: 1 },
  );

  const driver = new FakeDriver({ acksAtOnce: true });
  const subscription = { queueGroup: 'views', durableName: 'views' };
  const server = new ServerStan(
    { clusterId: 'shop', clientId: 'views', store: new MemoryEventStore(), subscription },
    () => driver,
  );
  cleanUpAfterTest(() => server.close());
  const allStarted = latch();
  const handle = async (id: number, context) => {
    if (id === 4) allStarted.open();
    await allStarted.promise;
    await batch.add(id, context);
  };
  server.addHandler('viewed', handle, true);
  const outcomes: unknown[] = [];
  server.on('handled', ({ sequence }) => (outcomes[sequence - 1] = 'handled'));
  server.on('handlerError', ({ sequence, error }) => (outcomes[sequence - 1] = error.code));
  await server.listen(() => undefined);
  for (const id of [1, 2, 3, 4]) driver.subscriptionOf('viewed').deliver({ sequence: id, data: String(id) });
  const expectOutcomes = (...expected: string[]) => eventually(() => expect(outcomes).toEqual(expected));
  return { writes, outcomes, expectOutcomes, attempts: publishing.attempts };
}

const invalidForTwo = (id: number) => (id === 2 ? NaN : id);

describe('an emit() that the write of a batch ignores', () => {
  it('delays the acks until it is stored', async () => {
    const { attempts, outcomes, expectOutcomes } = await deliverFour(String, { acksAtOnce: false });
    await eventually(() => attempts.length === 4);
    expect(outcomes).toEqual([]);
    for (const attempt of attempts) attempt.ack();
    await expectOutcomes('handled', 'handled', 'handled', 'handled');
  });

  it('fails only its own event if it is invalid', async () => {
    const { expectOutcomes } = await deliverFour(invalidForTwo);
    await expectOutcomes('handled', 'STAN_SERIALIZATION_FAILED', 'handled', 'handled');
  });

  it('fails all events without a split if it times out', async () => {
    const { writes, expectOutcomes } = await deliverFour(String, {
      acksAtOnce: false,
      client: { publishTimeoutMs: 20 },
    });
    await expectOutcomes(...Array.from({ length: 4 }, () => 'STAN_PUBLISH_TIMEOUT'));
    expect(writes).toHaveLength(1);
  });

  it('splits the write if its burst has filled the publish buffer', async () => {
    const client = { maxPendingPublishBytes: 2_000_000 };
    const { writes, expectOutcomes } = await deliverFour(() => 'x'.repeat(900_000), { client });
    await expectOutcomes('handled', 'handled', 'handled', 'handled');
    expect(writes.map(({ length }) => length)).toEqual([4, 2, 2]);
  });

  it('does not repeat a write without inbox, which no transaction has undone', async () => {
    const { writes, expectOutcomes } = await deliverFour(invalidForTwo, { batch: {} });
    await expectOutcomes('handled', 'handled', 'handled', 'handled');
    expect(writes).toHaveLength(1);
  });
});
