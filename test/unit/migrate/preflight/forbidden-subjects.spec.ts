// @module-tag slow
import { ClientStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { expect, it } from 'vitest';

import { runMigrate } from '../../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { ScriptedNats } from '../../../support/scripted-nats.js';
import { testIo } from '../../../support/test-io.js';

/** Plans the move of one channel to an empty server. Each trace takes `traceMs` on the command's clock. */
async function plan(version, traceMs) {
  const stan = await StanBroker.start({ port: 0, monitoringPort: 0 });
  cleanUpAfterTest(() => stan.close());
  const client = new ClientStan({ servers: stan.url, clusterId: stan.clusterId, clientId: 'shop' });
  await client.emitAsync('paid', 1).finally(() => client.close());
  const nats = await ScriptedNats.start(() => ({ limits: {}, streams: [], total: 0 }), { version });
  const roundTrips = [];
  nats.onTrace = () => roundTrips.push(nats.pings);

  const io = { ...testIo(), now: () => new Date(60_000 + roundTrips.length * traceMs) };
  const source = ['--servers', stan.url, '--cluster', stan.clusterId, '--monitoring', stan.monitoringUrl];
  expect(await runMigrate(['plan', '--json', ...source, '--to', nats.url], io), io.err()).toBe(0);
  expect(JSON.parse(io.out())).toMatchObject({ channels: [{ channel: 'paid' }] });
  return { traces: roundTrips.length, bursts: new Set(roundTrips).size, progress: io.err() };
}

it('"migrate plan" sends one trace at a time to a server that may misdirect their reports', async () => {
  expect(await plan('2.12.7', 1)).toEqual({ traces: 16, bursts: 16, progress: '' });
});

it('"migrate plan" prints its progress every five seconds if the traces are slow', async () => {
  const { progress } = await plan('2.12.7', 1_000);
  expect(progress.match(/\d+ of \d+/g)).toEqual(['6 of 15', '11 of 15']);
});

it.each(['2.12.12', '2.15.2'])('"migrate plan" traces all subjects at once on nats-server %s', async (version) => {
  expect(await plan(version, 1_000)).toEqual({ traces: 16, bursts: 2, progress: '' });
});
