// The ledger of delayed events during an operator's routine: more replicas, a full store, a backup, an upgrade.
// It installs the `nats` tool and nats-server 2.14 with Go. test/faults has the ledger for lost leaders.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { installProgram } from '../../scripts/install-program.mjs';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { upTo } from '../support/contract.js';
import {
  connectOperator,
  DelayedLedger,
  fillStore,
  ledgerSubjects,
  productionOptions,
  startCluster,
  toBroker,
} from '../support/delayed-ledger.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { eventually, quietFor } from '../support/wait.js';

const streamNames = ['later', ...ledgerSubjects];
const patiently = { timeoutMs: 120_000, intervalMs: 250 };

function install(program, version) {
  return installProgram(program, version, join(import.meta.dirname, '../../.cache/programs', `${program}-${version}`));
}

const natsTool = install('nats-cli', '0.5.0');

async function nats([{ url }], ...args) {
  return (await promisify(execFile)(natsTool, ['--no-context', '-s', url, ...args])).stdout;
}

function createFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-ledger-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function startSingle({ config = '' } = {}) {
  return [(await startNatsWithConfig(config)).server];
}

/** The tool can send its first chunk before its server has a route for it. The manual then says to start over. */
async function restore(nodes, name, folder, annotate) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await nats(nodes, 'backup', 'restore', 'stream', join(folder, name), '--replicas', '3');
    } catch (error) {
      if (attempt === 5 || !String(error).includes('no responders')) throw error;
      await annotate(`the restore of "${name}" got no responders, and is repeated`);
      await eventually(() => nats(nodes, 'stream', 'rm', name, '--force'), patiently);
    }
  }
}

/** Applies the ledger's rule, and expects health to recover. Resolves with the actions that were advised. */
async function expectAllToArrive(ledger, nodes, annotate) {
  const taken = new Set();
  const { actions, summary } = await ledger.settle(toBroker(nodes), async (advice) => {
    const action = /nats stream cluster step-down \w+|restart the server/.exec(advice)?.[0];
    if (action === undefined || taken.has(action)) return undefined;
    taken.add(action);
    if (action.startsWith('nats')) await nats(nodes, ...action.split(' ').slice(1));
    else for (const node of nodes) await node.stop().then(() => node.start());
    return action;
  });
  await annotate(summary);
  expect(ledger.missing.length, ledger.listProblems().join('\n')).toBe(0);
  await eventually(() => expect(ledger.listProblems()).toEqual([]), patiently);
  return actions;
}

it.for([
  ['one instance has', 1],
  ['three instances have', 3],
])('delayed events need no operator after %s raised the replicas', async ([, count], test) => {
  const [nodes, ledger] = [await startCluster(), new DelayedLedger()];
  await ledger.startInstance(toBroker(nodes));
  await ledger.emit(toBroker(nodes), 20_000);
  await Promise.all(upTo(count).map(() => ledger.startInstance(toBroker(nodes, productionOptions))));
  expect(await expectAllToArrive(ledger, nodes, test.annotate)).toEqual([]);
  expect(ledger.instances.flatMap(({ log }) => log).filter(({ text }) => text.includes('step-down'))).toEqual([]);
});

it('delayed events need no operator after a service has raised the replicas of a large stream', async (test) => {
  const [nodes, ledger] = [await startCluster(), new DelayedLedger()];
  const { connection, streams, waitForReplicas } = await connectOperator(nodes);
  await eventually(() => streams.add({ name: 'order', subjects: ['order', 'history'] }), patiently);
  const payload = Buffer.alloc(1_000_000);
  for (let count = 0; count < 1_500; count += 1) await connection.request('history', payload, { timeout: 20_000 });
  await ledger.startInstance(toBroker(nodes));
  await ledger.emit(toBroker(nodes), 30_000);
  const startedAtMs = Date.now();
  await ledger.startInstance(toBroker(nodes, productionOptions));
  await waitForReplicas('order');
  await test.annotate(`the replicas were ready after ${Date.now() - startedAtMs} ms`);
  expect(await expectAllToArrive(ledger, nodes, test.annotate)).toEqual([]);
  expect((await streams.info('order', { subjects_filter: 'history' })).state.subjects).toEqual({ history: 1_500 });
});

