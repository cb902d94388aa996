// @module-tag slow
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { StanMonitoring } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { StanAdmin } from '../../../lib/admin/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { runCommand } from '../../support/run-command.js';

/** The monitoring port of a STAN server. It returns one body with the fields of all endpoints. */
async function serveMonitoring(serverz: object): Promise<string> {
  const limits = { max_channels: 100, max_msgs: 0, max_bytes: 0, max_age: 0, max_inactivity: 0 };
  const body = { cluster_id: 'c', server_id: 'a', version: '0.25.6', type: 'FILE', limits, total: 0, ...serverz };
  const server = createServer((request, response) => {
    // As on STAN 0.17.
    response.statusCode = request.url?.includes('isFTActive') === true ? 404 : 200;
    response.end(JSON.stringify(body));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  cleanUpAfterTest(() => {
    server.closeAllConnections();
    server.close();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe.each([
  ['a cluster follower', { state: 'CLUSTERED', role: 'Follower' }],
  ['a standby', { state: 'FT_STANDBY' }],
])('with the monitoring port of %s', (_, serverz) => {
  it('the overview lists dead letters as unavailable', async () => {
    const address = await serveMonitoring(serverz);
    const admin = new StanAdmin({ servers: `nats://${address}`, monitoring: `http://${address}` });
    cleanUpAfterTest(() => admin.close());
    expect((await admin.overview()).unavailable).toMatchObject([{ source: 'dead-letters' }]);
  });

  it('doctor reports a finding, and no error', async () => {
    const address = await serveMonitoring(serverz);
    const broker = { url: `nats://${address}`, clusterId: 'c', monitoringUrl: `http://${address}`, cliEnv: {} };
    expect(await runCommand(broker, 'doctor')).toMatchObject({ exitCode: 1, err: '' });
  });
});

it.each([
  ['FT_ACTIVE', true],
  ['FT_STANDBY', false],
])('without its endpoint, isFTActive() takes the state %s for %s', async (state, isActive) => {
  const monitoring = new StanMonitoring({ url: `http://${await serveMonitoring({ state })}` });
  expect(await monitoring.isFTActive()).toBe(isActive);
});

it('the active server is found beside a standby, which reports no cluster id', async () => {
  const servers = [{ state: 'FT_STANDBY', cluster_id: '' }, { state: 'FT_ACTIVE' }];
  const addresses = await Promise.all(servers.map(serveMonitoring));
  const monitoring = new StanMonitoring({ url: addresses.map((address) => `http://${address}`).join() });
  expect(await monitoring.serverz()).toMatchObject({ state: 'FT_ACTIVE' });
});
