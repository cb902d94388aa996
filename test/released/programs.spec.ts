/* Programs that open the stored data of earlier releases, with the build in dist/ and real servers. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { describe, it } from 'vitest';
import { findMongod } from '../support/mongodb/use-mongodb.js';
import { findRealServer } from '../support/real-server.js';

const project = join(import.meta.dirname, '..', '..');
const hasServers = [findRealServer('stan'), findRealServer('jetstream'), findMongod()].every(Boolean);
if (!hasServers && process.env['CI'] === 'true') throw new Error('a server is missing: run `npm run server:install`');

const programs = Object.entries({
  '0.1.0-4-a533dde': ['postgres-store', 'mongodb-store', 'jetstream-store', 'service-by-name', 'forget'],
  '0.1.0-5-459d449': ['postgres-outbox', 'mongodb-outbox', 'delayed-events'],
  '0.2.0': [
    ...['large-dead-letters', 'recurring-events', 'backoff', 'nats-headers'],
    ...['admin', 'postgres-store', 'mongodb-store', 'dashboard'],
  ],
  '0.3.0': ['retry-records', 'rate-points', 'schedules', 'dashboard'],
  '0.4.0': ['own-streams'],
  '0.5.0': ['groups'],
  '0.6.0': ['outbox'],
}).flatMap(([release, names]) => names.map((name) => ({ release, name })));

describe.skipIf(!hasServers)('stored data of earlier releases (needs npm run server:install)', () => {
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
