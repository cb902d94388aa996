// @module-tag long
import { describe, expect, it, vi } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { copyChannels } from '../../../lib/migrate/copy/copy-channels.js';
import { requestProblems } from '../../../lib/migrate/endpoints/copier-problems.js';
import { toConsumerRef } from '../../../lib/migrate/positions/moved-consumer.js';
import { findCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';
import { testIo } from '../../support/test-io.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

/** A configuration whose users belong to an account with these limits and permissions. */
const account = (limits: string, permissions = '') => `
  accounts { shop { jetstream: { ${limits} }, users: [{ user: mover, password: secret, ${permissions} }] } }
  no_auth_user: mover`;

const publishing = (...subjects: string[]) => `permissions: { publish: [${subjects.map((one) => `"${one}"`).join()}] }`;

async function migrate(migration: MigrationFixture, ...args: string[]): Promise<{ code: number; output: string }> {
  const { clusterId, monitoringUrl = '' } = migration.stan;
  const io = testIo();
  const flags = ['--servers', migration.stanUrl, '--monitoring', monitoringUrl, '--to', migration.natsUrl];
  const code = await runMigrate([...args, '--cluster', clusterId, ...flags], io);
  return { code, output: io.out() + io.err() };
}

/** Two channels, and a service that has read one of them. */
async function start(natsConfig: string): Promise<{ migration: MigrationFixture; channel: string; service: string }> {
  const migration = await MigrationFixture.start('embedded', { natsConfig });
  const [channel, service] = [fresh('ticket:created'), fresh('orders')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 20);
  await publish(publisher, fresh('ticket:updated'), 20);
  const reader = new TrackedService(migration, { channel, durableName: service, queueGroup: service });
  await reader.runToEnd('stan', 1, 20);
  return { migration, channel, service };
}

it('"status --json" works for a user who may not read events', async () => {
  const permissions = 'permissions: { publish: { deny: ["$JS.API.STREAM.MSG.GET.>"] } }';
  const { migration } = await start(account('', permissions));
  const options = { once: true, replicas: 1, signal: new AbortController().signal };
  await migration.run((endpoints) => copyChannels(endpoints, { ...options, onProgress: vi.fn(), onWarning: vi.fn() }));
  expect(await migrate(migration, 'status', '--json')).toMatchObject({ code: 0 });
});

it('"status --json" works if a channel has reached max_subs', async () => {
  const migration = await MigrationFixture.start('real', { args: ['-msu', '1'] });
  await publish(await migration.stanDriver(fresh('publisher')), 'orders', 3);
  await migration.startCopying();
  await migration.waitUntilCaughtUp('orders');
  expect(await migrate(migration, 'status', '--json')).toMatchObject({ code: 0 });
});

describe('the preflight check', () => {
  it.each([
    ['fewer streams than channels', account('max_streams: 1'), 'at most 1 streams, and 2 more are needed'],
    ['less storage than the events take', account('max_file: 100'), 'has 100 bytes of storage left'],
    ['a required max_bytes', account('max_bytes_required: true'), 'requires max_bytes for each stream'],
    [
      'a user who may not create streams',
      account('', publishing('$JS.API.INFO', '$JS.API.STREAM.LIST', '$JS.API.CONSUMER.>')),
      'STREAM.CREATE',
    ],
  ])('makes "plan" report a problem and "copy" refuse to start: %s', async (_, config, reason) => {
    const { migration } = await start(config);
    expect(await migrate(migration, 'plan')).toEqual({
      code: 0,
      output: expect.stringMatching(new RegExp(`migrate copy would fail: .*${reason}`)),
    });
    expect(await migrate(migration, 'copy', '--once')).toEqual({ code: 1, output: expect.stringContaining(reason) });
    const { streams } = await migration.run(({ jetstream }) => jetstream.request<{ streams: number }>('INFO'));
    expect(streams).toBe(0);
  });

  it('reports a user without read permissions', async () => {
    const { migration, channel } = await start(account('', publishing('$JS.API.INFO')));
    const { code, output } = await migrate(migration, 'plan');
    expect(code).toBe(1);
    for (const subject of ['$JS.API.STREAM.LIST', 'CONSUMER.DELETE', 'STREAM.PURGE', channel])
      expect(output).toContain(subject);
  });

  it.each([
    ['100', 'too small'],
    ['2GB', 'reserve 4096MB with --max-bytes, and the account has 3072MB left'],
  ])('reports that the requested stream size does not fit: %s', async (size, reason) => {
    const { migration } = await start(account('max_bytes_required: true, max_file: 3GB'));
    const output = expect.stringContaining(reason);
    expect(await migrate(migration, 'plan', '--max-bytes', size)).toMatchObject({ output });
    expect(await migrate(migration, 'copy', '--once', '--max-bytes', size)).toEqual({ code: 1, output });
    expect(await migrate(migration, 'copy', '--once', '--max-bytes', '1GB')).toMatchObject({ code: 0 });
  });

  it('reports services whose maxInFlight would be lowered', async () => {
    const limits = 'jetstream { limits { max_ack_pending: 10 } }';
    const { migration, channel, service } = await start(`${limits}\n${account('max_ack_pending: 20')}`);
    const clientId = fresh('billing');
    const reader = new TrackedService(migration, { channel, durableName: 'all', queueGroup: undefined, clientId });
    await reader.runToEnd('stan', 1, 20);
    const willGet = (count: number) =>
      expect.stringMatching(
        new RegExp(`all of ${clientId} gets up to \\d+ events at a time .* will get ${count} from`),
      );
    const { output } = await migrate(migration, 'plan');
    expect(output).toEqual(willGet(20));
    expect(output).not.toContain(`${service} gets up to`);
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
    // The server reports its limit only once a stream exists.
    expect(await migrate(migration, 'plan')).toMatchObject({ output: willGet(10) });
    expect(await migrate(migration, 'service', '--client-id', clientId)).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'plan')).toMatchObject({ output: expect.not.stringContaining('at a time') });
  });

  it('reports that the requested replicas are not available', async () => {
    const { migration } = await start('');
    const output = expect.stringContaining('3 replicas need as many servers, and there is 1');
    expect(await migrate(migration, 'plan', '--replicas', '3')).toMatchObject({ output });
    expect(await migrate(migration, 'copy', '--once', '--replicas', '3')).toEqual({ code: 1, output });
  });

  it.each([
    ['fewer consumers than services', account('max_consumers: 1'), 'needs 2 consumers, and the limit is 1'],
    [
      'a user who may not delete consumers',
      account('', publishing('$JS.API.INFO', '$JS.API.STREAM.>', '$JS.API.CONSUMER.INFO.>', '$JS.ACK.>', '_migrate.>')),
      'CONSUMER.DELETE',
    ],
  ])('reports a problem before a service is changed: %s', async (_, config, reason) => {
    const { migration, service } = await start(config);
    expect(await migrate(migration, 'plan')).toMatchObject({
      output: expect.stringMatching(new RegExp(`migrate service would fail: .*${reason}`)),
    });
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'service', service)).toEqual({ code: 1, output: expect.stringContaining(reason) });
    const { consumers } = await migration.run(({ jetstream }) => jetstream.request<{ consumers: number }>('INFO'));
    expect(consumers).toBe(0);
  });

  it('reports a STAN channel that has reached its subscription limit', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-msu', '1'] });
    const [channel, service] = [fresh('ticket:created'), fresh('orders')];
    await publish(await migration.stanDriver(fresh('publisher')), channel, 1);
    const reader = new TrackedService(migration, { channel, durableName: service, queueGroup: service });
    await reader.runToEnd('stan', 1, 1);
    const reason = `STAN allows 1 subscriptions to ${channel}, and all are in use`;
    expect(await migrate(migration, 'plan')).toEqual({ code: 0, output: expect.stringContaining(reason) });
    await migration.startCopying();
    await eventually(async () =>
      expect(await migration.run(({ stan }) => requestProblems(stan))).toMatchObject([
        { channel, problem: expect.stringContaining('too many subscriptions') },
      ]),
    );
  });

  it('leaves nothing behind in the streams', async () => {
    const { migration, channel, service } = await start('');
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'service', service)).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'open')).toMatchObject({ output: expect.stringContaining('2 channels open') });
    expect(await migrate(migration, 'plan')).toEqual({ code: 0, output: expect.not.stringContaining('would fail') });
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
    expect(stream).toMatchObject({ messages: 20, stage: 'open' });
  });

  it('acks nothing, so the first event stays pending', async () => {
    const { migration, channel } = await start('');
    const service = fresh('mail');
    const reader = await migration.stanDriver(fresh('member'));
    const limits = { maxInFlight: 5, ackWaitMs: 30_000, manualAck: true };
    const startAt = 'first';
    const names = { subject: channel, durableName: service, queueGroup: service };
    let cameCount = 0;
    await reader.subscribe({ ...names, ...limits, startAt, resumeAt: () => startAt }, () => void (cameCount += 1));
    await eventually(() => expect(cameCount).toBe(5));
    await reader.close();
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
    for (let run = 0; run < 2; run += 1) {
      const output = expect.stringContaining('starting with 5 unacked events');
      expect(await migrate(migration, 'service', service)).toMatchObject({ code: 0, output });
      expect(await migrate(migration, 'plan')).toMatchObject({ code: 0 });
    }
    const { stream, consumer } = toConsumerRef({
      channel,
      durableName: service,
      queueGroup: service,
      clientId: undefined,
    });
    const found = await migration.run(({ jetstream }) => jetstream.api.consumerInfo(stream, consumer));
    expect(found.num_ack_pending).toBe(5);
  });

  it('reports a user without publish permission before the channel is opened', async () => {
    const { migration, channel, service } = await start(
      account('', publishing('$JS.API.>', '$JS.ACK.>', '_migrate.>')),
    );
    const output = expect.stringContaining(`is not allowed to publish to "${channel}", and the same for 1 more`);
    expect(await migrate(migration, 'plan')).toMatchObject({ output });
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'service', service)).toMatchObject({ code: 0 });
    expect(await migrate(migration, 'open')).toEqual({ code: 1, output });
    // Copying still works.
    expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
  });
});

it('a user with exactly the permissions that "plan" lists can run the whole migration', async () => {
  const [channel, service] = ['ticket:created', 'orders'];
  const startAs = async (...allowed: string[]) => {
    const migration = await MigrationFixture.start('embedded', {
      natsConfig: account('max_consumers: 3', publishing('$JS.API.INFO', ...allowed)),
    });
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 5);
    await new TrackedService(migration, { channel, durableName: service, queueGroup: service }).runToEnd('stan', 1, 5);
    await publisher.close();
    return migration;
  };
  const { output } = await migrate(await startAs(), 'plan');
  const asked = output.matchAll(/is not allowed to publish to ((?:"[^"]+"(?:, )?)+)/g);
  const migration = await startAs(...[...asked].flatMap(([, list = '']) => list.replaceAll('"', '').split(/, ?/)));
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  for (const step of [
    ['plan'],
    ['service', service],
    ['back', service],
    ['service', service],
    ['open'],
    ['finish'],
    ['verify'],
  ]) {
    const ended = await migrate(migration, ...step);
    expect(ended).toEqual({ code: 0, output: expect.not.stringContaining('not allowed') });
  }
});
