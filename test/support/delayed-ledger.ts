// A ledger of delayed events, for tests in which an operator changes the servers while events fall due.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect } from 'vitest';
import { cleanUpAfterTest } from './cleanup.js';
import { listenerFor, upTo } from './contract.js';
import { startJetStreamCluster } from './jetstream-topologies.js';
import type { RealServer } from './real-server.js';
import { runCommand } from './run-command.js';
import { startStanApp, startStanClient } from './stan-app.js';
import type { StanApp } from './stan-app.js';
import { eventually, quietFor } from './wait.js';

/** Each is also the name of its stream. */
export const ledgerSubjects = ['cart', 'order', 'ticket'];
export const productionOptions = { stream: { replicas: 3 }, existing: 'update' } as const;

const patiently = { timeoutMs: 120_000, intervalMs: 100 };

/** By default its streams get one replica, so that a test can raise them. */
export function toBroker(nodes: readonly RealServer[], options: object = { stream: { replicas: 1 } }) {
  const url = nodes.map((node) => node.url).join(',');
  return { url, clusterId: 'none', driver: jetstream(options), cliEnv: { NATS_DRIVER: 'jetstream' } };
}

export async function connectOperator(nodes: readonly RealServer[]) {
  const servers = nodes.map(({ url }) => url);
  const connection = await connect({ servers, maxReconnectAttempts: -1, reconnectTimeWait: 100 });
  cleanUpAfterTest(() => connection.close());
  const { streams } = await jetstreamManager(connection, { checkAPI: false });
  const waitForReplicas = (stream: string) =>
    eventually(async () => {
      const { cluster } = await streams.info(stream);
      expect(cluster).toMatchObject({ leader: expect.any(String), replicas: [{ current: true }, { current: true }] });
      expect(cluster).not.toHaveProperty('desired');
    }, patiently);
  return { connection, streams, waitForReplicas };
}

/** Resolves once the cluster can place three replicas. It has a leader before it has seen all its servers. */
export async function startCluster(options = {}): Promise<readonly RealServer[]> {
  const { nodes } = await startJetStreamCluster('none', options);
  const { streams, waitForReplicas } = await connectOperator(nodes);
  await eventually(() => streams.add({ name: 'probe', num_replicas: 3 }), patiently);
  await waitForReplicas('probe');
  await streams.delete('probe');
  return nodes;
}

/** Publishes to a new stream until the server has no space left. Resolves with a function that purges that stream. */
export async function fillStore(nodes: readonly RealServer[]): Promise<() => Promise<unknown>> {
  const { connection, streams } = await connectOperator(nodes);
  await streams.add({ name: 'audit', subjects: ['audit'], num_replicas: nodes.length });
  const isStored = (bytes: number) =>
    connection.request('audit', Buffer.alloc(bytes), { timeout: 5_000 }).then(
      (reply) => reply.json<{ error?: object }>().error === undefined,
      () => false,
    );
  for (const bytes of [500_000, 10_000, 100]) while (await isStored(bytes));
  return () => eventually(() => streams.purge('audit'), patiently);
}

export class DelayedLedger {
  readonly instances: StanApp[] = [];
  private readonly acknowledged: string[] = [];
  private readonly sequencesById = new Map<string, Set<number>>();
  private lastDueAtMs = 0;

  get missing(): string[] {
    return this.acknowledged.filter((id) => !this.sequencesById.has(id));
  }

  async startInstance(broker: ReturnType<typeof toBroker>, server = {}): Promise<StanApp> {
    const record = (id, context) =>
      void this.sequencesById.set(id, (this.sequencesById.get(id) ?? new Set()).add(context.getSequence()));
    const controllers = ledgerSubjects.map((subject) => listenerFor(subject, {}, record));
    const instance = await startStanApp({ broker, controllers, server: { service: 'shop', ...server } });
    this.instances.push(instance);
    return instance;
  }

  /** Emits 20 events for each second of `durationMs`, which fall due in another order. Resolves when the first are due. */
  async emit(broker: ReturnType<typeof toBroker>, durationMs: number): Promise<void> {
    const client = await startStanClient(broker);
    const emit = async (subject: string, atMs: number) => {
      const id = `${subject}-${atMs}`;
      await client.emitAsync(subject, id, { at: new Date(atMs) });
      this.acknowledged.push(id);
      this.lastDueAtMs = Math.max(this.lastDueAtMs, atMs);
    };
    for (const subject of ledgerSubjects) await emit(subject, Date.now());
    const [count, fromMs] = [durationMs / 50, Date.now() + 2_000];
    await Promise.all(
      upTo(count).map((index) => emit(ledgerSubjects[index % 3]!, fromMs + ((index * 37) % count) * 50)),
    );
    await client.close();
    await quietFor(Math.max(0, fromMs - Date.now()) + 500);
  }

  /**
   * The rule: every event arrives, or health and `doctor` report it within 90 s and it arrives after the advised action.
   * `follow` gets each advice, and returns the action that it has taken, if the advice has one.
   */
  async settle(
    broker: ReturnType<typeof toBroker>,
    follow: (advice: string) => Promise<string | undefined>,
  ): Promise<{ readonly actions: string[]; readonly summary: string }> {
    await quietFor(Math.max(0, this.lastDueAtMs - Date.now()));
    const actions: string[] = [];
    let heldCount = 0;
    for (let sinceMs = Date.now(); this.missing.length > 0 && Date.now() - sinceMs < 90_000;) {
      await quietFor(500);
      for (const advice of await this.findAdvice(broker)) {
        const { length } = this.missing;
        const action = await follow(advice);
        if (action === undefined || actions.includes(action)) continue;
        actions.push(action);
        heldCount = Math.max(heldCount, length);
        sinceMs = Date.now();
      }
    }
    const duplicated = [...this.sequencesById.values()].filter(({ size }) => size > 1).length;
    const counts = `${this.acknowledged.length} acknowledged, ${heldCount} reported, ${this.missing.length} undelivered`;
    return { actions, summary: [`${counts}, ${duplicated} duplicated`, ...actions].join('; ') };
  }

  listProblems(): string[] {
    return this.instances.flatMap(({ server }) => server.problems());
  }

  /** The advice that both health and `doctor` give. */
  private async findAdvice(broker: ReturnType<typeof toBroker>): Promise<string[]> {
    const problems = this.listProblems().filter((problem) => problem.startsWith('delayed events'));
    if (problems.length === 0) return [];
    const findings = JSON.parse((await runCommand(broker, 'doctor', '--json')).out || '[]');
    const remedies = findings.flatMap(({ rule, remedy }) => (rule === 'delayed-events-undelivered' ? [remedy] : []));
    return [...new Set<string>(remedies)].filter((remedy) => problems.some((problem) => problem.includes(remedy)));
  }
}
