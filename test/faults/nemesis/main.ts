// The nemesis runs a publisher and two consumers as processes against a real server, injects a seeded sequence of
// faults, and checks the recorded history: `node scripts/nemesis.mjs --minutes 10 --seed 42`. `--topology
// cluster|ft|behind-nats` uses several servers. `--broker jetstream` uses nats-server, with three replicas in a
// cluster.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { TopologyName } from '../../support/topologies.js';
import { topologyNames } from '../../support/topologies.js';
import { quietFor, withDeadline } from '../../support/wait.js';
import { checkHistory } from './checker.js';
import { excuseServers } from './excuses.js';
import type { Fault } from './faults.js';
import { nextFaults } from './faults.js';
import type { HistoryRecord } from './history.js';
import { consumers, readHistory } from './history.js';
import { between, seededRandom } from './random.js';
import { brokerNames } from './child-settings.js';
import { longestPauses } from './pauses.js';
import { describeCounts, describeOutcome } from './report.js';
import { checkAcks, countAcks } from './sent-acks.js';
import { readIgnoredMembers, readLeaderChanges, ServerRecord } from './server-record.js';
import { Testbed } from './testbed.js';

const say = (line: string) => void process.stdout.write(`${line}\n`);

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '2' },
    seed: { type: 'string' },
    topology: { type: 'string', default: 'single' },
    broker: { type: 'string', default: 'stan' },
  },
});
const minutes = Number(values.minutes);
const seed = Number(values.seed ?? Math.floor(Math.random() * 1_000_000));
const topology = (['single', ...topologyNames] as const).find((name) => name === values.topology);
if (topology === undefined) throw new Error(`usage: --topology single|${topologyNames.join('|')}`);
const broker = brokerNames.find((name) => name === values.broker);
if (broker === undefined) throw new Error(`usage: --broker ${brokerNames.join('|')}`);
if (broker === 'jetstream' && topology !== 'single' && topology !== 'cluster')
  throw new Error('usage: --broker jetstream --topology single|cluster');
if (!(minutes > 0) || !Number.isInteger(seed))
  throw new Error('usage: --minutes <number above 0> --seed <whole number>');

const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-nemesis-'));
say(`nemesis: ${broker}, ${topology}, ${String(minutes)} minutes, seed ${String(seed)}`);

const startedAt = Date.now();
const sinceStart = () => `${((Date.now() - startedAt) / 1_000).toFixed(1).padStart(6)} s`;
const stalls: string[] = [];
const historyFile = join(folder, 'history.jsonl');
const serverRecordFile = join(folder, 'servers.log');
const testbed = await Testbed.create({ historyFile, serverRecordFile, seed, topology, broker });
process.once('exit', () => testbed.killNow());
try {
  await testbed.start();
  await torment(topology);
  say(`${sinceStart()}  faults are over; waiting until everything is handled`);
  await testbed.end();
} catch (error) {
  stalls.push(error instanceof Error ? error.message : String(error));
} finally {
  await testbed.dispose();
}

const changes = await readLeaderChanges(serverRecordFile);
// Leaderless periods come from the server logs, and count like injected faults.
const leaderless: HistoryRecord[] = changes.map((change) => ({
  ...change,
  type: 'fault',
  kind: 'change of the leader',
  targets: ['server'],
}));
const ignored = (await readIgnoredMembers(serverRecordFile)).map(({ client, at, until }): HistoryRecord => {
  const targets = consumers.filter((name) => name === client);
  return { type: 'fault', kind: 'leader ignores acks', targets, at, until };
});
const history = [...(await readHistory(historyFile)), ...leaderless, ...ignored];
const found = checkHistory(history, stalls, {
  storesOnce: broker === 'jetstream',
  resendsAfterFreeze: broker === 'jetstream',
});
const { counts } = found;
// Only the acks of STAN are watched.
const acks = broker === 'stan' ? [checkAcks(history)] : [];
const { checks, excuses } = await excuseServers([...found.checks, ...acks], history, (sequences) =>
  ServerRecord.read(serverRecordFile, sequences),
);
for (const { name, violations } of checks) {
  say(`${violations.length === 0 ? 'ok    ' : 'FAILED'} ${name}`);
  sayFirst(violations);
}
for (const line of describeCounts(counts)) say(line);
say(`acks that left the consumers: ${String(countAcks(history))}`);
if (topology === 'cluster' && broker === 'stan') {
  const [lost, disordered] = [excuses.filter(({ isLoss }) => isLoss), excuses.filter(({ isLoss }) => !isLoss)];
  say(`${String(changes.length)} leaders; violations that the server traces explain:`);
  say(`       ${String(lost.length)} events that a subscription was never sent again`);
  sayFirst(lost.map(({ violation, proof }) => `${violation}: ${proof}`));
  say(`       ${String(disordered.length)} first deliveries that a later leader sent again`);
  sayFirst(disordered.map(({ violation, proof }) => `${violation}: ${proof}`));
}
if (testbed.unfinishedStops > 0) say(`${String(testbed.unfinishedStops)} nodes ignored SIGTERM and were killed`);
const run = `${broker}, ${topology}, ${String(minutes)} min, seed ${String(seed)}`;
for (const line of describeOutcome({ run, counts, pauses: longestPauses(history), excuses })) say(line);
const failed = checks.filter(({ violations }) => violations.length > 0).length;
if (failed === 0) rmSync(folder, { recursive: true, force: true });
else {
  for (const line of testbed.describeOutput()) say(line);
  say(
    `history: ${historyFile}; the same faults again: --broker ${broker} --topology ${topology} --minutes ${String(minutes)} --seed ${String(seed)}`,
  );
}
say(`${String(checks.length - failed)} passed, ${String(failed)} failed`);
process.exitCode = failed === 0 ? 0 : 1;

function sayFirst(lines: readonly string[]): void {
  for (const line of lines.slice(0, 10)) say(`         ${line}`);
  if (lines.length > 10) say(`         and ${String(lines.length - 10)} more`);
}

async function torment(name: TopologyName): Promise<void> {
  const random = seededRandom(seed);
  while (Date.now() - startedAt < minutes * 60_000) {
    // Some rests are long, so that a duplicate during one cannot be attributed to a fault.
    await quietFor(random() < 0.15 ? 12_000 : between(random, 300, 3_000));
    const faults = nextFaults(random, name);
    say(`${sinceStart()}  ${faults.map(({ kind, targets }) => `${kind} ${targets.join()}`).join(' + ')}`);
    await Promise.all(faults.map(inject));
  }
}

async function inject(fault: Fault): Promise<void> {
  const at = Date.now();
  try {
    await withDeadline(fault.inject(testbed), { what: `the end of the fault "${fault.kind}"`, timeoutMs: 180_000 });
  } finally {
    testbed.record({ type: 'fault', kind: fault.kind, targets: fault.targets, until: Date.now() }, at);
  }
}
