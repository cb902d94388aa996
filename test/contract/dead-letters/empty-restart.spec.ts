// @module-tag slow
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

contract(
  'dead-letters add after STAN has restarted empty',
  (t) => {
    it('reaches a service whose control channel is empty now', async () => {
      let [isBack, hasFailed, isDeadLettered] = [false, false, false];
      const fail = () => {
        hasFailed = true;
        throw new Error('no such ticket');
      };
      const controllers = [listenerFor('paid', { ackWaitMs: 1_000, maxDeliveries: 1_000 }, fail)];
      const options = { service: 'orders', pingIntervalMs: 1_000, reconnect: { maxDelayMs: 500 } };
      const { server } = await t.app({ controllers, server: options });
      server.on('sessionRestored', () => (isBack = true));
      server.on('deadLettered', () => (isDeadLettered = true));
      await t.broker.restart({ state: 'lost' });
      await eventually(() => isBack, { timeoutMs: 20_000 });
      await (await t.client()).emitAsync('paid', 1);
      await eventually(() => hasFailed);

      const added = await runCommand(t.broker, 'dead-letters', 'add', 'paid', '--service', 'orders', '--sequence', '1');
      expect(added).toMatchObject({ exitCode: 0 });
      await eventually(() => isDeadLettered);
    });
  },
  { needs: ['sessions'], clock: 'real' },
);
