// @module-tag long
import { expect, it } from 'vitest';
import { connectOperator, startCluster } from '../../support/delayed-ledger.js';
import { startNatsWithConfig } from '../../support/nats-config.js';
import type { RealServer } from '../../support/real-server.js';
import { startRealServer } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { startStanClient } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';

const config = '\njetstream { domain: hub }\nleafnodes { listen: "127.0.0.1:-1" }\n';

it('through a leaf node, migrate copy gives the streams of a clustered domain three replicas', async () => {
  expect(await copyThroughLeaf(await startCluster({ config }))).toEqual({ replicas: 3, events: 1 });
}, 180_000);

it('through a leaf node, migrate copy gives the streams of a single server one replica', async () => {
  const { server } = await startNatsWithConfig(config);
  expect(await copyThroughLeaf([server])).toEqual({ replicas: 1, events: 1 });
}, 180_000);

async function copyThroughLeaf(hub: RealServer[]) {
  const { leaf: listener } = await (await fetch(`${hub[0].monitoringUrl}/varz`)).json();
  const leaf = await startNatsWithConfig(`jetstream { domain: leaf }
    leafnodes { remotes: [{ url: "nats://127.0.0.1:${listener.port}" }] }`);
  const stan = await startRealServer();
  await (await startStanClient(stan)).emitAsync('paid', 1);
  const migrate = (...argv: string[]) => runCommand(stan, 'migrate', ...argv, '--to', leaf.url, '--js-domain', 'hub');

  // The leaf node may still be connecting.
  await eventually(async () => expect((await migrate('plan')).exitCode).toBe(0), { timeoutMs: 60_000 });
  const { exitCode, err } = await migrate('copy', '--once');

  expect(exitCode, err).toBe(0);
  const stream = await (await connectOperator(hub)).streams.info('paid');
  return { replicas: stream.config.num_replicas, events: stream.state.messages };
}
