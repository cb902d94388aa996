// @module-tag slow
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'retries list',
  (t) => {
    async function startFailing(count: number, options: StanSubscriptionOptions) {
      const [service, subject] = [fresh('reports'), fresh('due')];
      const fail = () => Promise.reject(new Error('the partner is down'));
      const app = await t.app({ controllers: [listenerFor(subject, options, fail)], server: { service } });
      await emitAll(await t.client(), subject, upTo(count));
      const list = (...argv: string[]) => runCommand(t.broker, 'retries', 'list', '--service', service, ...argv);
      return { app, list };
    }

    it('shows the failed events that wait for a redelivery, and counts those that it cannot show', async () => {
      const { app, list } = await startFailing(23, { ackWaitMs: 600_000 });
      await eventually(async () => {
        const { exitCode, out, err } = await list();
        expect([exitCode, out.match(/the partner is down/g)?.length]).toEqual([0, 20]);
        expect(err).toContain('has 3 more failing events');
        expect(err).not.toContain('no events');
      }, patiently);
      const filtered = await Promise.all([list('--subject', 'other'), list('--service', 'other'), list('9999')]);
      expect(filtered.map(({ out }) => out)).toEqual(['', '', '']);
      expect(await list('--json')).toEqual({ exitCode: 0, out: '[]\n', err: '' });

      await app.close();
      expect((await list()).err).toContain('has 23 unacked events that may have failed');
    });

    t.only('nack', 'shows an event in a backoff only once', async () => {
      const { list } = await startFailing(1, { backoffMs: [3_600_000] });
      await eventually(async () => expect(JSON.parse((await list('--json')).out)).toHaveLength(1), patiently);
      expect((await list()).out.match(/the partner is down/g)).toHaveLength(1);
    });
  },
  { clock: 'real' },
);
