// @module-tag long
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, durableQueue, ServerStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { startRealServer } from '../../support/real-server.js';
import { rounds } from '../../support/scope.js';
import { testIo } from '../../support/test-io.js';
import { eventually, quietFor } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';

const runs = Array.from({ length: rounds }, (_, index) => index + 1);

const program = join(import.meta.dirname, '../../../bin/nestjs-stan.js');
const channels = Array.from({ length: 8 }, (_, index) => `orders-${index}`);

function getFlags({ stan, stanUrl, natsUrl }: MigrationFixture, to = natsUrl): string[] {
  return ['--servers', stanUrl, '--cluster', stan.clusterId, '--monitoring', stan.monitoringUrl!, '--to', to];
}

async function migrate(flags: readonly string[], ...args: string[]) {
  const io = testIo();
  const code = await runMigrate([...args, ...flags], io);
  return { code, output: io.out() + io.err() };
}

/** Runs the built package (`npm run build` first), so that the copier does not share the publishers' event loop. */
function startCopier(flags: readonly string[]) {
  const copier = spawn(process.execPath, [program, 'migrate', 'copy', ...flags], { stdio: 'ignore' });
  cleanUpAfterTest(() => copier.kill('SIGKILL'));
  return { copier, exited: once(copier, 'exit') };
}

it.each(runs)('every command succeeds at the first attempt while publishers never pause (run %i)', async () => {
  const migration = await MigrationFixture.start('real');
  const flags = getFlags(migration);
  const succeed = async (...args: string[]) => {
    const { code, output } = await migrate(flags, ...args);
    expect(code, `migrate ${args.join(' ')}: ${output}`).toBe(0);
  };
  const onStan = { clusterId: migration.stan.clusterId, servers: migration.stanUrl };
  const onJetStream = { servers: migration.natsUrl, driver: jetstream() };

  /** For each event, the starts of the service that have handled it, so that a failure shows which move repeated it. */
  const handled = new Map<number, number[]>();
  let starts = 0;
  const startService = async (connection: object) => {
    const start = (starts += 1);
    const handle = (id: number) => void handled.set(id, [...(handled.get(id) ?? []), start]);
    @Module({ controllers: channels.map((channel) => listenerFor(channel, {}, handle)) })
    class Billing {}
    const strategy = new ServerStan({ ...connection, clientId: 'billing', subscription: durableQueue('billing') });
    const app = await NestFactory.createMicroservice(Billing, { strategy, logger: false });
    cleanUpAfterTest(() => app.close());
    await app.listen();
    return app;
  };
  let published = 0;
  const startPublisher = (connection: object) => {
    const client = new ClientStan({ ...connection, clientId: 'shop', publishTimeoutMs: 120_000 });
    const stopped = new AbortController();
    const loops = channels.map(async (channel) => {
      while (!stopped.signal.aborted) await Promise.all([client.emitAsync(channel, (published += 1)), quietFor(15)]);
    });
    const stop = async () => {
      stopped.abort();
      await Promise.all(loops);
      await client.close();
    };
    cleanUpAfterTest(stop);
    return stop;
  };

  let service = await startService(onStan);
  const stopOldPublisher = startPublisher(onStan);
  await succeed('plan');
  await succeed('copy', '--once');
  const { exited } = startCopier(flags);
  await succeed('status', '--wait');
  for (const command of ['service', 'back', 'service']) {
    await service.close();
    await succeed(command, 'billing');
    service = await startService(command === 'back' ? onStan : onJetStream);
  }
  await succeed('open');
  await succeed('status', '--wait');
  await succeed('verify');
  const stopNewPublisher = startPublisher(onJetStream);
  await stopOldPublisher();
  await succeed('finish');
  await succeed('verify', '--deep');
  await stopNewPublisher();
  expect(await exited).toEqual([0, null]);
  await eventually(() => expect(handled.size).toBe(published), { timeoutMs: 60_000 });
  expect([...handled].filter(([, handlers]) => handlers.length > 1)).toEqual([]);
});

it('"migrate status" reports that the nats-server rejects the copier, and that a copier is missing', async () => {
  const stan = await startRealServer();
  const withPassword = (password: string, port?: number) =>
    startRealServer({ kind: 'jetstream', args: ['--user', 'copier', '--pass', password], ...(port && { port }) });
  const before = await withPassword('old-secret');
  const migration = MigrationFixture.between(stan, before);
  const flagsWith = (password: string) => getFlags(migration, before.url.replace('//', `//copier:${password}@`));
  const publisher = await migration.stanDriver('shop');
  cleanUpAfterTest(() => publisher.close());
  await publish(publisher, 'orders', 1);
  const { copier, exited } = startCopier(flagsWith('old-secret'));
  expect(await migrate(flagsWith('old-secret'), 'status', '--wait')).toMatchObject({ code: 0 });

  await before.kill();
  await withPassword('new-secret', Number(new URL(before.url).port));
  const status = async () => (await migrate(flagsWith('new-secret'), 'status')).output;
  const rejected = /no channel is copied: .*rejects the copier's login.*restart "migrate copy"/;
  await eventually(async () => expect(await status()).toMatch(rejected), { timeoutMs: 60_000 });

  copier.kill('SIGKILL');
  await exited;
  await publish(publisher, 'orders', 1);
  expect(await status()).toContain('"migrate copy" is not running, or cannot connect to STAN');
});
