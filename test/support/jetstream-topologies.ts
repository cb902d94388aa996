// JetStream topologies for the nemesis: one server, or a cluster with three replicas per stream.
import { appendFileSync } from 'node:fs';
import { fresh } from './fresh.js';
import { createJetStreamMonitor } from './jetstream-broker.js';
import type { BrokerMonitor } from './monitoring.js';
import type { RealServer } from './real-server.js';
import { startRealServer } from './real-server.js';
import type { Topology } from './topologies.js';
import { Mesh } from './topologies.js';
import { eventually } from './wait.js';

/** Its monitor queries all servers, since each knows only the streams and consumers that it leads. */
export interface JetStreamTopology extends Topology {
  readonly facts: BrokerMonitor;
}

export async function startJetStreamSingle(): Promise<JetStreamTopology> {
  const server = await startRealServer({ kind: 'jetstream' });
  return {
    name: 'single',
    clusterId: server.clusterId,
    nodes: [server],
    entrances: [server],
    leader: () => Promise.resolve(server),
    partition: undefined,
    heal: () => undefined,
    facts: createJetStreamMonitor(() => [server.monitoringUrl]),
  };
}

/** Starts a three-node cluster, and resolves once it has a leader. `config` is added to each server's configuration. */
export async function startJetStreamCluster(
  subject: string,
  { config = '', binary }: { readonly config?: string; readonly binary?: string } = {},
): Promise<JetStreamTopology> {
  const names = ['a', 'b', 'c'] as const;
  const mesh = await Mesh.create(names.length, { isFull: true });
  const nodes = await Promise.all(
    names.map((name, index) => {
      const path = mesh.configOf(index);
      appendFileSync(path, config);
      return startRealServer({ kind: 'jetstream', binary, args: ['-c', path, '--name', name] });
    }),
  );
  const nodeOf = (name: string | undefined): RealServer | undefined => nodes.find((_, index) => names[index] === name);
  const leader = async (): Promise<RealServer> =>
    eventually(async () => nodeOf(await leaderOf(nodes, subject)) ?? false, {
      what: 'a leader',
      timeoutMs: 60_000,
      intervalMs: 25,
    });
  await leader();
  return {
    name: 'cluster',
    clusterId: fresh('cluster'),
    nodes,
    entrances: nodes,
    leader,
    partition: (node) => mesh.cutOff(nodes.indexOf(node)),
    heal: () => mesh.heal(),
    closeNetwork: () => mesh.close(),
    facts: createJetStreamMonitor(() =>
      nodes.filter((node) => node.isRunning()).map(({ monitoringUrl }) => monitoringUrl),
    ),
  };
}

interface Jsz {
  readonly meta_cluster?: { readonly leader?: string };
  readonly account_details?: readonly {
    readonly stream_detail?: readonly {
      readonly config?: { readonly subjects?: readonly string[] };
      readonly cluster?: { readonly leader?: string };
    }[];
  }[];
}

/** The leader of the subject's stream, or the meta leader if there is no stream, according to the majority. */
async function leaderOf(nodes: readonly RealServer[], subject: string): Promise<string | undefined> {
  const votes = new Map<string, number>();
  for (const node of nodes.filter((one) => one.isRunning())) {
    const name = await leaderSeenBy(node, subject);
    if (name !== undefined) votes.set(name, (votes.get(name) ?? 0) + 1);
  }
  const [most] = [...votes].sort(([, one], [, other]) => other - one);
  return most !== undefined && most[1] * 2 > nodes.length ? most[0] : undefined;
}

async function leaderSeenBy(node: RealServer, subject: string): Promise<string | undefined> {
  const url = `${node.monitoringUrl}/jsz?streams=1&config=1`;
  try {
    const response = (await (await fetch(url, { signal: AbortSignal.timeout(500) })).json()) as Jsz;
    const streams = (response.account_details ?? []).flatMap((account) => account.stream_detail ?? []);
    const stream = streams.find(({ config }) => config?.subjects?.includes(subject));
    return stream === undefined ? response.meta_cluster?.leader : stream.cluster?.leader;
  } catch {
    // The node is starting or frozen.
    return undefined;
  }
}
