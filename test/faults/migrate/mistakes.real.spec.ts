// @module-tag long
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { StanBroker } from 'nestjs-stan/broker';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { findCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { isCopierRunning } from '../../../lib/migrate/endpoints/live-clients.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { startRealServer } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';
import { testIo } from '../../support/test-io.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

interface Servers {
  readonly stanUrl: string;
  readonly natsUrl: string;
  readonly stan: { readonly clusterId: string; readonly monitoringUrl: string | undefined };
}

/** Runs `nestjs-stan migrate …` and resolves with its exit code and output. */
async function migrate(servers: Servers, ...args: string[]): Promise<{ code: number; output: string }> {
  const { stanUrl, natsUrl, stan } = servers;
  const io = testIo();
  const flags = ['--servers', stanUrl, '--monitoring', stan.monitoringUrl ?? '', '--to', natsUrl];
  const code = await runMigrate([...args, '--cluster', stan.clusterId, ...flags], io);
  return { code, output: io.out() + io.err() };
}

describe('a channel whose stream was created by a migrated service', () => {
  it('is merged by "open --channel" without losing events from either broker', async () => {
    // The stream has no age limit, and rejects an event with its own TTL.
    const migration = await MigrationFixture.start('real', { args: ['-ma', '24h'] });
    const [other, dead] = [fresh('ticket:created'), fresh('orders:dead')];
    const onStan = await migration.stanDriver(fresh('mail'));
    await publish(onStan, other, 1);
    await migration.startCopying();
    await migration.waitUntilCaughtUp(other);
    await publish(await migration.jetStreamDriver(fresh('orders')), dead, 2);
    await publish(onStan, dead, 3);
    const later = fresh('later');
    await publish(onStan, later, 1);
    // By then the copier has found both channels, and the first has been rejected.
    await migration.waitUntilCaughtUp(later);
    expect(await migrate(migration, 'plan')).toMatchObject({ output: expect.stringContaining(`a stream for ${dead}`) });
    const next = `migrate open --channel ${dead}`;
    expect(await migrate(migration, 'status', '--wait')).toMatchObject({
      code: 1,
      output: expect.stringContaining(next),
    });
    expect(await migrate(migration, 'open')).toMatchObject({ code: 1, output: expect.stringContaining(next) });
    const others = expect.stringContaining('next: nestjs-stan migrate status');
    expect(await migrate(migration, 'open', '--channel', dead)).toEqual({ code: 0, output: others });
    const stream = await migration.run(({ jetstream }) => jetstream.api.findStreamName(dead));
    const { state } = await migration.run(({ jetstream }) =>
      jetstream.request<{ state: { messages: number } }>(`STREAM.INFO.${String(stream)}`),
    );
    expect(state.messages).toBe(5);
    expect(await migrate(migration, 'open')).toMatchObject({ code: 0 });
  });
});

it('a channel whose stream another client created can be opened while a STAN service reads it', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [dead, name] = [fresh('orders:dead'), fresh('ops')];
  await publish(await migration.jetStreamDriver(fresh('orders')), dead, 1);
  await publish(await migration.stanDriver(fresh('mail')), dead, 2);
  await new TrackedService(migration, { channel: dead, durableName: name, queueGroup: name }).runToEnd('stan', 1, 2);
  await migration.startCopying();
  const output = expect.stringContaining(`next: nestjs-stan migrate open --channel ${dead}`);
  expect(await migrate(migration, 'service', name)).toEqual({ code: 1, output });
  expect(await migrate(migration, 'open', '--channel', dead)).toMatchObject({ code: 0 });
  expect(await migrate(migration, 'open')).toMatchObject({ code: 0 });
});

