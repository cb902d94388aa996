// @module-tag slow
import { jetstreamManager } from '@nats-io/jetstream';
import type { NatsConnection } from '@nats-io/transport-node';
import { NonRetriableException, StanHealthIndicator } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

contract(
  'a dead-letter stream with a limit',
  (t) => {
    /** Starts a service whose handler fails until `state.isFixed` is set. */
    async function startOrders() {
      const [service, subject] = [fresh('orders'), fresh('paid')];
      const state = { isFixed: false, runs: 0, stored: 0, rejected: 0 };
      const handle = (): void => {
        if (!state.isFixed) throw new NonRetriableException('x'.repeat(1_000));
        state.runs += 1;
      };
      const driver = jetstream({ stream: { maxBytes: 50_000 } });
      const { server } = await t.app({ controllers: [listenerFor(subject, {}, handle)], server: { service, driver } });
      server.on('deadLettered', () => (state.stored += 1));
      server.on('deadLetterFailed', () => (state.rejected += 1));
      const client = await t.client();
      const { streams } = await jetstreamManager(client.unwrap<NatsConnection>());
      const stream = await streams.find(`${service}:dead`);
      const fail = async (count: number): Promise<void> => {
        await emitAll(client, subject, upTo(count));
        await eventually(() => expect(state.stored + state.rejected).toBe(count));
      };
      const run = (...argv: string[]) => runCommand(t.broker, 'dead-letters', ...argv, '--service', service);
      return { server, state, streams, stream, fail, run };
    }

    it.each(['new', 'old'])(
      'with discard "%s", leaves events unacked from 80%, and has room for markers',
      async (discard) => {
        const { server, state, streams, stream, fail, run } = await startOrders();
        await streams.update(stream, { discard: discard as never });
        await fail(40);
        const { config, state: usage } = await streams.info(stream);
        expect([config.discard, usage.first_seq, usage.messages]).toEqual(['new', 1, state.stored]);
        expect(usage.bytes).toBeLessThanOrEqual(40_000);
        expect(state.rejected).toBeGreaterThan(0);
        expect((await run('drop', '--all')).exitCode).toBe(0);
        const health = JSON.stringify(await new StanHealthIndicator({ server }).check());
        expect(health).toMatch(`nats stream edit ${stream} --max-bytes=100000`);
        // A replay of a large event refers to its closed dead letter.
        expect(health).not.toMatch('purge');
      },
    );

    it.each(['replay', 'drop'])('%s changes nothing unless its markers fit', async (action) => {
      const { state, streams, stream, fail, run } = await startOrders();
      await fail(3);
      state.isFixed = true;
      await streams.update(stream, { max_bytes: (await streams.info(stream)).state.bytes + 10 });
      const { exitCode, err } = await run(action, '--all');
      expect([exitCode, state.runs]).toEqual([1, 0]);
      await streams.update(stream, { max_bytes: Number(/--max-bytes=(\d+)/.exec(err)?.[1]) });
      expect((await run(action, '--all')).exitCode).toBe(0);
      await eventually(() => expect(state.runs).toBe(action === 'replay' ? 3 : 0));
    });
  },
  { clock: 'real', needs: ['nack'], hasOwnStreams: true },
);
