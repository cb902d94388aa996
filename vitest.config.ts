import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { defineConfig } from 'vitest/config';
import pkg from './package.json' with { type: 'json' };
import LongestFilesFirst from './test/support/longest-files-first.js';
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
 * With `TEST_PACKAGE=APP` all projects test the package installed in the folder APP, as `npm run test:released` does.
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

const isCi = process.env['CI'] === 'true';

/** With `TEST_NEST=FOLDER` the tests use the Nest that is installed there, as `npm run test:nest-versions` does. */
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
  },
});

/** Files that need a real server; `npm test` leaves them out, `npm run test:real` and CI run them. */
const realServer = 'test/**/*.real.spec.ts';

/** The one end-to-end run of `npm test`: both services of the sample as processes, with Postgres. */
const sample = 'test/e2e/sample-app/counting.spec.ts';

/** A minute or two each. CI runs the crashes on a real server for every commit, and on the embedded broker weekly. */
const course = 'test/e2e/course/course.spec.ts';
const crashes = 'test/e2e/sample-app/crashes.spec.ts';

/**
 * They run weekly. In the gate, live-move.spec.ts and commands.spec.ts cover a whole migration and its kills, and the demos
 * run on the embedded broker.
 */
const longRuns = ['test/faults/migrate/whole-move.spec.ts', 'test/e2e/demos/demos.real.spec.ts'];

/**
 * The gate runs every contract test on nats-server, and only these on the embedded JetStream: the rules of the broker
 * itself, and each file with tests that nats-server cannot run. The whole suite runs on it weekly.
 */
const embeddedJetStreamShort = [
  'test/contract/jetstream/**/*.spec.ts',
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

/** Clients in other languages speak only the STAN protocol. Only the real server has a SQL store. */
const isOnSqlStore = process.env['TEST_STORE'] === 'sql';
const stanBrokers = { TEST_BROKERS: isOnSqlStore ? 'real' : 'embedded,real' };

/** Does nothing without `TEST_STORE=sql`. */
const globalSetup = ['test/support/postgres/sql-store.setup.ts'];

/** Fails a file that leaves a timer or a connection of the library open. */
const withLeakCheck = ['reflect-metadata', 'test/support/leak-check.setup.ts'];

/** The JSON report for `.ci/run`. */
const reportFile = process.env['TEST_REPORT_FILE'];

export default defineConfig({
  test: {
    reporters: [
      'default',
      './scripts/slowest-files-reporter.mjs',
      ...(reportFile ? [['json', { outputFile: reportFile }] as ['json', object]] : []),
    ],
    // The suites mostly wait for ack waits and processes, so there are more workers than cores.
    maxWorkers: 4,
    // In .ci/run, all projects and runs share compiled files. Elsewhere that is unsafe: a cached file has its imports
    // resolved, and would miss a change to `exports` in package.json.
    experimental: { fsModuleCache: isCi && folderWithNest === undefined },
    sequence: { sequencer: process.env['TEST_SHUFFLE'] ? ShuffledFiles : LongestFilesFirst },
    coverage: { provider: 'v8', include: ['lib/**/*.ts'], reporter: ['text-summary', 'json-summary', 'html'] },
    projects: [
      suite('unit', {
        testTimeout: 30_000,
        isolate: false,
        setupFiles: [...withLeakCheck, 'test/support/property-seed.setup.ts'],
      }),
      suite('contract', {
        testTimeout: 120_000,
        isolate: false,
        setupFiles: withLeakCheck,
        exclude: [realServer, jetStreamOnly, storesAlone],
        env: { TEST_BROKERS: 'embedded' },
      }),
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
        // These two wait for minutes in real time, and nats-server runs them.
        exclude: [realServer, storesAlone, 'test/contract/jetstream/reconfigured-{online,offline}.spec.ts'],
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
      suite('long', { testTimeout: 300_000, include: longRuns, env: stanBrokers }),
      suite('released', { testTimeout: 120_000, isolate: false }),
      suite('foreign-clients', { testTimeout: 240_000, fileParallelism: false, env: stanBrokers }),
      suite('stress', { testTimeout: 1_200_000, fileParallelism: false, env: stanBrokers }),
    ],
  },
});
