// Runs the tests of the features that use a peer dependency, on the oldest and the newest versions that package.json
// allows. Nest and its own peers are covered by test-nest-versions.mjs and test/consumers/nest10-oldest. The newest
// need Node 22 or later. One set: `node scripts/test-peer-versions.mjs oldest`.
import pkg from '../package.json' with { type: 'json' };
import { listVersions, testWithDependencies } from './test-with-dependencies.mjs';

const peers = [...Object.keys(pkg.peerDependenciesMeta), 'class-validator'];
/** Each range names its oldest version first. */
const sets = { oldest: (range) => /[\d.]+/.exec(range)[0], newest: (range) => range };
const tests = [
  'test/unit/asyncapi/create-document.spec.ts',
  'test/unit/broker/store/lmdb/lmdb-store.spec.ts',
  'test/unit/core/payload/contract-rules.spec.ts',
  'test/unit/drivers/jetstream/connection',
  'test/unit/telemetry',
  'test/contract/cli/find-in-event-store.spec.ts',
  ...['connecting', 'nats-headers', 'requests', 'without-internals'].map(
    (name) => `test/contract/jetstream/${name}.spec.ts`,
  ),
  ...['opentelemetry-metrics', 'tracing'].map((name) => `test/contract/observe/${name}.spec.ts`),
];
const projects = ['--project', 'unit', '--project', 'contract-jetstream'];

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(sets);
const unknown = names.find((name) => !Object.hasOwn(sets, name));
if (unknown !== undefined) throw new Error(`"${unknown}" is not one of the sets: ${Object.keys(sets).join(', ')}`);
const results = names.map((name) => {
  const dependencies = Object.fromEntries(peers.map((peer) => [peer, sets[name](pkg.peerDependencies[peer])]));
  const { folder, outcome } = testWithDependencies(['peer-versions', name], dependencies, [...projects, ...tests]);
  return { outcome, text: `${name} (${listVersions(folder, peers)}): ${outcome}` };
});
for (const { text } of results) console.log(text);
process.exitCode = results.every(({ outcome }) => outcome === 'passed') ? 0 : 1;
