import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { runCommand, startCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';
import { readTable, startSystem } from './fixture.js';

const [onStan, onJetStream] = readTable('Permissions for `migrate`');

it.each([undefined, 'local', 'remote'] as const)(
  'every step of migrate works with the documented permissions (JetStream domain: %s)',
  async (location) => {
    const [stan, nats] = await Promise.all([
      startSystem('stan', { shop: readTable('Permissions on NATS Streaming'), mover: [onStan] }),
      startSystem('jetstream', { shop: readTable('Permissions of every service'), mover: [onJetStream] }, location),
    ]);
    const withLogin = (url: string) => url.replace('//', '//mover:secret@');
    const { url, clusterId, monitoringUrl } = stan.server;
    const source = {
      url: withLogin(url),
      clusterId,
      monitoringUrl,
      cliEnv: { NATS_TO_URL: withLogin(nats.server.url) },
    };
    const flags = ['--inbox-prefix', '_mover', ...(location ? ['--js-domain', 'hub'] : [])];
    const migrate = async (line: string) => {
      const { exitCode, out, err } = await runCommand(source, 'migrate', ...line.split(' '), ...flags);
      expect(exitCode, `${line}\n${out}${err}`).toBe(0);
    };
    const handled: number[] = [];
    const handle = async (system: typeof stan, id: number) => {
      const service = await system.startService([
        listenerFor('order.placed', {}, (id: number) => void handled.push(id)),
      ]);
      await service.client.emitAsync('order.placed', id);
      await eventually(() => handled.includes(id));
      await service.close();
    };
    await handle(stan, 1);

    await migrate('plan');
    const copy = startCommand(source, 'migrate', 'copy', ...flags);
    cleanUpAfterTest(() => {
      copy.io.stop();
      return copy.ended;
    });
    for (const line of ['status --wait', 'service shop', 'verify --deep', 'back shop']) await migrate(line);
    await handle(stan, 2);
    for (const line of ['service shop', 'open']) await migrate(line);
    // The copy forwards what is still published to STAN.
    const publisher = await stan.startService([]);
    await publisher.client.emitAsync('order.placed', 3);
    await publisher.close();
    await handle(nats, 4);
    for (const line of ['finish', 'verify']) await migrate(line);
    expect(await copy.ended).toBe(0);
    expect(handled.toSorted()).toEqual([1, 2, 3, 4]);
    expect([stan.listViolations(), nats.listViolations()]).toEqual([[], []]);
  },
  120_000,
);
