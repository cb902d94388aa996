// Runs the tests of the patches and of requests on Nest 10.0.0 and 11.0.0, and on the newest release of each major version.
// Only Nest's own packages are installed, into .cache/nest-versions. Other versions: `node scripts/test-nest-versions.mjs 12.3.0`.
// `--all` adds the ways to start an app, the harness and the other contract tests.
import { parseArgs } from 'node:util';
import pkg from '../package.json' with { type: 'json' };
import { listVersions, testWithDependencies } from './test-with-dependencies.mjs';

const { values, positionals } = parseArgs({ options: { all: { type: 'boolean' } }, allowPositionals: true });
const ranges = positionals.length > 0 ? positionals : ['9', '10.0.0', '10', '11.0.0', '11', '12'];
const names = ['common', 'core', 'microservices', 'platform-express'];
if (values.all) names.push('platform-fastify', 'testing');
const packages = names.map((name) => `@nestjs/${name}`);
const tests = [
  'test/unit/nest/patches',
  'test/unit/nest/metadata',
  ...['contracts', 'failures', 'replies'].map((name) => `test/contract/requests/${name}.spec.ts`),
];
if (values.all)
  tests.push('test/unit/nest/module', 'test/unit/nest/start-service', 'test/unit/testing', 'test/contract');
const projects = ['--project', 'unit', '--project', 'contract'];
/** Nest's own NATS transport uses `nats` before version 12, and the others must load the same copy of Nest as the tests. */
const companions = {
  nats: '2',
  ...Object.fromEntries(Object.entries(pkg.devDependencies).filter(([name]) => name.includes('nestjs-cls'))),
};

const results = ranges.map((range) => {
  const dependencies = Object.fromEntries(packages.map((name) => [name, range]));
  if (values.all) Object.assign(dependencies, companions);
  const path = ['nest-versions', encodeURIComponent(range)];
  const { folder, outcome } = testWithDependencies(path, dependencies, [...projects, ...tests]);
  return { outcome, text: `Nest ${range} (${listVersions(folder, packages.slice(1, 3))}): ${outcome}` };
});
for (const { text } of results) console.log(text);
process.exitCode = results.every(({ outcome }) => outcome === 'passed') ? 0 : 1;
