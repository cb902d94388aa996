import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Handle } from '../support/contract.js';
import { listenerFor } from '../support/contract.js';
import { startJetStreamCluster } from '../support/jetstream-topologies.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

type Broker = Parameters<typeof startServiceApp>[0];

const denying = (...subjects: string[]): string =>
  `authorization { users: [{ user: app, password: app, permissions: { publish: { deny: ${JSON.stringify(['none', ...subjects])} } } }] }
  no_auth_user: app`;

function fail(): never {
  throw new Error('the partner is down');
}

function startHooks(broker: Broker, options: StanSubscriptionOptions, handle: Handle = fail) {
  const controllers = [listenerFor('due', { retry: false, ...options }, handle)];
  return startServiceApp(broker, { options: { service: 'hooks' }, controllers });
}

function openRetries({ url, driver }: Broker) {
  const admin = new StanAdmin({ servers: url, driver });
  cleanUpAfterTest(() => admin.close());
  const listFailures = async () => (await admin.retries.list()).items.map(({ failures }) => failures);
  return {
    admin,
    untilFailures: (...all: number[]) => eventually(async () => expect(await listFailures()).toEqual(all)),
  };
}

describe('a user without a permission for the waiting stream', () => {
  const stream = 'hooks_3a_waiting';
  const subjects = [
    'hooks:waiting.>',
    ...['CREATE', 'MSG.GET', 'MSG.DELETE'].map((op) => `$JS.API.STREAM.${op}.${stream}`),
  ];

  it.each(subjects)('%s: counts deliveries with one warning, and cannot use perKey or perSecond', async (subject) => {
    const broker = await startNatsWithConfig(denying(subject));
    const { server, client, log, close } = await startHooks(broker, { backoffMs: [1_000] });
    const deadLettered = new Promise((resolve) => server.on('deadLettered', resolve));
    const warnings = log.filter(({ level }) => level === 'warn').map(({ text }) => text);
    expect(warnings).toEqual([expect.stringMatching(/backoffMs counts every delivery.*Permissions Violation/)]);
    await client.emitAsync('due', 1);
    await expect(deadLettered).resolves.toMatchObject({ deliveries: 2 });
    expect(server.problems()).toEqual([]);
    await close();
    await expect(startHooks(broker, { perKey: { key: String } })).rejects.toThrow(/perKey of .*Permissions Violation/);
    await expect(startHooks(broker, { rateLimit: { perSecond: 1 } })).rejects.toThrow(/perSecond of .*Permissions/);
  });

  it('still ends the backoff if it loses the permission later', async () => {
    const broker = await startNatsWithConfig(denying());
    const { server, client, log } = await startHooks(broker, { backoffMs: [1_000] });
    await reload(broker, denying('hooks:waiting.>'));
    const deadLettered = new Promise((resolve) => server.on('deadLettered', resolve));
    await client.emitAsync('due', 1);
    await expect(deadLettered).resolves.toMatchObject({ deliveries: 2 });
    expect(log.filter(({ text }) => text.includes('retry record cannot be written'))).toHaveLength(1);
  });

  it('reports one problem for all keys while points cannot be stored, and then resumes', async () => {
    const broker = await startNatsWithConfig(denying());
    let runs = 0;
    const { server, client } = await startHooks(broker, { perKey: { key: String, perSecond: 5 } }, () => (runs += 1));
    await reload(broker, denying('hooks:waiting.>'));
    for (const customer of ['a', 'b', 'c']) await client.emitAsync('due', customer);
    await eventually(() => server.load()[0]?.waiting === 3 && server.problems().length > 0);
    expect([runs, server.problems()]).toEqual([0, [expect.stringMatching(/"due" fails.*Permissions Violation/)]]);
    broker.reload(denying());
    await eventually(() => expect([runs, server.problems()]).toEqual([3, []]));
  });

  it('can repeat a retry that failed for lack of $JS.ACK.>', async () => {
    const broker = await startNatsWithConfig(denying());
    const { client, close } = await startHooks(broker, { backoffMs: [3_600_000] });
    const { admin, untilFailures } = openRetries(broker);
    await client.emitAsync('due', 1);
    await untilFailures(1);
    await close();
    await reload(broker, denying('$JS.ACK.>'), '$JS.ACK.probe');
    await expect(admin.retries.retry({ service: 'hooks' })).rejects.toThrow(/stopped after 0 events.*\$JS\.ACK/);
    broker.reload(denying());
    await eventually(async () => (await admin.retries.retry({ service: 'hooks' })).done === 1);
  });
});

it('rejects new records with a warning before a full stream drops any, and keeps its rate limit working', async () => {
  const broker = { ...(await startNatsWithConfig('')), driver: jetstream({ stream: { maxBytes: 10_000 } }) };
  const { server, client, log } = await startHooks(broker, { backoffMs: [3_600_000], rateLimit: { perSecond: 200 } });
  let failures = 0;
  server.on('handlerError', () => (failures += 1));
  for (let id = 1; id <= 40; id += 1) await client.emitAsync('due', id);
  await eventually(() => failures === 40);
  const { admin } = openRetries(broker);
  const sequences = (await admin.retries.list()).items.map(({ sequence }) => sequence);
  expect(sequences).toContain(1);
  expect(sequences.length).toBeLessThan(40);
  expect(log.filter(({ level }) => level === 'warn').map(({ text }) => text)).toContainEqual(
    expect.stringMatching(/retry record cannot be written.*"hooks_3a_waiting" is nearly full; raise its max_bytes/),
  );
});

it('recreates a waiting stream that was deleted', async () => {
  const broker = await startNatsWithConfig('');
  const { client } = await startHooks(broker, { backoffMs: [3_600_000], rateLimit: { perSecond: 10 } });
  const nats = await connect({ servers: broker.url });
  cleanUpAfterTest(() => nats.close());
  await (await jetstreamManager(nats)).streams.delete('hooks_3a_waiting');
  await client.emitAsync('due', 1);
  await openRetries(broker).untilFailures(1);
});

it(
  'keeps records and rates on a cluster that loses the leader of the waiting stream',
  { timeout: 120_000 },
  async () => {
    const cluster = await startJetStreamCluster('hooks:waiting.>');
    const url = cluster.nodes.map((node) => node.url).join(',');
    const broker = { url, clusterId: 'none', driver: jetstream({ stream: { replicas: 3 } }) };
    const options = { backoffMs: [3_600_000, 3_600_000], perKey: { key: () => 'acme', perSecond: 20 } };
    const [{ client }] = [await startHooks(broker, options), await startHooks(broker, options)];
    const { admin } = openRetries(broker);
    const untilFailures = (count: number) =>
      eventually(
        async () =>
          expect((await admin.retries.list()).items.map(({ failures }) => failures)).toEqual(Array(6).fill(count)),
        { timeoutMs: 60_000, intervalMs: 200 },
      );
    await Promise.all([1, 2, 3, 4, 5, 6].map((n) => client.emitAsync('due', n)));
    await untilFailures(1);
    await (await cluster.leader()).kill();
    await untilFailures(1);
    await expect(admin.retries.retry({ service: 'hooks' })).resolves.toMatchObject({ done: 6 });
    await untilFailures(2);
  },
);

/** Resolves once the server denies the subject. */
async function reload(broker: Broker & { reload(config: string): void }, config: string, subject = 'hooks:waiting.x') {
  broker.reload(config);
  const nats = await connect({ servers: broker.url });
  cleanUpAfterTest(() => nats.close());
  await eventually(() => expect(nats.request(subject, '', { timeout: 500 })).rejects.toThrow('Permissions Violation'));
}
