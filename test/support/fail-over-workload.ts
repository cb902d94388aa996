import type { ClientStan, ServerStan, StanServerOptions } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { watchConnection } from '../faults/watch.js';
import type { ConnectionWatch } from '../faults/watch.js';
import { listenerFor } from './contract.js';
import { fresh } from './fresh.js';
import type { RealServer } from './real-server.js';
import { startStanApp, startStanClient } from './stan-app.js';
import type { Topology } from './topologies.js';
import { eventually } from './wait.js';

/** Whether a client is connected to the node that is killed, or to one that survives. */
export const nodeRoles = ['dying', 'staying'] as const;
export type NodeRole = (typeof nodeRoles)[number];

const ackWaitMs = 2_000;

/** Quick pings, so that a test need not wait for the defaults. */
export const quickPings = {
  connectTimeoutMs: 1_000,
  pingIntervalMs: 1_000,
  reconnect: { initialDelayMs: 50, maxDelayMs: 500 },
} as const;

interface Member {
  readonly server: ServerStan;
  readonly watch: ConnectionWatch;
  /** How often each event was handled here. */
  readonly handled: Map<string, number>;
}

interface Publisher {
  readonly client: ClientStan;
  readonly watch: ConnectionWatch;
}

export interface FailOverCounts {
  readonly published: number;
  readonly acknowledged: number;
  readonly sentAgain: number;
  readonly rejected: number;
  /** Distinct events that the group has handled. */
  readonly handled: number;
  /** Events that the group has handled more than once. */
  readonly handledTwice: number;
  /** Events that one process has handled twice under the same sequence, which the redelivery guard should prevent. */
  readonly handledTwiceBySequence: number;
  readonly longestPauseMs: number;
}

/** One publisher and one durable queue member on the node that is killed, and another pair on a surviving node. */
export class FailOverWorkload {
  readonly subject = fresh('orders');
  readonly members = new Map<NodeRole, Member>();
  readonly publishers = new Map<NodeRole, Publisher>();
  readonly rejections: unknown[] = [];
  private readonly runs = new Map<string, number>();
  private readonly runsBySequence = new Map<string, number>();
  private readonly resolvedAt: number[] = [];
  private readonly acknowledged = new Set<string>();
  private readonly open = new Set<Promise<void>>();
  private publishedCount = 0;
  private sentAgainCount = 0;
  private timer: NodeJS.Timeout | undefined;

  private constructor(readonly topology: Topology) {}

  /** Connects all clients and services, each with `options`. */
  static async start(topology: Topology, options: Partial<StanServerOptions> = {}): Promise<FailOverWorkload> {
    const workload = new FailOverWorkload(topology);
    const leader = await topology.leader();
    for (const role of nodeRoles) {
      const servers = urlsFor(role, topology, leader);
      const broker = { url: servers[0] ?? '', clusterId: topology.clusterId };
      const common = { ...quickPings, ...options, servers };
      const handled = new Map<string, number>();
      const { server } = await startStanApp({
        broker,
        server: { ...common, subscription: { ...durableQueue('orders'), ackWaitMs, maxInFlight: 256 } },
        controllers: [
          listenerFor(workload.subject, {}, (id: string, context) => {
            workload.handle(role, id, context.getSequence(), handled);
          }),
        ],
      });
      workload.members.set(role, { server, watch: watchConnection(server), handled });
      const client = await startStanClient(broker, common);
      workload.publishers.set(role, { client, watch: watchConnection(client) });
    }
    return workload;
  }

  /** Publishes an event every `everyMs`, alternating between the publishers, until {@link end}. */
  load(everyMs: number): void {
    let turn = 0;
    this.timer = setInterval(() => {
      const role = nodeRoles[turn % nodeRoles.length] ?? 'dying';
      turn += 1;
      this.publish(role);
    }, everyMs);
  }

  publish(role: NodeRole): void {
    const publisher = this.publishers.get(role);
    this.publishedCount += 1;
    const id = `${role}-${this.publishedCount}`;
    const outcome = publisher!.client.emitAsync(this.subject, id).then(
      ({ attempts }) => {
        this.resolvedAt.push(performance.now());
        this.acknowledged.add(id);
        if (attempts > 1) this.sentAgainCount += 1;
      },
      (error: unknown) => void this.rejections.push(error),
    );
    this.open.add(outcome);
    void outcome.finally(() => this.open.delete(outcome));
  }

  get acknowledgedCount(): number {
    return this.acknowledged.size;
  }

  /** Publishes an event through this node, and waits for its ack. */
  async published(role: NodeRole): Promise<void> {
    await this.publishers.get(role)?.client.emitAsync(this.subject, `check-${fresh('x')}`);
  }

  /** Stops the load, and waits until every publish has settled and every acked event is handled. */
  async end(): Promise<FailOverCounts> {
    clearInterval(this.timer);
    await Promise.all(this.open);
    await eventually(
      () => {
        const missing = [...this.acknowledged].filter((id) => !this.runs.has(id));
        if (missing.length > 0) throw new Error(`${missing.length} are missing, such as ${missing[0] ?? ''}`);
      },
      { what: 'all acked events to be handled', timeoutMs: 40_000, intervalMs: 100 },
    );
    return this.counts();
  }

  counts(): FailOverCounts {
    const more = (runs: Map<string, number>): number => [...runs.values()].filter((count) => count > 1).length;
    const gaps = this.resolvedAt.slice(1).map((at, index) => at - (this.resolvedAt[index] ?? at));
    return {
      published: this.publishedCount,
      acknowledged: this.acknowledged.size,
      sentAgain: this.sentAgainCount,
      rejected: this.rejections.length,
      handled: this.runs.size,
      handledTwice: more(this.runs),
      handledTwiceBySequence: more(this.runsBySequence),
      longestPauseMs: Math.round(Math.max(0, ...gaps)),
    };
  }

  private handle(role: NodeRole, id: string, sequence: number, handled: Map<string, number>): void {
    for (const [runs, key] of [
      [this.runs, id],
      [this.runsBySequence, `${role} ${sequence}`],
      [handled, id],
    ] as const)
      runs.set(key, (runs.get(key) ?? 0) + 1);
  }
}

/** Lists the leader or a follower first, and the other servers as fallbacks. */
function urlsFor(role: NodeRole, { entrances }: Topology, leader: RealServer): string[] {
  const [own, others] = [entrances.filter((it) => it === leader), entrances.filter((it) => it !== leader)];
  return (role === 'dying' ? [...own, ...others] : [...others, ...own]).map(({ url }) => url);
}
