// @module-tag long
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { testIo } from '../../support/test-io.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

interface Ran {
  readonly output: string;
  /** The suggested next command without its trailing remark, or `undefined` if there is none. */
  readonly next: string | undefined;
}

/** Runs a command in a shell, exactly as it was printed. */
async function type(command: string): Promise<Ran> {
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' }).split('\n');
  const [program, group, ...args] = words.slice(0, -1);
  expect([program, group]).toEqual(['nestjs-stan', 'migrate']);
  const io = testIo();
  cleanUpAfterTest(io.stop);
  const ended = runMigrate(args, io);
  // The copier runs until the migration ends.
  if (args[0] === 'copy') cleanUpAfterTest(() => ended);
  else await ended;
  const output = io.out() + io.err();
  return { output, next: /^next: (nestjs-stan .*?)(?: \(.*)?$/m.exec(output)?.[1] };
}

/** Runs each suggested next command. `status` reports what the operator has to do in between. */
async function follow(first: string, flags: string): Promise<string[]> {
  const names: string[] = [];
  for (let command: string | undefined = first; command !== undefined && names.length < 30;) {
    const name = command.split(' ')[2] ?? '';
    names.push(name);
    const { output, next } = await type(command);
    expect(output, command).not.toContain('error: ');
    const isAtEnd = name === 'verify';
    command = next ?? (isAtEnd ? undefined : `nestjs-stan migrate status --wait ${flags}`);
  }
  return names;
}

it('each command prints the next one ready to run, from "plan" to the end', async () => {
  const natsConfig = `
    accounts { shop { jetstream: { max_bytes_required: true }, users: [{ user: mover, password: secret }] } }
    no_auth_user: mover`;
  const migration = await MigrationFixture.start('embedded', { natsConfig });
  const [channel, name, clientId] = [fresh("ticket's"), '-mail room', fresh('billing')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 5);
  for (const queueGroup of [name, undefined])
    await new TrackedService(migration, { channel, durableName: 'all', queueGroup, clientId }).runToEnd('stan', 1, 5);
  // The service also subscribes to an empty channel.
  const silent = { channel: fresh('silent'), durableName: 'all', queueGroup: name };
  await new TrackedService(migration, silent).runToEnd('stan', 1, 0);
  await publisher.close();
  const { clusterId, monitoringUrl } = migration.stan;
  const flags = `--servers ${migration.stanUrl} --cluster ${clusterId} --monitoring ${monitoringUrl} --to ${migration.natsUrl}`;
  const names = await follow(`nestjs-stan migrate plan --max-bytes 64MB ${flags}`, flags);
  expect(names.filter((one) => one !== 'status')).toEqual([
    ...['plan', 'copy', 'service', 'service', 'open', 'finish', 'verify'],
  ]);
}, 60_000);
