/* Programs and stored data of earlier releases, run against the build in dist/ and real servers. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { describe, it } from 'vitest';
import { findMongod } from '../support/mongodb/use-mongodb.js';
import { findRealServer } from '../support/real-server.js';

const project = join(import.meta.dirname, '..', '..');
const hasServers = [findRealServer('stan'), findRealServer('jetstream'), findMongod()].every(Boolean);
if (!hasServers && process.env['CI'] === 'true') throw new Error('a server is missing: run `npm run server:install`');

const programs = [
  ...['postgres-store', 'mongodb-store', 'jetstream-store', 'service-by-name', 'forget'].map((name) => ({
    release: '0.1.0-4-a533dde',
    name,
  })),
  ...[
    ...['postgres-outbox', 'mongodb-outbox', 'delayed-events', 'batch'],
    ...['instances', 'dead-letters-add', 'outbox-envelope'],
  ].map((name) => ({ release: '0.1.0-5-459d449', name })),
  ...[
    ...['large-dead-letters', 'recurring-events', 'backoff', 'nats-headers', 'failures', 'rate-limits'],
    ...['admin', 'postgres-store', 'mongodb-store', 'dashboard'],
  ].map((name) => ({ release: '0.2.0', name })),
  ...['retry-records', 'limits', 'schedules', 'requests', 'signal', 'dashboard'].map((name) => ({
    release: '0.3.0',
    name,
  })),
  ...['timeouts', 'throttle', 'requests', 'settings', 'metrics', 'admin', 'own-streams'].map((name) => ({
    release: '0.4.0',
    name,
  })),
  ...['groups', 'requests', 'stores', 'reports', 'types'].map((name) => ({ release: '0.5.0', name })),
  ...['emit', 'search', 'outbox', 'nest', 'types'].map((name) => ({ release: '0.6.0', name })),
  ...['outbox', 'errors', 'versions', 'types'].map((name) => ({ release: '0.7.0', name })),
  ...['replies', 'dead-letters', 'context'].map((name) => ({ release: '1.0.0-rc.1', name })),
  ...['on-arrival', 'operators'].map((name) => ({ release: '1.0.0', name })),
];

describe.skipIf(!hasServers)('programs of earlier releases (needs npm run server:install)', () => {
  it.concurrent.for(programs)(
    '$name of $release passes',
    { timeout: 240_000 },
    async ({ release, name }, { expect }) => {
      const { code, output } = await run(join(import.meta.dirname, release, 'programs', `${name}.mjs`));
      expect(code, output).toBe(0);
      expect(output).toMatch(/^ok /m);
    },
  );
});

function run(program: string): Promise<{ code: unknown; output: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [program], { cwd: project, timeout: 230_000 }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? error.signal), output: stdout + stderr }),
    );
  });
}
