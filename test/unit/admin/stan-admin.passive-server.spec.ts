// @module-tag slow
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { StanLag, StanMonitoring } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { StanAdmin } from '../../../lib/admin/index.js';
import { StanBroker } from '../../../lib/broker/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { runCommand } from '../../support/run-command.js';

/** The monitoring port of a STAN server. It returns one body with the fields of all endpoints, or this status for serverz. */
async function serveMonitoring(serverz: object | number): Promise<string> {
  const limits = { max_channels: 100, max_msgs: 0, max_bytes: 0, max_age: 0, max_inactivity: 0 };
  const body = { cluster_id: 'c', server_id: 'a', version: '0.25.6', type: 'FILE', limits, total: 0 };
  const server = createServer((request, response) => {
    if (request.url?.includes('channel=') === true) return void response.writeHead(404).end('Channel not found');
    if (typeof serverz === 'number' && request.url?.includes('serverz') === true)
      return void response.writeHead(serverz).end();
    // As on STAN 0.17.
    response.statusCode = request.url?.includes('isFTActive') === true ? 404 : 200;
    response.end(JSON.stringify({ ...body, ...(typeof serverz === 'object' && serverz) }));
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

describe('when only a standby is monitored', () => {
  const advice = /is a standby.*list the monitoring URLs of all servers/g;
  const run = async (line: string, state = 'FT_STANDBY') => {
    const broker = await StanBroker.start({ port: 0 });
    cleanUpAfterTest(() => broker.stop());
    const { url, clusterId } = broker;
    const monitoringUrl = `http://${await serveMonitoring({ state })}`;
    return runCommand({ url, clusterId, monitoringUrl, cliEnv: {} }, ...line.split(' '));
  };

  it.each(['lag', 'lag --subject paid', 'channels', 'paused', 'schedules list'])(
    '"%s" names the standby once, and exits with 0',
    async (line) => {
      const { exitCode, out, err } = await run(`${line} --json`);
      expect({ exitCode, items: JSON.parse(out) as unknown }).toEqual({ exitCode: 0, items: [] });
      expect(err.match(advice)).toHaveLength(1);
    },
  );

  it.each(['paused', 'schedules list'])('"%s" does not claim that its list is empty', async (line) => {
    expect((await run(line)).err.trim().split('\n')).toEqual([expect.stringMatching(advice)]);
  });

  it.each([
    ['lag --above 10', 2],
    ['forget orders --yes', 2],
    ['pause paid --service orders', 2],
    ['resume paid --service orders', 2],
    ['schedules run nightly', 2],
    ['peek paid', 2],
    ['find paid --id 1', 2],
    ['find --id 1', 2],
    ['dead-letters list --service orders', 1],
    ['dead-letters drop --all --service orders', 1],
  ])('"%s" names the standby, and exits with %i', async (line, code) => {
    const { exitCode, err } = await run(line);
    expect(err.match(advice)).toHaveLength(1);
    expect(exitCode).toBe(code);
  });

  it('StanLag lists no subscriptions, and does not fail', async () => {
    const lag = new StanLag({ monitoring: `http://${await serveMonitoring({ state: 'FT_STANDBY' })}` });
    expect(await lag.all().next()).toMatchObject({ done: true });
  });

  it('an active server without channels still passes a threshold', async () => {
    expect(await run('lag --above 10 --json', 'FT_ACTIVE')).toMatchObject({ exitCode: 0, err: '' });
  });
});

it.each([403, 500])('lists channels if the endpoint serverz responds with %i', async (status) => {
  const broker = await StanBroker.start({ port: 0 });
  cleanUpAfterTest(() => broker.stop());
  const { url, clusterId } = broker;
  const monitoringUrl = `http://${await serveMonitoring(status)}`;
  const result = await runCommand({ url, clusterId, monitoringUrl, cliEnv: {} }, 'channels', '--json');
  expect(result).toMatchObject({ exitCode: 0, err: '' });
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
