import { isProbe } from '../../../lib/stan-monitoring/monitored-channels.js';
import { startJetStreamCluster, startJetStreamSingle } from '../../support/jetstream-topologies.js';
import type { BrokerMonitor } from '../../support/monitoring.js';
import { createStanMonitor } from '../../support/monitoring.js';
import type { RealServer } from '../../support/real-server.js';
import type { TcpProxy } from '../../support/tcp-proxy.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import type { Topology, TopologyName, TopologyOptions } from '../../support/topologies.js';
import { closeTopology, startTopology } from '../../support/topologies.js';
import { eventually } from '../../support/wait.js';
import { Child } from './child.js';
import type { Consumer } from './history.js';
import { consumers, openHistory } from './history.js';
import { openServerRecord, traceFlags } from './server-record.js';
import type { BrokerName } from './child-settings.js';

export type ChildName = Consumer | 'publisher';
const childNames: readonly ChildName[] = [...consumers, 'publisher'];

const subject = 'orders';

export interface TestbedOptions {
  readonly historyFile: string;
  /** For the traces of a cluster's servers. */
  readonly serverRecordFile: string;
  readonly seed: number;
  readonly topology: TopologyName;
  readonly broker: BrokerName;
}

/** The servers and processes of a run. Each process connects through its own proxy. */
export class Testbed {
  readonly facts: BrokerMonitor;
  /** How many nodes ignored SIGTERM and had to be killed. */
  unfinishedStops = 0;
  private leader: RealServer;

  private constructor(
    readonly topology: Topology,
    readonly server: RealServer,
    private readonly proxies: ReadonlyMap<ChildName, TcpProxy>,
    private readonly children: ReadonlyMap<ChildName, Child>,
    readonly record: ReturnType<typeof openHistory>,
    facts?: BrokerMonitor,
  ) {
    this.leader = server;
    this.facts = facts ?? createStanMonitor(() => this.leader.monitoringUrl);
  }

  /** Starts only the servers and proxies. */
  static async create(options: TestbedOptions): Promise<Testbed> {
    const { historyFile, serverRecordFile, seed, topology: name, broker } = options;
    const record = openHistory(historyFile);
    const heartbeat = { interval: '2s', timeout: '1s', failCount: 3 };
    const keep = openServerRecord(serverRecordFile);
    const takeLine: TopologyOptions['takeLine'] = (line, server) => keep(line, server.port);
    const isCluster = name === 'cluster';
    const jetStream =
      broker === 'jetstream' && (await (isCluster ? startJetStreamCluster(subject) : startJetStreamSingle()));
    const topology =
      jetStream || (await startTopology(name, { heartbeat, ...(isCluster && { args: traceFlags, takeLine }) }));
    const { entrances, clusterId } = topology;
    const proxies = new Map<ChildName, TcpProxy>();
    const children = new Map<ChildName, Child>();
    for (const name of childNames) {
      const childIndex = childNames.indexOf(name);
      const proxy = await startTcpProxy(() => entranceFor(childIndex, entrances).port);
      proxies.set(name, proxy);
      const common = {
        url: proxy.url,
        clusterId,
        subject,
        historyFile,
        broker,
        replicas: isCluster ? 3 : 1,
      } as const;
      const childSeed = seed * 7_919 + 1_000 * childIndex;
      children.set(name, new Child({ ...common, process: name, seed: childSeed }, record));
    }
    const server = await topology.leader();
    return new Testbed(topology, server, proxies, children, record, jetStream ? jetStream.facts : undefined);
  }

  /** Starts all processes; resolves when every one is connected. */
  async start(): Promise<void> {
    for (const [index, entrance] of this.topology.entrances.entries())
      await this.recordServer(index === 0 ? 'lost' : 'kept', entrance);
    // The publisher starts last, so that the durables exist before its first event.
    for (const name of childNames) await this.startChild(name);
  }

  child(name: ChildName): Child {
    return present(this.children.get(name));
  }

  proxy(name: ChildName): TcpProxy {
    return present(this.proxies.get(name));
  }

  async startChild(name: ChildName): Promise<void> {
    this.child(name).start();
    await this.child(name).waitForOutput('ready', 40_000);
  }

  /** Kills the server, and restarts it once `away` has resolved. */
  async restartServer(state: 'kept' | 'lost', away: () => Promise<void>): Promise<void> {
    await this.server.kill();
    this.record({ type: 'serverGone' });
    await away();
    await this.server.restart({ state });
    await this.recordServer(state, this.server);
  }