it('a migrated service that restarts on STAN keeps its channel closed until it is migrated again', async () => {
  const migration = await MigrationFixture.start('real');
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 20);
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  await service.runToEnd('stan', 1, 20);
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  expect(await migrate(migration, 'service', name)).toMatchObject({ code: 0 });
  const member = await migration.stanDriver('orders-0');
  const request = { subject: channel, durableName: name, queueGroup: name, maxInFlight: 64, ackWaitMs: 30_000 };
  await member.subscribe({ ...request, manualAck: true, startAt: 'first', resumeAt: () => 'first' }, () => undefined);
  expect(await migrate(migration, 'open')).toMatchObject({
    code: 1,
    output: expect.stringContaining('stop orders-0 first'),
  });
  await member.close();
  await publish(publisher, channel, 20);
  await service.runToEnd('stan', 21, 40);
  const next = `next: nestjs-stan migrate service ${name}`;
  expect(await migrate(migration, 'status')).toMatchObject({ output: expect.stringContaining(next) });
  expect(await migrate(migration, 'open')).toMatchObject({ code: 1, output: expect.stringContaining(next) });
  expect(await migrate(migration, 'service', name)).toMatchObject({ code: 0 });
  expect(await migrate(migration, 'open')).toMatchObject({ code: 0 });
  await publish(await migration.jetStreamDriver(fresh('publisher')), channel, 1);
  await service.runToEnd('jetstream', 41, 41);
  expect(service.repeated).toEqual([]);
});

it('a migrated service can publish to its control channel immediately, and receives what is published on STAN', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  const control = `${name}:control`;
  const onStan = await migration.stanDriver(fresh('command'));
  for (const one of [channel, control]) await publish(onStan, one, 1);
  const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
  await service.runToEnd('stan', 1, 1);
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  await migration.waitUntilCaughtUp(control);
  const output = expect.stringContaining(`${control} is open for pauses`);
  expect(await migrate(migration, 'service', name)).toEqual({ code: 0, output });
  await publish(await migration.jetStreamDriver(fresh('orders')), control, 1);
  await publish(onStan, control, 1);
  await eventually(async () => {
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, control));
    expect(stream?.messages).toBe(3);
  });
});

it('plan and service warn that a schedule stops until its channel is opened', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [channel, name] = [fresh('invoices.export'), fresh('billing')];
  const list = `${name}:cron-schedules`;
  const onStan = await migration.stanDriver(fresh('command'));
  await publish(onStan, channel, 1);
  await publish(onStan, list, 1);
  await new TrackedService(migration, { channel, durableName: name, queueGroup: name }).runToEnd('stan', 1, 1);
  const warning = '@StanCron jobs of a moved service cannot publish';
  expect((await migrate(migration, 'plan')).output).toContain(warning);
  await migration.startCopying();
  for (const one of [channel, list]) await migration.waitUntilCaughtUp(one);
  const { output } = await migrate(migration, 'service', name);
  expect(output).toContain(warning);
  expect(output).toContain(`${list} is open for stored schedules`);
  expect(await migrate(migration, 'back', name)).toMatchObject({ code: 0 });
  expect(await migrate(migration, 'service', name)).toMatchObject({ code: 0 });
  expect(await migrate(migration, 'open', '--channel', channel)).toMatchObject({ code: 0 });
  expect((await migrate(migration, 'plan')).output).not.toContain(warning);
});

it('a non-durable subscriber keeps a channel closed, unless the operator explicitly leaves it on STAN', async () => {
  const migration = await MigrationFixture.start('embedded');
  const channel = fresh('ticket:created');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 1);
  const request = {
    subject: channel,
    durableName: undefined,
    queueGroup: undefined,
    maxInFlight: 1,
    ackWaitMs: 30_000,
  };
  const reader = await migration.stanDriver('monitor');
  await reader.subscribe({ ...request, manualAck: false, startAt: 'new', resumeAt: () => 'new' }, () => undefined);
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  const next = 'next: nestjs-stan migrate open --leave monitor';
  expect(await migrate(migration, 'open')).toEqual({ code: 1, output: expect.stringContaining(next) });
  expect(await migrate(migration, 'open', '--leave', 'other')).toEqual({
    code: 1,
    output: expect.stringContaining(next),
  });
  expect(await migrate(migration, 'open', '--leave', 'monitor')).toMatchObject({ code: 0 });
  await publisher.close();
  expect(await migrate(migration, 'finish')).toEqual({ code: 1, output: expect.stringContaining('--leave monitor') });
  expect(await migrate(migration, 'finish', '--leave', 'monitor')).toMatchObject({ code: 0 });
});

