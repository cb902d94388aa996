// @module-tag long
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { runMigrate } from '../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { testIo } from '../../support/test-io.js';
import { MigrationFixture, publish } from './fixture.js';

async function startMigration() {
  const migration = await MigrationFixture.start('embedded');
  await publish(await migration.stanDriver(fresh('publisher')), 'paid', 3);
  return migration;
}

/** Runs `migrate copy --once` through a proxy that announces `version`, and counts the traces. */
async function copy(migration, version, onTrace = () => undefined) {
  const io = testIo();
  let traces = 0;
  const proxy = createServer((client) => {
    const server = connect(Number(new URL(migration.natsUrl).port), '127.0.0.1').setEncoding('latin1');
    for (const socket of [client, server]) socket.on('error', () => undefined);
    client.on('close', () => server.destroy()).pipe(server);
    client.on('data', (chunk) => {
      traces += chunk.toString().split('Nats-Trace-Only').length - 1;
      if (traces > 0) onTrace(io);
    });
    server.on('data', (text) =>
      client.write(text.replace(/^(INFO .*?"version":)"[^"]+"/gm, `$1"${version}"`), 'latin1'),
    );
  });
  cleanUpAfterTest(() => proxy.close());
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const { clusterId, monitoringUrl } = migration.stan;
  const source = ['--servers', migration.stanUrl, '--monitoring', monitoringUrl, '--cluster', clusterId];
  const code = await runMigrate(['copy', '--once', ...source, '--to', `nats://127.0.0.1:${proxy.address().port}`], io);
  return { code, traces };
}

describe('if the permission check takes a round trip per subject', () => {
  it('only the first copier waits for it', async () => {
    const migration = await startMigration();
    expect(await copy(migration, '2.12.7')).toEqual({ code: 0, traces: 11 });
    expect(await copy(migration, '2.12.7')).toEqual({ code: 0, traces: 0 });
    expect(await copy(migration, '2.12.12')).toEqual({ code: 0, traces: 11 });
  });

  it('a signal stops the copier during the check', async () => {
    expect(await copy(await startMigration(), '2.12.7', (io) => io.stop())).toEqual({ code: 143, traces: 1 });
  });
});
