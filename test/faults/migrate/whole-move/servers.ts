import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { fresh } from '../../../support/fresh.js';
import { startJetStreamCluster } from '../../../support/jetstream-topologies.js';
import type { RealServer } from '../../../support/real-server.js';
import { startRealServer } from '../../../support/real-server.js';
import { closeTopology, startTopology } from '../../../support/topologies.js';
import type { Topology } from '../../../support/topologies.js';
import { quietFor } from '../../../support/wait.js';
import { MigrationFixture } from '../fixture.js';

/** The broker that a service or a publisher uses. */
export type Side = 'stan' | 'jetstream';

/** The servers of both brokers; `cluster` has three each. */
export type Layout = 'real' | 'embedded' | 'cluster';

/** A kill and restart of a server. Times are from `performance.now()`. */
export interface Kill {
  readonly side: Side;
  readonly at: number;
  readonly isOneOfSeveral: boolean;
  /** When clients were served again. */
  backAt: number;
}

interface ServerGroup {
  readonly urls: readonly string[];
  readonly monitoringUrls: readonly string[];
  /** Returns the server to kill. An embedded broker has none, since it runs in this process. */
  readonly leader: (() => Promise<RealServer>) | undefined;
  readonly clusterId: string;
}

/** The source and target servers of a migration. */
export class MoveServers {
  readonly kills: Kill[] = [];
  /** Kills are serialized, because a cluster survives the loss of only one server. */
  private lastKill: Promise<void> = Promise.resolve();

  private constructor(private readonly groups: Readonly<Record<Side, ServerGroup>>) {}

  /** `args`: more flags for the STAN servers. */
  static async start(layout: Layout, args: readonly string[]): Promise<MoveServers> {
    const [stan, jetstream] = await Promise.all([
      layout === 'embedded' ? startEmbedded() : startReal(layout, args),
      layout === 'cluster' ? ofTopology(await startJetStreamCluster(fresh('none'))) : startSingle(),
    ]);
    return new MoveServers({ stan, jetstream });
  }

  /** Runs the migration steps. */
  get migration(): MigrationFixture {
    const [stan, nats] = (['stan', 'jetstream'] as const).map((side) => {
      const { clusterId, urls, monitoringUrls } = this.groups[side];
      return { clusterId, url: urls.join(), monitoringUrl: monitoringUrls.join() } as RealServer;
    });
    return MigrationFixture.between(stan as RealServer, nats as RealServer);
  }

  /** Options of a service or a publisher. */
  connectionTo(side: Side) {
    const { urls: servers, clusterId } = this.groups[side];
    const reconnect = { initialDelayMs: 50, maxDelayMs: 500 };
    return { servers: [...servers], clusterId, reconnect, ...(side === 'jetstream' && { driver: jetstream() }) };
  }

  canKill(side: Side): boolean {
    return this.groups[side].leader !== undefined;
  }

  hasElectedOnStanSince(time: number): boolean {
    return this.kills.some(({ side, isOneOfSeveral, backAt }) => side === 'stan' && isOneOfSeveral && backAt > time);
  }

  /** Kills the server, or the cluster's leader, and restarts it after a delay. */
  kill(side: Side, awayMs: number): Promise<void> {
    this.lastKill = this.lastKill.then(() => this.killNow(side, awayMs));
    return this.lastKill;
  }

  private async killNow(side: Side, awayMs: number): Promise<void> {
    const { leader, urls } = this.groups[side];
    const server = await leader?.();
    if (leader === undefined || server === undefined) return;
    const kill = { side, at: performance.now(), isOneOfSeveral: urls.length > 1, backAt: Infinity };
    this.kills.push(kill);
    await server.kill();
    await quietFor(awayMs);
    await server.start();
    await leader();
    kill.backAt = performance.now();
  }
}

async function startEmbedded(): Promise<ServerGroup> {
  const clusterId = fresh('cluster');
  const broker = await StanBroker.start({ clusterId, port: 0, monitoringPort: 0, limits: { maxChannels: 0 } });
  cleanUpAfterTest(() => broker.close());
  return { clusterId, urls: [broker.url], monitoringUrls: [broker.monitoringUrl ?? ''], leader: undefined };
}

async function startReal(layout: 'real' | 'cluster', args: readonly string[]): Promise<ServerGroup> {
  return ofTopology(await startTopology(layout === 'real' ? 'single' : 'cluster', { args }));
}

async function startSingle(): Promise<ServerGroup> {
  const server = await startRealServer({ kind: 'jetstream' });
  const { url, monitoringUrl, clusterId } = server;
  return { clusterId, urls: [url], monitoringUrls: [monitoringUrl], leader: () => Promise.resolve(server) };
}

function ofTopology(topology: Topology): ServerGroup {
  cleanUpAfterTest(() => closeTopology(topology));
  const { clusterId, nodes, leader } = topology;
  return {
    clusterId,
    urls: nodes.map(({ url }) => url),
    monitoringUrls: nodes.map(({ monitoringUrl }) => monitoringUrl),
    leader,
  };
}
