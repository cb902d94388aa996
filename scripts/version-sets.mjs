// The sets of test-versions.mjs. Each has npm `packages` and Vitest's arguments (`tests`), and may have `programs` of
// install-program.mjs and a `script` to run after the tests.
import pkg from '../package.json' with { type: 'json' };
import { stacks } from './stacks.mjs';

const selectProjects = (...names) => names.flatMap((name) => ['--project', name]);
const assignVersions = (names, getVersion) => Object.fromEntries(names.map((name) => [name, getVersion(name)]));

const nestTests = [
  ...selectProjects('unit', 'contract'),
  'test/unit/nest/',
  ...['nest', 'client-in-nest', 'filters', 'interceptors', 'other-transports', 'requests/'].map(
    (path) => `test/contract/${path}`,
  ),
];

const stackTests = [
  ...nestTests,
  ...selectProjects('contract-real', 'contract-jetstream', 'stores', 'faults-real', 'faults-jetstream'),
  'test/unit/testing/',
  'test/contract/',
  'test/stores/',
  ...[
    'server-restart',
    'resume',
    'signals',
    'unstored-state',
    'jetstream-consumers',
    'jetstream-maintenance',
    'stan-maintenance',
  ].map((name) => `test/faults/${name}`),
];

const delayedEventTests = [
  ...selectProjects('contract-jetstream', 'faults-jetstream', 'faults-real'),
  'test/contract/jetstream/delayed-',
  'test/faults/delayed-events',
];

const peerTests = [
  ...selectProjects('unit', 'contract-jetstream'),
  'test/unit/asyncapi/create-document.spec.ts',
  'test/unit/broker/store/file/lmdb-import.spec.ts',
  'test/unit/core/payload/contract-rules.spec.ts',
  'test/unit/drivers/jetstream/connection',
  'test/unit/telemetry',
  'test/contract/cli/find-in-event-store.spec.ts',
  ...['connecting', 'nats-headers', 'requests', 'without-internals'].map(
    (name) => `test/contract/jetstream/${name}.spec.ts`,
  ),
  ...['opentelemetry-metrics', 'tracing'].map((name) => `test/contract/observe/${name}.spec.ts`),
];

/** The table in docs/reference/event-store.md names these. */
const oldestLibraries = {
  // Prisma's adapter would install a second pg beside an older one, and not recognize its pools.
  pg: '8.16.3',
  typeorm: '0.3.20',
  'drizzle-orm': '0.45.1',
  kysely: '0.28.11',
  knex: '3.0.1',
  '@mikro-orm/core': '6.6.6',
  '@mikro-orm/postgresql': '6.6.6',
  '@prisma/client': '7.10.0',
  '@prisma/adapter-pg': '7.10.0',
  'nestjs-cls': '6.3.1',
  '@nestjs-cls/transactional': '3.3.0',
  '@nestjs-cls/transactional-adapter-typeorm': '1.4.1',
  mongodb: '5.9.2',
  mongoose: '7.8.0',
};

export const versionSets = {
  ...Object.fromEntries(Object.entries(stacks).map(([name, stack]) => [`stack-${name}`, createStackSet(stack)])),
  // The oldest server that delivers delayed events at least once. docs/reference/support.md names it.
  'delayed-events': { programs: { nats: '2.14.0' }, packages: {}, tests: delayedEventTests },

  'peers-nest-10': createNestSet('10.0.0', [...nestTests, 'test/unit/testing/', 'test/contract/']),
  'peers-nest-11': createNestSet('11.0.0'),
  // Each range names its oldest version first.
  'peers-oldest': createPeerSet((range) => /[\d.]+/.exec(range)[0]),
  'peers-newest': createPeerSet((range) => range),

  'libraries-oldest': createLibrarySet(oldestLibraries),
  'libraries-newest': createLibrarySet(assignVersions(Object.keys(oldestLibraries), () => 'latest')),
  'libraries-oldest-pg': createLibrarySet({ pg: '8.11.0' }, '-t', 'with pg'),
  // It alone has the driver whose `timeoutMS` covers a whole transaction.
  'libraries-oldest-mongoose-8': createLibrarySet({ mongoose: '8.5.1' }, '-t', 'mongoose'),
  'libraries-newest-mongoose-8': createLibrarySet({ mongoose: '8' }, '-t', 'mongoose'),
  'libraries-oldest-mongoose-9': createLibrarySet({ mongoose: '9.0.0' }, '-t', 'mongoose'),
};

function createStackSet(stack) {
  const { nest, npm, ...programs } = stack;
  const { packages } = createNestSet(nest);
  if (stack !== stacks.newest) return { programs, packages, tests: stackTests };
  const installs = ['tarball', 'git'].flatMap((source) => ['--only', `newest-nest${nest}-npm-${source}`]);
  return {
    programs,
    packages: {
      ...packages,
      npm,
      // Their tests run only on this version of Nest, and they must load the same copy as the tests.
      ...assignVersions(['@nestjs/config', '@nestjs/mongoose', '@nestjs/terminus', '@nestjs/typeorm'], () => nest),
      ...assignVersions(['@nats-io/transport-node', '@nats-io/jetstream'], () => 'latest'),
    },
    tests: [...stackTests, 'test/unit/'],
    script: ['scripts/test-consumers.mjs', '--all', ...installs],
  };
}

function createNestSet(version, tests = nestTests) {
  const own = ['common', 'core', 'microservices', 'platform-express', 'platform-fastify', 'testing'];
  // These must load the same copy of Nest as the tests.
  const companions = Object.keys(pkg.devDependencies).filter((name) => name.includes('nestjs-cls'));
  const packages = {
    ...Object.fromEntries(own.map((name) => [`@nestjs/${name}`, version])),
    ...assignVersions(companions, (name) => pkg.devDependencies[name]),
    // Nest's own NATS transport uses it before version 12.
    nats: '2',
  };
  return { packages, tests };
}

function createPeerSet(pickVersion) {
  const peers = [...Object.keys(pkg.peerDependenciesMeta), 'class-validator'];
  return { packages: assignVersions(peers, (name) => pickVersion(pkg.peerDependencies[name])), tests: peerTests };
}

function createLibrarySet(packages, ...filter) {
  const files = ['habits', 'outside-writes', 'mongoose', 'mongodb-rollback'].map(
    (name) => `test/stores/${name}.spec.ts`,
  );
  return { packages, tests: [...selectProjects('stores'), ...files, ...filter] };
}
