import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { describeRealBrokers } from '../support/growth/measure-growth.js';
import { rounds as roundsFactor } from '../support/scope.js';
import { startStanApp, startStanClient } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Events per round. */
const perRound = 50_000;
const rounds = 17 * roundsFactor;

/** Fills the redelivery guard (100 000 events per subscription) before the measurement starts. */
const warmUpRounds = 3;

function retainedBytes(): number {
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

describeRealBrokers('a service', (broker) => {
  it('leaks no memory or handles over a million events', async () => {
    const server = await broker.start({ persistent: false });
    cleanUpAfterTest(() => server.close());
    const subject = fresh('orders');
    let handledCount = 0;
    const failed = new Set<number>();
    await startStanApp({
      broker: server,
      controllers: [
        listenerFor(subject, { ...durableQueue(fresh('orders')), ackWaitMs: 1_000, maxInFlight: 512 }, (id: number) => {
          // One event in a thousand fails, because the failure path keeps its own state.
          if (id % 1_000 === 0 && !failed.delete(id)) {
            failed.add(id);
            throw new Error('on purpose');
          }
          handledCount += 1;
        }),
      ],
    });
    const client = await startStanClient(server);
    let next = 0;
    const round = async (): Promise<number> => {
      const until = next + perRound;
      const lane = async () => {
        while (next < until) await client.emitAsync(subject, (next += 1));
      };
      await Promise.all(upTo(500).map(lane));
      await eventually(() => handledCount >= next, { what: 'all events of a round', timeoutMs: 120_000 });
      return retainedBytes();
    };
    await inTurn(warmUpRounds, round);
    const handles = process.getActiveResourcesInfo().length;
    const heaps = await inTurn(rounds, round);
    process.stdout.write(`heap and buffers after each ${perRound} events: ${heaps.map(megabytes).join(', ')} MB\n`);

    const grownBytes = (heaps.at(-1) ?? 0) - (heaps[0] ?? 0);
    // A leaked map entry would cost 40 bytes per event. The test runner itself retains far less.
    expect(grownBytes).toBeLessThan(perRound * (rounds - 1) * 20);
    await eventually(() => expect(process.getActiveResourcesInfo().length).toBeLessThanOrEqual(handles + 2));
  });
});

async function inTurn<T>(count: number, task: () => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  while (results.length < count) results.push(await task());
  return results;
}

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(1);