  /** Stops one node, and restarts it with its state once `away` has resolved. */
  async restartNode(node: RealServer, how: 'kill' | 'stop', away: () => Promise<void>): Promise<void> {
    // A cluster node may hang during shutdown [STAN-FO-7]. In other topologies that is a failure.
    const stopOptions = this.topology.name === 'cluster' ? { killAfterMs: 10_000 } : {};
    if (how === 'kill') await node.kill();
    else if (!(await node.stop(stopOptions))) this.unfinishedStops += 1;
    await away();
    await node.start();
    if (this.topology.entrances.includes(node)) await this.recordServer('kept', node);
    await this.topology.leader();
  }

  /** Pauses the publisher until the server confirms that everything was delivered and acked, and records that. */
  async drain(): Promise<void> {
    this.child('publisher').command('pause');
    await this.child('publisher').waitForOutput('paused', 30_000);
    await this.whenDrained();
    this.child('publisher').command('resume');
  }

  /** Shuts everything down gracefully, and fails if a process does not exit. */
  async end(): Promise<void> {
    this.child('publisher').command('end');
    await this.child('publisher').waitForOutput('closed', 30_000);
    await this.whenDrained();
    for (const name of consumers) {
      this.child(name).command('end');
      await this.child(name).waitForOutput('closed', 30_000);
    }
    await Promise.all(childNames.map((name) => this.child(name).exited()));
    // A close without a leader is reported as unconfirmed. The server drops that client once its heartbeats fail.
    const isUnconfirmed = childNames.some((name) =>
      this.child(name).output.some((line) => line.includes('did not confirm the close of the session')),
    );
    // For unknown reasons, a cluster once kept a publisher that had reported no unconfirmed close. Heartbeats remove it
    // too.
    const mayLinger = isUnconfirmed || this.topology.name === 'cluster';
    await eventually(() => this.checkNoClientLeft(), {
      what: 'the server to drop all closed clients',
      timeoutMs: mayLinger ? 30_000 : 100,
      intervalMs: 100,
    });
  }

  private async checkNoClientLeft(): Promise<void> {
    this.leader = await this.topology.leader();
    const left = await this.facts.clientIds();
    if (left.length > 0) throw new Error(`the server still knows ${left.join(', ')} after all have closed`);
  }

  /** The last lines of every process, for a failure. */
  describeOutput(): string[] {
    const ofChildren = [...this.children.values()].flatMap(({ name, output }) => [`--- ${name}`, ...output]);
    return [...ofChildren, ...this.topology.nodes.map((node) => node.describeLog(40))];
  }

  /** Kills what still runs and removes the server's files. */
  async dispose(): Promise<void> {
    this.killNow();
    await closeTopology(this.topology);
    for (const proxy of this.proxies.values()) await proxy.close();
  }

  /** Synchronous, for the exit handler, so that no child outlives this process. */
  killNow(): void {
    for (const child of this.children.values()) child.signal('SIGKILL');
  }

  private async whenDrained(): Promise<void> {
    await eventually(() => this.checkDrained(), {
      what: 'everything to be handled',
      timeoutMs: 90_000,
      intervalMs: 100,
    });
  }

  private async checkDrained(): Promise<void> {
    this.leader = await this.topology.leader();
    const at = Date.now();
    const channel = await this.facts.channel(subject);
    // JetStream keeps the ephemeral consumer of a killed process for a while, but nothing reads from it. STAN keeps
    // a probe until its session ends if a partition has dropped the close request.
    const subscriptions = (channel?.subscriptions ?? []).filter(
      (subscription) => subscription.is_durable || !(subscription.is_offline || isProbe(subscription)),
    );
    const group = subscriptions.filter(({ queue_name }) => queue_name);
    const ofOne = subscriptions.filter(({ queue_name }) => !queue_name);
    const groupSent = Math.max(0, ...group.map(({ last_sent }) => last_sent));
    const upToDate = (sent: number) => sent === channel?.last_seq;
    const drained =
      ofOne.length === 2 * consumers.length &&
      ofOne.every(({ last_sent }) => upToDate(last_sent)) &&
      upToDate(groupSent) &&
      subscriptions.every(({ pending_count }) => pending_count === 0);
    if (!drained) throw new Error(`the server reports ${JSON.stringify(channel)}`);
    this.record({ type: 'drained' }, at);
  }

  private async recordServer(state: 'kept' | 'lost', entrance: RealServer): Promise<void> {
    const about = (await (await fetch(`${entrance.monitoringUrl}/varz`)).json()) as { server_id: string };
    this.record({ type: 'server', server: about.server_id, state });
  }
}

function present<T>(value: T | undefined): T {
  if (value === undefined) throw new Error('no such process');
  return value;
}

/** Each process uses a different NATS server, and falls back to the next one while that is down. */
function entranceFor(childIndex: number, entrances: readonly RealServer[]): RealServer {
  const inOrder = entrances.map((_, index) => entrances[(childIndex + index) % entrances.length]);
  return present(inOrder.find((entrance) => entrance?.isRunning()) ?? inOrder[0]);
}
