import { hash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { defineConfig } from 'vitest/config';
import pkg from './package.json' with { type: 'json' };
import { slow, weekly } from './test/selection.js';
import LongestFilesFirst from './test/support/longest-files-first.js';
import { isGate } from './test/support/scope.js';
import ShuffledFiles from './test/support/shuffled-files.js';

/** The tests import the library by its public names, from source: no build is needed to run them. */
const source = 'nestjs-stan:source';
/**
 * Vitest passes `ssr.resolve.conditions` to Node, which adds `import` or `require` itself. Listing `import` here would
 * also affect CommonJS packages: pg would get pg-pool's ES module and fail.
 */
export const fromSource = {
  resolve: { conditions: [source, 'node', 'import', 'module', 'default'] },
  ssr: { resolve: { conditions: [source, 'node', 'default'], externalConditions: [source, 'node'] } },
  // Vite's own pattern leaves `.cts` out.
  oxc: { include: /\.([cm]?ts|[jt]sx)$/ },
};

/**
 * With `TEST_PACKAGE=APP` all projects test the package installed in the folder APP, as `scripts/test-released.mjs` does.
 * Imports of internal modules still use the source.
 */
const appWithPackage = process.env['TEST_PACKAGE'];
const fromPackage = (app: string) => {
  const installed = createRequire(resolve(app, 'package.json'));
  const publicNames = new Map(
    Object.entries(pkg.exports).flatMap(([path, target]) =>
      typeof target === 'object'
        ? [[join(import.meta.dirname, target[source]), path.replace(/^\./, pkg.name)] as const]
        : [],
    ),
  );
  return {
    plugins: [
      {
        name: 'installed-package',
        enforce: 'pre' as const,
        resolveId(id: string, importer?: string) {
          // Tests run the commands from source, and these must not mix two copies of the admin API's errors.
          if (importer?.startsWith(join(import.meta.dirname, 'lib', 'cli')) && id.endsWith('/admin/index.js'))
            return undefined;
          const file = importer === undefined ? id : join(importer, '..', id).replace(/\.js$/, '.ts');
          const name = publicNames.get(file) ?? id;
          return name === pkg.name || name.startsWith(`${pkg.name}/`) ? installed.resolve(name) : undefined;
        },
      },
    ],
  };
};

/**
 * All projects and runs share compiled files. Vitest's cache key misses `exports` and the compiler options, so the
 * folder's name covers them.
 */
const compilerInputs = JSON.stringify(pkg.exports) + readFileSync(join(import.meta.dirname, 'tsconfig.json'), 'utf8');
const fsModuleCachePath = join(import.meta.dirname, '.cache', 'vitest', hash('sha1', compilerInputs).slice(0, 12));

/** With `TEST_NEST=FOLDER` the tests use the Nest that is installed there, as `scripts/test-nest-versions.mjs` does. */
const folderWithNest = process.env['TEST_NEST'];
const withNestFrom = (folder: string) => {
  const installed = createRequire(resolve(folder, 'package.json'));
  const resolveId = (id: string) => (id.startsWith('@nestjs/') ? installed.resolve(id) : undefined);
  return { plugins: [{ name: 'installed-nest', enforce: 'pre' as const, resolveId }] };
};

interface SuiteOptions {
  /** Only ends a test that hangs, so it leaves room for a busy machine. */
  readonly testTimeout: number;
  readonly fileParallelism?: boolean;
  /** False: a worker loads Nest and the library once and keeps them for its next file. */
  readonly isolate?: boolean;
  readonly include?: string[];
  readonly exclude?: string[];
  readonly env?: Record<string, string>;
  readonly setupFiles?: string[];
  readonly globalSetup?: string[];
  /** Projects with a higher number begin when those with a lower one have ended. */
  readonly sequence?: { readonly groupOrder: number };
}

const suite = (name: string, options: SuiteOptions) => ({
  ...(appWithPackage === undefined ? fromSource : fromPackage(appWithPackage)),
  ...(folderWithNest !== undefined && withNestFrom(folderWithNest)),
  test: {
    name,
    include: [`test/${name}/**/*.spec.ts`],
    setupFiles: ['reflect-metadata'],
    hookTimeout: 60_000,
    ...options,
    exclude: [...(options.exclude ?? []), ...(isGate ? (weekly[name] ?? []) : [])],
  },
});

/** Files that need a real server; `npm test` leaves them out. */
const realServer = 'test/**/*.real.spec.ts';

/** The one end-to-end run of `npm test`: both services of the sample as processes, with Postgres. */
const sample = 'test/e2e/sample-app/counting.spec.ts';

/** A minute or two each. The crashes run weekly. */
const course = 'test/e2e/course/course.spec.ts';
const crashes = 'test/e2e/sample-app/crashes.spec.ts';

/** They run weekly. In the gate, live-move.spec.ts covers a whole migration, and the tutorial runs the demos. */
const longRuns = ['test/faults/migrate/whole-move.spec.ts', 'test/e2e/demos/demos.real.spec.ts'];

/**
 * The gate runs every contract test on nats-server, and only these on the embedded JetStream: the main rules of the broker
 * itself, and each file with tests that nats-server cannot run. The whole suite runs on it weekly.
 */
const embeddedJetStreamShort = [
  'test/contract/jetstream/{dedup,nak-and-progress,streams-and-consumers}.spec.ts',
  'test/contract/{acknowledging,delivery,durables,queue-groups,redelivery}.spec.ts',
  ...readdirSync(join(import.meta.dirname, 'test/contract'), { recursive: true, encoding: 'utf8' })
    .map((path) => `test/contract/${path.replaceAll('\\', '/')}`)
    .filter((path) => path.endsWith('.spec.ts'))
    .filter((path) => /virtualClock|embedded-jetstream/i.test(readFileSync(join(import.meta.dirname, path), 'utf8'))),
];

/** JetStream-only tests. */
const jetStreamOnly = 'test/contract/jetstream/**';

/** These start their own servers, so they run once, in `faults`. */
const withoutBrokerRows = ['test/faults/migrate/**', 'test/faults/nemesis-*.spec.ts', 'test/faults/matrix/**'];

/** The matrix of database adapters. It needs no broker, so it runs once, in `stores`. */
const storesAlone = 'test/contract/event-store/stores.spec.ts';

/** These compare timer-dependent traces of two servers, which diverge when other tests delay the timers. */
const traces = 'test/contract/differential/traces.real.spec.ts';

/** Only the real server has a SQL store. The gate runs the embedded broker's faults in `faults-embedded-short`. */
const isOnSqlStore = process.env['TEST_STORE'] === 'sql';
const stanBrokers = { TEST_BROKERS: isOnSqlStore || isGate ? 'real' : 'embedded,real' };

/** Does nothing without `TEST_STORE=sql`. */
const globalSetup = ['test/support/postgres/sql-store.setup.ts'];

/** Fails a file that leaves a timer or a connection of the library open. */
const withLeakCheck = ['reflect-metadata', 'test/support/leak-check.setup.ts'];

const unit: SuiteOptions = {
  testTimeout: 30_000,
  isolate: false,
  include: ['test/unit/**/*.spec.ts'],
  setupFiles: [...withLeakCheck, 'test/support/property-seed.setup.ts'],
};

const notOnEmbedded = [realServer, jetStreamOnly, storesAlone];
const contract: SuiteOptions = {
  testTimeout: 120_000,
  isolate: false,
  include: ['test/contract/**/*.spec.ts'],
  exclude: notOnEmbedded,
  setupFiles: withLeakCheck,
  env: { TEST_BROKERS: 'embedded' },
};

/** The JSON report for `.ci/run`. */
const reportFile = process.env['TEST_REPORT_FILE'];

export default defineConfig({
  test: {
    reporters: [
      'default',
      './scripts/timing-reporter.mjs',
      ...(reportFile ? [['json', { outputFile: reportFile }] as ['json', object]] : []),
    ],
    // The suites mostly wait for ack waits and processes, so there are more workers than cores.
    maxWorkers: 4,
    experimental: { fsModuleCache: folderWithNest === undefined && appWithPackage === undefined, fsModuleCachePath },
    sequence: { sequencer: process.env['TEST_SHUFFLE'] ? ShuffledFiles : LongestFilesFirst },
    coverage: { provider: 'v8', include: ['lib/**/*.ts'], reporter: ['text-summary', 'json-summary', 'html'] },
    projects: [
      suite('unit', unit),
      suite('contract', contract),
      // The same files, split between `npm test` and the gate.
      suite('unit-quick', { ...unit, exclude: slow.unit }),
      suite('unit-slow', { ...unit, include: slow.unit }),
      suite('contract-quick', { ...contract, exclude: [...notOnEmbedded, ...slow.contract] }),
      suite('contract-slow', { ...contract, include: slow.contract }),
      suite('stores', {
        testTimeout: 120_000,
        include: ['test/stores/**/*.spec.ts', storesAlone],
        env: { TEST_BROKERS: 'embedded' },
      }),
      suite('contract-real', {
        // [STAN-SQL-1]
        testTimeout: isOnSqlStore ? 300_000 : 120_000,
        isolate: false,
        include: ['test/contract/**/*.spec.ts'],
        exclude: [jetStreamOnly, storesAlone, traces],
        env: { TEST_BROKERS: 'real' },
        globalSetup,
      }),
      suite('traces', { testTimeout: 120_000, include: [traces], sequence: { groupOrder: 1 } }),
      suite('sample', { testTimeout: 240_000, include: [sample], env: { TEST_BROKERS: 'embedded' } }),
      suite('e2e', {
        testTimeout: 240_000,
        include: ['test/e2e/**/*.spec.ts', 'sample-app/**/*.spec.ts'],
        exclude: [realServer, sample, course, crashes],
        env: { TEST_BROKERS: 'embedded' },
      }),
      suite('course', { testTimeout: 240_000, include: [course], env: { TEST_BROKERS: 'embedded' } }),
      suite('crashes', { testTimeout: 240_000, include: [crashes], env: { TEST_BROKERS: 'embedded' } }),
      suite('e2e-real', {
        testTimeout: 240_000,
        include: [
          'test/e2e/**/*.real.spec.ts',
          'test/e2e/service-processes.spec.ts',
          'test/e2e/sample-app/observability.spec.ts',
        ],
        exclude: longRuns,
        env: { TEST_BROKERS: 'real' },
      }),
      // Separate projects, so that the STAN suites can run without JetStream.
      suite('contract-jetstream', {
        testTimeout: 120_000,
        isolate: false,
        include: ['test/contract/**/*.spec.ts'],
        exclude: [realServer, storesAlone],
        env: { TEST_BROKERS: 'jetstream' },
      }),
      suite('contract-embedded-jetstream', {
        testTimeout: 120_000,
        isolate: false,
        include: ['test/contract/**/*.spec.ts'],
        exclude: [realServer, storesAlone],
        env: { TEST_BROKERS: 'embedded-jetstream' },
      }),
      suite('embedded-jetstream-short', {
        testTimeout: 120_000,
        isolate: false,
        include: embeddedJetStreamShort,
        exclude: [realServer, storesAlone],
        env: { TEST_BROKERS: 'embedded-jetstream' },
      }),
      suite('faults-jetstream', {
        testTimeout: 300_000,
        isolate: false,
        include: ['test/faults/**/*.spec.ts'],
        exclude: [realServer, ...withoutBrokerRows],
        env: { TEST_BROKERS: 'jetstream' },
      }),
      suite('faults', {
        testTimeout: 300_000,
        isolate: false,
        exclude: longRuns,
        env: stanBrokers,
        globalSetup,
      }),
      suite('faults-embedded-short', {
        testTimeout: 300_000,
        include: ['test/faults/publish-outage.spec.ts'],
        env: { TEST_BROKERS: 'embedded' },
      }),
      suite('long', { testTimeout: 300_000, include: longRuns, env: stanBrokers }),
      suite('released', { testTimeout: 120_000, isolate: false }),
      suite('foreign-clients', { testTimeout: 240_000, fileParallelism: false, env: stanBrokers }),
      suite('stress', { testTimeout: 1_200_000, fileParallelism: false, env: stanBrokers }),
    ],
  },
});
