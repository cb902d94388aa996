// Each delayed event arrives once, even if the server that stores it or the process that waits for it is killed.
import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor, Recorder, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { natsServerDelaySupport } from '../support/real-server.js';
import { startServiceProcess } from '../support/service-process.js';
import { eventually, quietFor } from '../support/wait.js';

contract(
  'delayed events',
  (t) => {
    it.skipIf(t.name !== 'jetstream' || !['plain', 'durable'].includes(natsServerDelaySupport()))(
      'arrive once if the server is killed and half of them fall due during the outage (needs a nats-server that delivers them)',
      async ({ annotate }) => {
        const [subject, seen] = [fresh('order'), new Recorder<number>()];
        await t.app({
          controllers: [listenerFor(subject, durableQueue('orders'), (id, context) => seen.add(id, context))],
        });
        const client = await t.client();
        const [soon, late] = [Date.now() + 3_000, Date.now() + 8_000];
        await Promise.all(upTo(100).map((id) => client.emitAsync(subject, id, { at: new Date(id % 2 ? soon : late) })));
        await t.broker.kill();
        await quietFor(Math.max(0, soon - Date.now()) + 500);
        await t.broker.restart({ state: 'kept' });
        // Other events are published to the subject as soon as the server is back.
        await Promise.all(upTo(50).map((id) => client.emitAsync(subject, 1_000 + id)));
        await eventually(() => expect(new Set(seen.data).size).toBe(150), { timeoutMs: 60_000 });
        await quietFor(1_000);
        await annotate(`100 waited, ${seen.data.filter((id) => id < 1_000).length} came`);
        expect(seen.data.toSorted((left, right) => left - right)).toEqual([
          ...upTo(100),
          ...upTo(50).map((id) => id + 1_000),
        ]);
      },
    );

    it.skipIf(t.name !== 'jetstream' || !['plain', 'durable'].includes(natsServerDelaySupport()))(
      'arrive once if thousands are due at the same time (needs a nats-server that delivers them)',
      async ({ annotate }) => {
        const [subject, count, lateMs] = [fresh('order'), 5_000, [] as number[]];
        const at = new Date(Date.now() + 10_000);
        const note = (_: number, context: { getTimestamp(): Date }) =>
          lateMs.push(context.getTimestamp().getTime() - at.getTime());
        await t.app({ controllers: [listenerFor(subject, durableQueue('orders'), note)] });
        const client = await t.client();
        await Promise.all(upTo(count).map((id) => client.emitAsync(subject, id, { id: `expire-${id}`, at })));
        await eventually(() => lateMs.length >= count, { timeoutMs: 60_000 });
        await quietFor(1_000);
        await annotate(`${lateMs.length} came, ${Math.min(...lateMs)} to ${Math.max(...lateMs)} ms late`);
        expect(lateMs).toHaveLength(count);
      },
    );

    it('are handled once by a handler that defers them, if its process is killed before they are due', async ({
      annotate,
    }) => {
      const [subject, group, count] = [fresh('order'), fresh('expiration'), 1_000];
      const { url, clusterId } = t.broker;
      const options = {
        url,
        clusterId,
        subject,
        group,
        broker: t.name,
        workMs: 0,
        waitsUntilDue: true,
        subscription: { ackWaitMs: 3_000, maxInFlight: 2 * count, maxDeliveries: false },
      };
      const first = await startServiceProcess({ ...options, clientId: `${group}-0` });
      const client = await t.client();
      const dueAtMs = Date.now() + 9_000;
      await Promise.all(upTo(count).map((id) => client.emitAsync(subject, { id, expiresAt: new Date(dueAtMs) })));
      await eventually(() => first.started.length >= count, { timeoutMs: 8_000 });
      first.kill('SIGKILL');
      await first.ended();
      // Under another client id STAN would wait until the heartbeats of the dead process have failed.
      const second = await startServiceProcess({ ...options, clientId: `${group}-0` });
      await eventually(() => new Set(second.done).size === count, { timeoutMs: 60_000 });
      await quietFor(4_000);
      const lastMs = Math.max(...second.facts.map(({ lateMs = 0 }) => lateMs));
      await annotate(`${count} events, at most ${lastMs} ms late`);
      expect(first.done).toEqual([]);
      expect(second.done.toSorted((left, right) => left - right)).toEqual(upTo(count));
    });
  },
  { clock: 'real' },
);
