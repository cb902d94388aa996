import { describe, expect, it, onTestFinished } from 'vitest';

import { ServerStan, StanBatch } from '../../../lib/index.js';
import type { StanContext } from '../../../lib/index.js';
import { MemoryEventStore } from '../../../lib/testing/memory-event-store.js';
import { settled } from '../../support/fake-clock.js';
import { FakeDriver } from '../../support/fake-driver.js';
import { useFakeTimeAndLog } from '../../support/fake-service.js';
import { latch } from '../../support/wait.js';

useFakeTimeAndLog();

const inbox = { id: String };
const version = { stream: 'ticket', key: () => 'a', version: Number };

describe.each([
  ['inbox', { inbox }],
  ['version', { version }],
  ['StanBatch', {}],
])('an event with %s', (feature, options) => {
  /** Resolves when the event is written, and its commit is on the way. */
  async function deliverUntilCommit(commitError?: Error) {
    const [sent, reply] = [latch(), latch()];
    let isWritten = false;
    const store = new MemoryEventStore<object>({
      transaction: async (work) => {
        const result = await work({});
        if (!isWritten) return result;
        sent.open();
        await reply.promise;
        if (commitError !== undefined) throw commitError;
        return result;
      },
    });
    const write = () => void (isWritten = true);
    const batch = new StanBatch<number>(write, { inbox });
    const driver = new FakeDriver({ acksAtOnce: true });
    const subscription = { queueGroup: 'orders', durableName: 'orders', ...options };
    const server = new ServerStan({ clusterId: 'shop', clientId: 'orders-0', store, subscription }, () => driver);
    const handle = async (id: number, context: StanContext) =>
      feature === 'StanBatch' ? batch.add(id, context) : write();
    server.addHandler('ticket', handle, true);
    const failures: unknown[] = [];
    server.on('handlerError', (event) => void failures.push(event));
    await server.listen(() => undefined);
    const endCommit = () => {
      reply.open();
      return settled();
    };
    onTestFinished(() => endCommit().then(() => server.close()));
    const message = driver.subscriptionOf('ticket').deliver({ sequence: 1, data: '0' })!;
    await sent.promise;
    await settled();
    return { message, failures, endCommit };
  }

  it('is acked only after its commit', async () => {
    const { message, endCommit } = await deliverUntilCommit();
    expect(message.acks).toBe(0);
    await endCommit();
    expect(message.acks).toBe(1);
  });

  it('is not acked if its commit fails', async () => {
    const { message, failures, endCommit } = await deliverUntilCommit(new Error('the disk is full'));
    await endCommit();
    expect([message.acks, failures.length]).toEqual([0, 1]);
  });
});
