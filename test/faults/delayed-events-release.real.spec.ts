// @module-tag starts-first
// Raised replicas and a full store stop delayed events in the server. test/stress has the ledger with more such actions.
import { describe, expect, it } from 'vitest';
import { runAdvice } from '../support/advice.js';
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
import { natsServerDelaySupport, natsServerMinor } from '../support/real-server.js';
import { runCommand } from '../support/run-command.js';
import { eventually, quietFor } from '../support/wait.js';
import { readTable, toPermissions } from './permissions/fixture.js';

const streamNames = ['later', ...ledgerSubjects].sort();
const patiently = { timeoutMs: 90_000, intervalMs: 100 };

describe.skipIf(natsServerMinor() < 15)('raised replicas (needs nats-server 2.15)', { timeout: 240_000 }, () => {
  it('a service that raises the replicas steps down the streams of delayed events, and no others', async () => {
    const [nodes, ledger] = [await startCluster(), new DelayedLedger()];
    const { connection, streams } = await connectOperator(nodes);
    const steppedDown = new Set<string | undefined>();
    connection.subscribe('$JS.API.STREAM.LEADER.STEPDOWN.*', {
      callback: (_, { subject }) => void steppedDown.add(subject.split('.').at(-1)),
    });
    await ledger.startInstance(toBroker(nodes));
    await ledger.emit(toBroker(nodes), 4_000);
    const readLeaders = () => Promise.all(streamNames.map(async (name) => (await streams.info(name)).cluster?.leader));
    const firstLeaders = await eventually(readLeaders, patiently);
    await ledger.startInstance(toBroker(nodes, productionOptions));
    // A starved cluster may elect another leader by itself, which makes the step-down unnecessary.
    await eventually(async () => {
      const leaders = await readLeaders();
      const isKept = (index: number) => (leaders[index] ?? firstLeaders[index]) === firstLeaders[index];
      expect(streamNames.filter((name, index) => isKept(index) && !steppedDown.has(name))).toEqual([]);
    }, patiently);
    expect(streamNames).toEqual(expect.arrayContaining([...steppedDown]));
    await eventually(() => expect(ledger.missing).toEqual([]), patiently);
  });

  it('doctor advises a step-down for the streams of delayed events, and no others', async () => {
    const [nodes, ledger] = [await startCluster(), new DelayedLedger()];
    await ledger.startInstance(toBroker(nodes));
    await ledger.emit(toBroker(nodes), 1_000);
    await eventually(async () => {
      const { out } = await runCommand(toBroker(nodes), 'doctor', '--json');
      const advised = [...out.matchAll(/--replicas 3;[^"]*"nats stream cluster step-down (\w+)/g)];
      expect(advised.map(([, stream]) => stream).sort()).toEqual(streamNames);
    }, patiently);
  });

  it('a service with the documented permissions starts, stays healthy, and logs the commands', async () => {
    const rows = [...readTable('Permissions of every service'), ...readTable('Permissions for features')];
    const users = [
      { user: 'shop', password: 'secret', permissions: toPermissions(rows, '_INBOX', '$JS.API') },
      { user: 'operator', password: 'secret' },
    ];
    const config = `authorization: ${JSON.stringify({ users })}\nno_auth_user: operator`;
    const [nodes, ledger] = [await startCluster({ config }), new DelayedLedger()];
    await ledger.startInstance(toBroker(nodes));
    await ledger.emit(toBroker(nodes), 4_000);
    const connection = { user: 'shop', pass: 'secret' };
    const { log, server } = await ledger.startInstance(toBroker(nodes, productionOptions), { connection });
    const findWarnings = () => log.filter(({ text }) => text.includes('needs a new leader'));
    await eventually(() => expect(findWarnings()).toHaveLength(streamNames.length), patiently);
    await eventually(() => expect(server.problems()).toEqual([]));
    for (const { text } of findWarnings()) await runAdvice(nodes[0]!, text);
    await eventually(() => expect(ledger.missing).toEqual([]), patiently);
  });
});

describe.skipIf(natsServerDelaySupport() !== 'durable')(
  'a full store (needs nats-server 2.14)',
  { timeout: 240_000 },
  () => {
    it('doctor reports the events that fell due while the store was full, until a restart releases them', async () => {
      const { server } = await startNatsWithConfig('jetstream { max_file_store: 10MB }');
      const [broker, ledger] = [toBroker([server]), new DelayedLedger()];
      const findOverdue = async () =>
        JSON.parse((await runCommand(broker, 'doctor', '--json')).out).filter(({ rule }) => rule.startsWith('delayed'));
      await ledger.startInstance(broker);
      await ledger.emit(broker, 12_000);
      const purge = await fillStore([server]);
      await quietFor(3_000);
      await purge();
      await quietFor(27_000);
      const overdue = {
        finding: expect.stringContaining('has not released'),
        remedy: expect.stringContaining('restart'),
      };
      await eventually(async () => expect(await findOverdue()).toContainEqual(expect.objectContaining(overdue)), {
        ...patiently,
        intervalMs: 1_000,
      });
      await server.restart();
      await eventually(() => expect(ledger.missing).toEqual([]), patiently);
      await eventually(async () => expect(await findOverdue()).toEqual([]), { ...patiently, intervalMs: 1_000 });
    });
  },
);
