import { durableQueue, StanLag } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';

contract(
  'one stream for many subjects',
  (t) => {
    it('has no channel for an unused subject, so a mistyped name is rejected', async () => {
      const root = fresh('shop');
      const driver = jetstream({ declare: [{ name: root, subjects: [`${root}.>`] }] });
      const [subject, unread] = [`${root}.paid`, `${root}.placed`];
      const service = fresh('orders');
      const control = `${root}.control`;
      await t.app({
        server: { driver, control },
        controllers: [listenerFor(subject, durableQueue(service), () => undefined)],
      });
      await (await t.client({ driver })).emitAsync(unread, 1);
      const pause = (name: string) => runCommand(t.broker, 'pause', name, '--service', service, '--control', control);
      expect(await pause(`${root}.piad`)).toMatchObject({ exitCode: 2 });
      expect(await pause(unread)).toMatchObject({ exitCode: 0 });
      expect(await pause(subject)).toMatchObject({ exitCode: 0, err: '' });
      const lag = new StanLag({ driver, servers: t.broker.url });
      expect(await lag.of(subject, { queueGroup: service, durableName: service })).toMatchObject({ total: 0 });
      await lag.close();
    });
  },
  { clock: 'real', needs: ['nack'] },
);