it('delayed events arrive or are reported after an operator has raised the replicas', async ({ annotate }) => {
  const [nodes, ledger] = [await startCluster(), new DelayedLedger()];
  await ledger.startInstance(toBroker(nodes));
  await ledger.emit(toBroker(nodes), 15_000);
  for (const stream of streamNames) await nats(nodes, 'stream', 'edit', stream, '--replicas=3', '--force');
  await expectAllToArrive(ledger, nodes, annotate);
});

const accountLimit = `accounts { shop { jetstream { max_file: 60MB }, users: [{ user: shop, password: secret }] } }
no_auth_user: shop`;

it.for([
  ['the store of one server', startSingle, {}, 'jetstream { max_file_store: 20MB }'],
  ['an account on a cluster', startCluster, productionOptions, accountLimit],
])('delayed events arrive or are reported after %s was full', async ([, start, options, config], { annotate }) => {
  const [nodes, ledger] = [await start({ config }), new DelayedLedger()];
  await ledger.startInstance(toBroker(nodes, options));
  await ledger.emit(toBroker(nodes, options), 15_000);
  const purge = await fillStore(nodes);
  await quietFor(4_000);
  await purge();
  await expectAllToArrive(ledger, nodes, annotate);
});

// Full servers of a cluster elect no leaders, so no stream can be purged.
it('delayed events arrive or are reported after the servers of a cluster got more space', async ({ annotate }) => {
  const path = join(createFolder(), 'limit.conf');
  writeFileSync(path, 'jetstream { max_file_store: 20MB }');
  // The server resolves an include against the folder of its configuration, which is also in the temporary folder.
  const nodes = await startCluster({ config: `include "${join('..', relative(tmpdir(), path))}"` });
  const ledger = new DelayedLedger();
  await ledger.startInstance(toBroker(nodes, productionOptions));
  await ledger.emit(toBroker(nodes, productionOptions), 15_000);
  await fillStore(nodes);
  await quietFor(4_000);
  writeFileSync(path, 'jetstream { max_file_store: 100MB }');
  for (const node of nodes) await node.stop().then(() => node.start());
  await expectAllToArrive(ledger, nodes, annotate);
});

it.for([
  ['one server', startSingle, {}],
  ['a cluster', startCluster, productionOptions],
])('delayed events arrive or are reported after a backup of %s is restored', async ([, start, options], test) => {
  const [target, startedAtMs] = [await startCluster(), Date.now()];
  const [nodes, ledger, folder] = [await start(), new DelayedLedger(), createFolder()];
  await ledger.startInstance(toBroker(nodes, options));
  await ledger.instances.pop().close();
  await ledger.emit(toBroker(nodes, options), 15_000);
  const others = (await nats(nodes, 'stream', 'ls', '--all', '--names')).split('\n');
  const names = new Set(['later', ...others.filter((name) => name !== '')]);
  for (const name of names) {
    await nats(nodes, 'backup', 'stream', name, join(folder, name));
    await quietFor(500);
  }
  await Promise.all(nodes.map((node) => node.kill()));
  // A cleanup 30 s after the start of a cluster deletes the consumers of a stream that is being restored.
  await quietFor(Math.max(0, startedAtMs + 40_000 - Date.now()));
  for (const name of [...names].sort()) await restore(target, name, folder, test.annotate);
  const { waitForReplicas } = await connectOperator(target);
  for (const name of names) await waitForReplicas(name);
  await ledger.startInstance(toBroker(target, productionOptions));
  await expectAllToArrive(ledger, target, test.annotate);
});

it('delayed events arrive or are reported after a rolling upgrade from 2.14 to 2.15', async ({ annotate }) => {
  const [nodes, ledger] = [await startCluster({ binary: install('nats', '2.14.5') }), new DelayedLedger()];
  await ledger.startInstance(toBroker(nodes, productionOptions));
  await ledger.emit(toBroker(nodes, productionOptions), 30_000);
  for (const node of nodes) {
    await node.stop();
    node.upgrade();
    await node.start();
    await eventually(async () => (await fetch(`${node.monitoringUrl}/healthz`)).ok, patiently);
    await quietFor(2_000);
  }
  expect(nodes.map(({ log }) => log.findLast((line) => line.includes('Version:')))).toEqual(
    nodes.map(() => expect.stringContaining('2.15')),
  );
  await expectAllToArrive(ledger, nodes, annotate);
});
