import type { StanSubscriptionOptions } from 'nestjs-stan';
import { RetryLaterException } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

/** Below the default, to save time. */
const maxDeliveries = 6;
const patiently = { timeoutMs: 90_000 };

const bug = () => new TypeError('this order has no customer');
const connectionLost = () => new Error('Failed query', { cause: new Error('Connection terminated unexpectedly') });

interface Scenario {
  readonly title: string;
  readonly events: number;
  readonly options?: StanSubscriptionOptions;
  /** Creates the handler. `isOutage()` is true until an event is well past `maxDeliveries`. */
  readonly handler: (isOutage: () => boolean) => (id: number, delivery: number) => void;
  /** The failures look like an outage while the subject is quiet, so further good events are published afterwards. */
  readonly needsTraffic?: boolean;
  readonly expected: { readonly handled: number; readonly deadLettered: number; readonly stuck: number };
}

const failIf = (condition: boolean, createError: () => Error): void => {
  if (condition) throw createError();
};

const scenarios: readonly Scenario[] = [
  {
    title: 'one bad event on a quiet subject',
    events: 1,
    handler: () => () => failIf(true, bug),
    expected: { handled: 0, deadLettered: 1, stuck: 0 },
  },
  {
    title: 'one bad event at the head of a lane',
    events: 81,
    options: { lane: (id: number) => (id <= 70 ? 'busy' : String(id)), singleActive: false },
    handler: () => (id) => failIf(id === 0, bug),
    expected: { handled: 80, deadLettered: 1, stuck: 0 },
  },
  {
    title: '300 bad events before 50 good ones',
    events: 350,
    handler: () => (id) => failIf(id < 300, bug),
    needsTraffic: true,
    expected: { handled: 50, deadLettered: 300, stuck: 0 },
  },
  {
    title: 'a database outage with one event',
    events: 1,
    handler: (isOutage) => () => failIf(isOutage(), connectionLost),
    expected: { handled: 1, deadLettered: 0, stuck: 0 },
  },
  {
    title: 'a database outage with 100 events',
    events: 100,
    handler: (isOutage) => () => failIf(isOutage(), connectionLost),
    expected: { handled: 100, deadLettered: 0, stuck: 0 },
  },
  {
    title: 'an outage with 100 events and an unrecognized error',
    events: 100,
    handler: (isOutage) => () => failIf(isOutage(), () => new Error('no luck')),
    expected: { handled: 100, deadLettered: 0, stuck: 0 },
  },
  {
    title: 'a partner that accepts 5 of 60 events per ack wait',
    events: 60,
    // By delivery instead of by time, so that the outcome does not depend on the speed of the machine.
    handler: () => (id, delivery) =>
      failIf(id >= delivery * 5, () => Object.assign(new Error('slow down'), { status: 429 })),
    expected: { handled: 60, deadLettered: 0, stuck: 0 },
  },
  {
    title: 'three deferred events among 20 good ones',
    events: 23,
    handler: (isOutage) => (id) => failIf(id < 3 && isOutage(), () => new RetryLaterException(800)),
    expected: { handled: 23, deadLettered: 0, stuck: 0 },
  },
];

contract(
  'poison events and outages with the defaults of forRoot()',
  (t) => {
    // The scenarios spend their time waiting for ack waits, so they run side by side.
    it("have the outcomes listed in the guide's table", { timeout: 120_000 }, async () => {
      const rows = await Promise.all(scenarios.map(async (scenario) => [scenario.title, await play(scenario)]));
      expect(Object.fromEntries(rows)).toEqual(
        Object.fromEntries(scenarios.map(({ title, expected }) => [title, expected])),
      );
    });

    it('keep their order with maxInFlight: 1, whether they fail or are deferred', async () => {
      const [service, subject] = [fresh('ledger'), fresh('entries')];
      const failures = [connectionLost(), connectionLost(), new RetryLaterException(1_500)];
      const runs: number[] = [];
      const handle = (id: number) => {
        runs.push(id);
        const error = id === 0 ? failures.shift() : undefined;
        if (error !== undefined) throw error;
      };
      const { client } = await startServiceApp(t.broker, {
        options: { service },
        controllers: [listenerFor(subject, { maxInFlight: 1, ackWaitMs: 1_000, retry: false }, handle)],
      });
      await emitAll(client, subject, upTo(4));
      await eventually(() => failures.length === 0 && runs.length >= 7, { timeoutMs: 30_000 });
      expect(runs).toEqual([0, 0, 0, 0, 1, 2, 3]);
    });

    async function play({ title, events, options, handler, needsTraffic, expected }: Scenario) {
      const [service, subject] = [fresh('orders'), fresh('placed')];
      const handled = new Set<number>();
      const deadLettered = new Set<number>();
      const failures = new Map<number, number>();
      // STAN stores an event twice if a late confirmation makes the client resend it.
      const idsBySequence = new Map<number, number>();
      const isPastLimit = (count: number) => count > maxDeliveries + 1;
      let isOutage = true;
      const handle = handler(() => isOutage);
      const listener = listenerFor(subject, { ackWaitMs: 1_000, maxDeliveries, ...options }, (id: number, context) => {
        idsBySequence.set(context.getSequence(), id);
        handle(id, context.getRedeliveryCount() + 1);
        if (id < events) handled.add(id);
      });
      const { server, client } = await startServiceApp(t.broker, { options: { service }, controllers: [listener] });
      server.on('deadLettered', ({ sequence }) => deadLettered.add(idsBySequence.get(sequence)!));
      server.on('handlerError', ({ sequence, deliveries }) => {
        failures.set(sequence, deliveries);
        if (isPastLimit(deliveries)) isOutage = false;
      });
      await emitAll(client, subject, upTo(events));
      const count = () => {
        const stuck = events - handled.size - deadLettered.size;
        return { handled: handled.size, deadLettered: deadLettered.size, stuck };
      };
      if (needsTraffic === true) {
        const countPastLimit = () => [...failures.values()].filter(isPastLimit).length;
        await eventually(() => handled.size === expected.handled && countPastLimit() >= count().stuck, patiently);
        const publishGood = () => client.emitAsync(subject, events);
        await eventually(async () => (await publishGood(), count().stuck === 0), { ...patiently, intervalMs: 300 });
      }
      await eventually(() => count().stuck === 0, { ...patiently, what: title });
      return count();
    }
  },
  { clock: 'real', withoutEmbedded: true },
);
