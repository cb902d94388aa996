// @module-tag starts-first
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { getSeeds } from '../../support/scope.js';
import { testIo } from '../../support/test-io.js';
import { quietFor, withDeadline } from '../../support/wait.js';
import { between, pick, seededRandom } from '../nemesis/random.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

const seeds = getSeeds();

const program = join(import.meta.dirname, '../../../bin/nestjs-stan.js');

interface Ended {
  readonly code: number | null;
  readonly output: string;
}

const signals = ['SIGKILL', 'SIGINT', 'SIGTERM'] as const;

interface Stop {
  readonly signal: (typeof signals)[number];
  readonly afterMs: number;
}

/** Runs `nestjs-stan migrate …` of the built package (`npm run build` first), and optionally interrupts it. */
async function migrate(migration: MigrationFixture, args: readonly string[], stop?: Stop): Promise<Ended> {
  const { clusterId, monitoringUrl = '' } = migration.stan;
  const flags = ['--servers', migration.stanUrl, '--cluster', clusterId, '--monitoring', monitoringUrl];
  flags.push('--to', migration.natsUrl, ...(migration.caFile === undefined ? [] : ['--tls-ca', migration.caFile]));
  const child = spawn(process.execPath, [program, 'migrate', ...args, ...flags]);
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text: Buffer) => (output += text.toString()));
  const ended = new Promise<Ended>((resolve) => child.once('close', (code) => resolve({ code, output })));
  if (stop !== undefined) {
    await Promise.race([ended, quietFor(stop.afterMs)]);
    child.kill(stop.signal);
  }
  return withDeadline(ended, { what: `migrate ${args.join(' ')}`, timeoutMs: 60_000 });
}

describe('the commands that migrate a service', () => {
  it.each(seeds)('lose and repeat no event when killed or interrupted, in both directions (seed %s)', async (seed) => {
    const random = seededRandom(seed);
    const migration = await MigrationFixture.start('real');
    await migration.startCopying();
    const [channel, name] = [fresh('ticket:created'), fresh('orders')];
    const publisher = await migration.stanDriver(fresh('publisher'));
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name, members: 2 });
    const run = async (command: 'service' | 'back') => {
      await migration.waitUntilCaughtUp(channel);
      const startedAt = performance.now();
      // Measures how long a run takes on this machine, without moving anything.
      await migrate(migration, [command, fresh('nobody')]);
      const startMs = performance.now() - startedAt;
      for (let stops = between(random, 1, 4); stops > 0; stops -= 1)
        await migrate(migration, [command, name], {
          signal: pick(random, signals),
          afterMs: startMs * (0.5 + random()),
        });
      const { code, output } = await migrate(migration, [command, name]);
      expect(code, output).toBe(0);
    };
    await publish(publisher, channel, 2_000);
    await service.runMidway('stan', random);
    await run('service');
    await publish(publisher, channel, 500);
    await migration.waitUntilCaughtUp(channel);
    await service.runMidway('jetstream', random);
    await run('back');
    await service.runMidway('stan', random);
    await run('service');
    await service.runToEnd('jetstream', 1, 2_500);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });

  it('connect to servers that require TLS and separate credentials', async () => {
    const migration = await MigrationFixture.start('real', { isSecured: true });
    const [channel, name] = [fresh('ticket:created'), fresh('orders')];
    await publish(await migration.stanDriver(fresh('publisher')), channel, 50);
    const service = new TrackedService(migration, { channel, durableName: name, queueGroup: name });
    await service.runMidway('stan', seededRandom(3));
    const copied = await migrate(migration, ['copy', '--once']);
    expect(copied.code, copied.output).toBe(0);
    const { code, output } = await migrate(migration, ['service', name]);
    expect(code, output).toBe(0);
    expect(output).not.toContain('secret');
    await service.runToEnd('jetstream', 1, 50);
    expect(service).toMatchObject({ repeated: [], outOfOrder: [] });
  });
});

it.each([
  ['status --wait', ['status --wait']],
  ['service orders', ['service orders', 'back orders']],
  ['back orders', ['back orders', 'service orders']],
  ['copy --once', ['copy --once']],
  ['open', ['open']],
  ['finish', ['finish']],
  ['verify', ['verify']],
])('an interrupted "migrate %s" prints how to resume', async (command, next) => {
  const migration = await MigrationFixture.start('embedded');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, fresh('ticket:created'), 1);
  const { clusterId, monitoringUrl = '' } = migration.stan;
  const env = { NATS_URL: migration.stanUrl, NATS_CLUSTER_ID: clusterId, NATS_MONITORING_URL: monitoringUrl };
  const io = testIo({ env: { ...env, NATS_TO_URL: migration.natsUrl } });
  io.stop();
  expect(await runMigrate(command.split(' '), io)).toBe(143);
  const lines = io.err().trim().split('\n').slice(1);
  expect(lines.map((line) => /nestjs-stan migrate ([^(]*\w)/.exec(line)?.[1])).toEqual(next);
  expect(io.out()).toBe('');
});

it('a second copier is rejected immediately, regardless of the outage timeout', async () => {
  const migration = await MigrationFixture.start('embedded');
  const channel = fresh('ticket:created');
  await publish(await migration.stanDriver(fresh('publisher')), channel, 1);
  await migration.startCopying();
  await migration.waitUntilCaughtUp(channel);
  const { code, output } = await migrate(migration, ['copy', '--timeout', '600000']);
  expect({ code, output }).toEqual({
    code: 1,
    output: expect.stringContaining('another "migrate copy" is already running'),
  });
});
