import { jetstream } from 'nestjs-stan/jetstream';
import { firstValueFrom, Subject } from 'rxjs';
import { expect, it } from 'vitest';
import { makeCertificate } from '../support/certificate.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { fresh } from '../support/fresh.js';
import { startJetStreamCluster } from '../support/jetstream-topologies.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startRealServer } from '../support/real-server.js';
import { collectReplies, deployUnderLoad, startResponder } from '../support/requests.js';
import { startStanClient } from '../support/stan-app.js';
import { startTopology } from '../support/topologies.js';
import { eventually } from '../support/wait.js';

it.each(['stan', 'jetstream'] as const)('on %s, a request gets its reply over TLS', async (kind) => {
  const { cert, key } = makeCertificate();
  const args = ['--tls', '--tlscert', cert, '--tlskey', key];
  if (kind === 'stan') args.push('-secure', '-tls_client_cacert', cert);
  const { url, clusterId } = await startRealServer({ kind, args });
  const broker = { url, clusterId, ...(kind === 'jetstream' && { driver: jetstream() }) };
  const connection = { tls: { caFile: cert } };
  await startResponder(broker, 'echo', (data) => data, { connection });
  const client = await startStanClient(broker, { connection });
  const large = 'é'.repeat(200_000);
  expect(await firstValueFrom(client.send('echo', large))).toBe(large);
});

it('in a JetStream cluster, requests survive a rolling deploy and the loss of a server', async () => {
  const subject = fresh('price');
  const cluster = await startJetStreamCluster(subject);
  cleanUpAfterTest(() => cluster.closeNetwork?.());
  const brokers = cluster.nodes.map(({ url }) => ({ url, clusterId: 'none', driver: jetstream() }));
  const client = await startStanClient(brokers[0]!);
  const { sent, runs, failures } = await deployUnderLoad(brokers, client);
  expect(failures).toEqual([]);
  expect(runs).toBe(sent);

  const servers = [brokers[1]!.url, brokers[2]!.url];
  await startResponder(brokers[1]!, subject, () => 5, { servers, connection: { noRandomize: true } });
  const ask = () => firstValueFrom(client.send(subject, 1, { timeoutMs: 1_000 }));
  await eventually(async () => expect(await ask()).toBe(5));
  await cluster.nodes[1]!.kill();
  await eventually(async () => expect(await ask()).toBe(5), { timeoutMs: 30_000 });
});

it('a missing permission of a responder is a problem, and replies resume once it is granted', async () => {
  const createConfig = (permissions: string) =>
    `authorization { users: [{ user: caller, password: a }, { user: prices, password: b, permissions: { ${permissions} } }] }`;
  const broker = await startNatsWithConfig(createConfig('subscribe: { deny: "price.>" }'));
  const connection = { user: 'prices', pass: 'b' };
  const { server } = await startResponder(broker, 'price.get', () => 5, { connection });
  const client = await startStanClient(broker, { connection: { user: 'caller', pass: 'a' } });
  const ask = () => firstValueFrom(client.send('price.get', 1, { timeoutMs: 1_000 }));
  const refusal = [expect.stringContaining('add "price.get" to its permissions to subscribe')];
  expect(server.problems()).toEqual(refusal);

  broker.reload(createConfig(''));
  await eventually(async () => expect(await ask()).toBe(5));
  await eventually(() => expect(server.problems()).toEqual([]));

  broker.reload(createConfig('subscribe: { deny: "price.>" }'));
  await eventually(() => expect(server.problems()).toEqual(refusal));

  broker.reload(createConfig('publish: { deny: "_INBOX.>" }'));
  await eventually(async () => {
    await ask().catch(() => undefined);
    expect(server.problems()).toEqual([expect.stringContaining('add "_INBOX.>" to its permissions to publish')]);
  });
});

it('a forbidden request is a problem of its caller, unlike a forbidden event', async () => {
  const broker = await startNatsWithConfig(
    'authorization { users: [{ user: caller, password: a, permissions: { publish: { deny: "price.>" } } }] }',
  );
  const client = await startStanClient(broker, { connection: { user: 'caller', pass: 'a' } });
  await eventually(async () => {
    await firstValueFrom(client.send('price.get', 1, { timeoutMs: 200 })).catch(() => undefined);
    expect(client.problems()).toHaveLength(1);
  });
  await expect(client.emitAsync('price.changed', 1)).rejects.toMatchObject({ code: 'STAN_PUBLISH_REFUSED' });
  expect(client.problems()).toEqual([expect.stringContaining('add "price.get" to its permissions to publish')]);
});

it('replies arrive while a STAN server behind a healthy NATS server is frozen', async () => {
  const topology = await startTopology('behind-nats');
  const broker = { url: topology.entrances[0]!.url, clusterId: topology.clusterId };
  const [pings, values] = [{ pingIntervalMs: 1_000, maxPingsOut: 100 }, new Subject<number>()];
  const { server } = await startResponder(broker, 'price.watch', () => values, pings);
  const client = await startStanClient(broker, pings);
  const replies = collectReplies(client.send('price.watch', 1));
  await eventually(() => values.observed);
  values.next(1);

  await topology.nodes[0]!.freeze();
  await eventually(async () => (await firstValueFrom(server.status)) === 'reconnecting');
  values.next(2);
  values.complete();
  expect(await replies.finally(() => topology.nodes[0]!.thaw())).toEqual([1, 2]);
});
