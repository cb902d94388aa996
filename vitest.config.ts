// One project for each folder of test/ and kind of server. `npm test` runs with `--mode quick`, and `--mode slow`
// runs what it leaves out. TEST_SCOPE=gate leaves out the weekly files. The files' tags are in test/support/tags.ts.
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ProjectConfig } from 'vitest/node';
import { defineConfig } from 'vitest/config';
import pkg from './package.json' with { type: 'json' };
import { useDependenciesFrom, usePackageFrom } from './test/support/installed-packages.js';
import LongestFilesFirst from './test/support/longest-files-first.js';
import ShuffledFiles from './test/support/shuffled-files.js';
import { findSlowFiles } from './test/support/slow-files.js';

// Set by scripts/test-released.mjs, scripts/test-with-dependencies.mjs and .ci/run.
const { TEST_PACKAGE: appWithPackage, TEST_DEPENDENCIES: otherVersions, TEST_REPORT_FILE: reportFile } = process.env;

/**
 * The tests import the library by its public names, from source. Vitest passes `ssr.resolve.conditions` to Node, which
 * adds `import` or `require` itself. With `import` listed there, pg would get pg-pool's ES module and fail.
 */
const source = 'nestjs-stan:source';
const fromSource = {
  resolve: { conditions: [source, 'node', 'import', 'module', 'default'] },
  ssr: { resolve: { conditions: [source, 'node', 'default'], externalConditions: [source, 'node'] } },
  // Vite's own pattern leaves `.cts` out.
  oxc: { include: /\.([cm]?ts|[jt]sx)$/ },
};

/** Vitest's cache key misses `exports` and the compiler options, so the folder's name covers them. */
const compilerInputs = JSON.stringify(pkg.exports) + readFileSync(join(import.meta.dirname, 'tsconfig.json'), 'utf8');
const fsModuleCachePath = join(import.meta.dirname, '.cache', 'vitest', hash('sha1', compilerInputs).slice(0, 12));

/**
 * By default a worker spends a fifth of its CPU time on optimizing code that hardly runs again. This flag of V8 makes it wait
 * longer; later versions of Node reject it.
 */
const execArgv = process.versions.node.startsWith('20.') ? ['--interrupt-budget=1000000'] : [];

const needsRealServer = '**/*.real.spec.ts';
const needsJetStream = 'test/contract/jetstream/**';
const stanBrokers = 'embedded,real';
const leakCheck = 'test/support/leak-check.setup.ts';
const globalSetup = 'test/support/postgres/sql-store.setup.ts';

// A timeout only ends a test that hangs. Without `isolate`, a worker loads Nest and the library once for all its files.
const unit = { folder: 'unit', testTimeout: 60_000, isolate: false };
const contract = { folder: 'contract', testTimeout: 120_000, isolate: false };
const faults = { folder: 'faults', testTimeout: 300_000, isolate: false };
const e2e = { folder: 'e2e', testTimeout: 240_000, isolate: false };

const projects: Record<string, ProjectConfig & { folder: string; broker?: string }> = {
  unit: { ...unit, setupFiles: [leakCheck, 'test/support/property-seed.setup.ts'] },
  contract: { ...contract, exclude: [needsRealServer, needsJetStream], setupFiles: [leakCheck] },
  // The SQL store of `TEST_STORE=sql` needs the longer timeout [STAN-SQL-1].
  'contract-real': { ...contract, broker: 'real', exclude: [needsJetStream], testTimeout: 300_000, globalSetup },
  'contract-jetstream': { ...contract, broker: 'jetstream', exclude: [needsRealServer] },
  'contract-embedded-jetstream': {
    ...contract,
    broker: 'embedded-jetstream',
    exclude: [needsRealServer],
  },
  faults: { ...faults, exclude: [needsRealServer] },
  'faults-real': { ...faults, broker: 'real', globalSetup },
  'faults-jetstream': { ...faults, broker: 'jetstream', exclude: [needsRealServer] },
  e2e: { ...e2e, include: ['{test/e2e,sample-app}/**/*.spec.ts'], exclude: [needsRealServer] },
  'e2e-real': { ...e2e, broker: stanBrokers, include: [`test/e2e/${needsRealServer}`] },
  stores: { folder: 'stores', testTimeout: 120_000, isolate: false },
  // The traces diverge if other tests delay their timers, so they run last.
  differential: { folder: 'differential', testTimeout: 120_000, sequence: { groupOrder: 1 } },
  released: { folder: 'released', testTimeout: 120_000, isolate: false },
  'foreign-clients': { folder: 'foreign-clients', broker: stanBrokers, testTimeout: 240_000, fileParallelism: false },
  stress: { folder: 'stress', broker: stanBrokers, testTimeout: 1_200_000, fileParallelism: false },
};

export default defineConfig(({ mode }) => ({
  test: {
    reporters: ['default', './scripts/timing-reporter.mjs', ...(reportFile ? ['json'] : [])],
    ...(reportFile && { outputFile: reportFile }),
    // The suites mostly wait for ack waits and processes, so there are more workers than cores.
    maxWorkers: 4,
    experimental: { fsModuleCache: !otherVersions && !appWithPackage, fsModuleCachePath },
    sequence: { sequencer: process.env['TEST_SHUFFLE'] ? ShuffledFiles : LongestFilesFirst },
    coverage: { provider: 'v8', include: ['lib/**/*.ts'], reporter: ['text-summary', 'json-summary', 'html'] },
    projects: Object.entries(projects).map(([name, { folder, broker = 'embedded', ...test }]) => ({
      ...(!appWithPackage && fromSource),
      plugins: [
        appWithPackage ? usePackageFrom(appWithPackage) : [],
        otherVersions ? useDependenciesFrom(otherVersions) : [],
      ],
      test: {
        name,
        tags: [{ name: 'slow' }],
        include: [`test/${folder}/**/*.spec.ts`],
        env: { TEST_BROKERS: broker },
        execArgv,
        hookTimeout: 60_000,
        ...test,
        setupFiles: ['reflect-metadata', test.setupFiles ?? []].flat(),
        exclude: [...(test.exclude ?? []), ...(mode === 'quick' ? findSlowFiles() : [])],
      },
    })),
  },
}));
