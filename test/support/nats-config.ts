import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { jetstream } from 'nestjs-stan/jetstream';
import { cleanUpAfterTest } from './cleanup.js';
import { startRealServer } from './real-server.js';

/** Starts a real nats-server with JetStream and this configuration file, for the running test. */
export async function startNatsWithConfig(config: string) {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-nats-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(join(folder, 'nats.conf'), config);
  const server = await startRealServer({ kind: 'jetstream', args: ['-c', join(folder, 'nats.conf')] });
  const reload = (changed: string) => {
    writeFileSync(join(folder, 'nats.conf'), changed);
    process.kill(server.pid!, 'SIGHUP');
  };
  return { url: server.url, clusterId: 'none', driver: jetstream(), reload, server };
}