describe('a command-line mistake', () => {
  it('is reported with a suggestion for the channel name', async () => {
    const migration = await MigrationFixture.start('embedded');
    await publish(await migration.stanDriver(fresh('publisher')), 'orders:dead', 1);
    const { code, output } = await migrate(migration, 'open', '--channel', 'ordes:dead');
    expect({ code, output }).toEqual({ code: 1, output: expect.stringContaining('did you mean "orders:dead"?') });
  });

  it('is rejected by every command if the monitoring endpoint belongs to another cluster', async () => {
    const migration = await MigrationFixture.start('embedded');
    const other = await StanBroker.start({ clusterId: 'staging', port: 0, monitoringPort: 0 });
    cleanUpAfterTest(() => other.close());
    const { stanUrl, natsUrl, stan } = migration;
    const mixed = { stanUrl, natsUrl, stan: { clusterId: stan.clusterId, monitoringUrl: other.monitoringUrl } };
    for (const command of ['plan', 'status', 'copy', 'open', 'finish']) {
      const { code, output } = await migrate(mixed, command);
      expect({ code, output }).toEqual({
        code: 1,
        output: expect.stringContaining('belongs to the cluster "staging"'),
      });
    }
  });
});

it('no step runs against a different STAN server with the same cluster id and channel names', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [channel, name] = ['ticket:created', 'orders'];
  const { clusterId } = migration.stan;
  const staging = await StanBroker.start({ clusterId, port: 0, monitoringPort: 0 });
  cleanUpAfterTest(() => staging.close());
  const mixed = { natsUrl: migration.natsUrl, stanUrl: staging.url, stan: staging };
  const other = MigrationFixture.between(staging as never, migration.nats);
  await publish(await other.stanDriver(fresh('publisher')), channel, 3);
  await publish(await migration.stanDriver(fresh('publisher')), channel, 20);
  for (const side of [migration, other])
    await new TrackedService(side, { channel, durableName: name, queueGroup: name }).runToEnd('stan', 1, 3);
  expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
  const output = expect.stringContaining('points to another system');
  expect(await migrate(mixed, 'plan')).toMatchObject({ output });
  for (const step of [['service', name], ['open'], ['copy', '--once']])
    expect(await migrate(mixed, ...step)).toEqual({ code: 1, output });
  expect(await migrate(migration, 'verify')).toMatchObject({ output: expect.stringContaining('20 events equal') });
});

it('an event that STAN receives after the migration is reported as missing, and "migrate copy" copies it', async () => {
  const migration = await MigrationFixture.start('embedded');
  const [channel, name] = [fresh('ticket:created'), fresh('orders')];
  const send = async () => {
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 1);
    await publisher.close();
  };
  await send();
  await new TrackedService(migration, { channel, durableName: name, queueGroup: name }).runToEnd('stan', 1, 1);
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  for (const step of [['service', name], ['open'], ['service', name], ['finish']])
    expect(await migrate(migration, ...step)).toMatchObject({ code: 0 });
  await eventually(async () => expect(await migration.run(({ stan }) => isCopierRunning(stan))).toBe(false));
  await send();
  const output = expect.stringContaining('next: nestjs-stan migrate copy');
  expect(await migrate(migration, 'status')).toEqual({ code: 1, output });
  expect(await migrate(migration, 'verify')).toEqual({ code: 1, output });
  expect(await migrate(migration, 'copy', '--once')).toMatchObject({ code: 0 });
  expect(await migrate(migration, 'verify')).toEqual({ code: 0, output: expect.stringContaining('turn STAN off') });
});

it('the copier names the subject that its user may not publish to', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'migrate-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const config = join(folder, 'nats.conf');
  const permissions = '{ publish: ["$JS.API.>"], subscribe: ["_INBOX.>"] }';
  writeFileSync(
    config,
    `authorization { users: [{ user: "copier", password: "secret", permissions: ${permissions} }] }`,
  );
  const nats = await startRealServer({ kind: 'jetstream', args: ['-c', config] });
  cleanUpAfterTest(() => nats.close());
  const migration = await MigrationFixture.start('embedded');
  await publish(await migration.stanDriver(fresh('publisher')), 'ticket:created', 1);
  const natsUrl = nats.url.replace('//', '//copier:secret@');
  const { code, output } = await migrate(
    { stanUrl: migration.stanUrl, natsUrl, stan: migration.stan },
    'copy',
    '--once',
  );
  expect({ code, output }).toEqual({
    code: 1,
    output: expect.stringContaining('is not allowed to publish to "_migrate.ticket_3a_created./m"'),
  });
});
