import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StanBroker } from 'nestjs-stan/broker';
import type { Driver } from '../../../lib/core/driver/driver.js';
import { resolveConnectionOptions } from '../../../lib/core/options/resolve-server.js';
import { driverFor } from '../../../lib/drivers/choose-driver.js';
import { stanOptionNames } from '../../../lib/drivers/stan/stan-option-names.js';
import { jetstream } from 'nestjs-stan/jetstream';
import { copyChannels } from '../../../lib/migrate/copy/copy-channels.js';
import { findCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { withEndpoints } from '../../../lib/migrate/endpoints/open-endpoints.js';
import type { Endpoints } from '../../../lib/migrate/endpoints/endpoints.js';
import { makeCertificate } from '../../support/certificate.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { startRealServer } from '../../support/real-server.js';
import type { RealServer } from '../../support/real-server.js';
import { closeTopology, startTopology } from '../../support/topologies.js';
import type { Topology } from '../../support/topologies.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

export interface MigrationFixtureOptions {
  /** More flags for the real STAN server. */
  readonly args?: readonly string[];
  /** Both servers require TLS and separate credentials. @defaultValue false */
  readonly isSecured?: boolean;
  /** Extra nats-server configuration, such as `jetstream { limits { … } }`. */
  readonly natsConfig?: string;
}

/** The server to migrate from; `cluster` has three nodes. */
export type Source = 'real' | 'embedded' | 'cluster';

interface StanServer {
  readonly url: string;
  readonly monitoringUrl: string | undefined;
  readonly clusterId: string;
  /** Only for a cluster. */
  readonly topology?: Topology;
  close(): Promise<void>;
}

const [stanUser, natsUser, password] = ['stan-user', 'nats-user', 'secret'];

/** The part of the vendor client that is used here. */
interface NativeClient {
  readonly nc: { readonly stream?: { destroy(): void } };
}

/** A STAN server, and the nats-server to migrate to. */
export class MigrationFixture {
  private constructor(
    readonly stan: StanServer,
    readonly nats: RealServer,
    /** The CA of both servers, if they use TLS. */
    readonly caFile: string | undefined,
  ) {}

  static async start(
    source: Source,
    { args = [], isSecured = false, natsConfig }: MigrationFixtureOptions = {},
  ): Promise<MigrationFixture> {
    const clusterId = fresh('cluster');
    const certificate = isSecured ? makeCertificate() : undefined;
    const tls = certificate && ['--tls', '--tlscert', certificate.cert, '--tlskey', certificate.key];
    const own = certificate && ['-secure', '-tls_client_cacert', certificate.cert];
    const loginOf = (user: string) => (isSecured ? ['--user', user, '--pass', password] : []);
    const stan =
      source === 'cluster'
        ? await startStanCluster(args)
        : source === 'real'
          ? await startRealServer({ clusterId, args: [...args, ...(tls ?? []), ...(own ?? []), ...loginOf(stanUser)] })
          : await StanBroker.start({ clusterId, port: 0, monitoringPort: 0, limits: { maxChannels: 0 } });
    const config = natsConfig === undefined ? [] : ['-c', writeConfig(natsConfig)];
    const nats = await startRealServer({ kind: 'jetstream', args: [...config, ...(tls ?? []), ...loginOf(natsUser)] });
    const migration = new MigrationFixture(stan, nats, certificate?.cert);
    cleanUpAfterTest(() => migration.close());
    return migration;
  }

  /** Uses existing servers, which the caller closes. */
  static between({ url, monitoringUrl, clusterId }: RealServer, nats: RealServer): MigrationFixture {
    return new MigrationFixture({ url, monitoringUrl, clusterId, close: () => Promise.resolve() }, nats, undefined);
  }

  /** Includes the credentials, if the server requires them. */
  get stanUrl(): string {
    return this.withLogin(this.stan.url, stanUser);
  }

  get natsUrl(): string {
    return this.withLogin(this.nats.url, natsUser);
  }

  async close(): Promise<void> {
    await Promise.all([this.stan.close(), this.nats.close()]);
  }

  /** Runs one step on new connections, as a command does. */
  run<Result>(work: (endpoints: Endpoints) => Promise<Result>): Promise<Result> {
    const { clusterId: cluster, monitoringUrl: monitoring = '' } = this.stan;
    const { stanUrl: servers, natsUrl: to, connection } = this;
    const options = { servers, cluster, monitoring, to, timeoutMs: 5_000 };
    return withEndpoints({ ...options, connection, toConnection: connection }, work);
  }

  /** Copies all channels, including new ones, until the test ends. */
  async startCopying({ maxBytes }: { readonly maxBytes?: number } = {}): Promise<void> {
    const stopped = new AbortController();
    const ignore = () => undefined;
    const options = {
      once: false,
      replicas: 1,
      maxBytes,
      signal: stopped.signal,
      onProgress: ignore,
      onWarning: ignore,
    };
    const copying = this.run((endpoints) => copyChannels(endpoints, options));
    cleanUpAfterTest(() => {
      stopped.abort();
      return copying;
    });
  }

  /** Waits until the copy has caught up with the channel. */
  async waitUntilCaughtUp(channel: string): Promise<void> {
    await this.run(({ stan, jetstream }) =>
      eventually(
        async () => {
          const last = (await stan.monitoring.channelz(channel))?.last_seq ?? 0;
          return ((await findCopiedStream(jetstream, channel))?.lastSequence ?? -1) >= last;
        },
        { what: `the copy of ${channel}`, timeoutMs: 60_000 },
      ),
    );
  }

  /** Runs one step, and after a delay drops its connections without closing them, as `kill -9` would. */
  async runKilled(work: (endpoints: Endpoints) => Promise<unknown>, afterMs: number): Promise<'killed' | 'done'> {
    const killed = latch();
    const running = this.run(async ({ stan, jetstream }) => {
      const drivers: Driver[] = [];
      const open = async (clientId: string): Promise<Driver> => {
        const driver = await stan.open(clientId);
        drivers.push(driver);
        return driver;
      };
      const done = work({ stan: { ...stan, open }, jetstream }).then(() => 'done' as const);
      const outcome = await Promise.race([done, quietFor(afterMs).then(() => 'killed' as const)]);
      if (outcome === 'done') return outcome;
      killed.open();
      const closed = jetstream.connection.close();
      await Promise.all([closed, ...drivers.map(breakConnection)]);
      await done.catch(() => undefined);
      return outcome;
    });
    // Without connections the step has no further effect, even if it keeps running.
    return Promise.race([running, killed.promise.then(() => quietFor(10_000)).then(() => 'killed' as const)]);
  }

  stanDriver(clientId: string): Promise<Driver> {
    return this.driver(clientId, false);
  }

  jetStreamDriver(clientId: string): Promise<Driver> {
    return this.driver(clientId, true);
  }

  private get connection(): Record<string, unknown> {
    return this.caFile === undefined ? {} : { tls: { ca: readFileSync(this.caFile, 'utf8') } };
  }

  private withLogin(url: string, user: string): string {
    return this.caFile === undefined ? url : url.replace('//', `//${user}:${password}@`);
  }

  private async driver(clientId: string, isJetStream: boolean): Promise<Driver> {
    const options = resolveConnectionOptions(
      {
        clusterId: this.stan.clusterId,
        clientId,
        servers: isJetStream ? this.natsUrl : this.stanUrl,
        connection: this.connection,
        driver: isJetStream ? jetstream() : undefined,
      },
      stanOptionNames,
    );
    const driver = driverFor(options);
    await driver.connect();
    return driver;
  }
}

async function startStanCluster(args: readonly string[]): Promise<StanServer & { readonly topology: Topology }> {
  const topology = await startTopology('cluster', { args });
  const { nodes, clusterId } = topology;
  return {
    topology,
    clusterId,
    close: () => closeTopology(topology),
    url: nodes.map((node) => node.url).join(),
    monitoringUrl: nodes.map((node) => node.monitoringUrl).join(),
  };
}

function writeConfig(text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'migrate-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(join(folder, 'nats.conf'), text);
  return join(folder, 'nats.conf');
}

/** Drops a client's connection as `kill -9` would, so the server still considers its session alive. */
export async function breakConnection(driver: Driver): Promise<void> {
  (driver.native() as NativeClient | undefined)?.nc.stream?.destroy();
  await driver.close();
}

/** Publishes numbered events sequentially. */
export async function publish(driver: Driver, subject: string, count: number): Promise<void> {
  const publishOne = (id: number): Promise<void> =>
    new Promise((resolve, reject) => {
      driver.publish(subject, Buffer.from(String(id)), (error) => (error ? reject(error.cause) : resolve()), '', id);
    });
  await Promise.all(Array.from({ length: count }, (_, index) => publishOne(index)));
}
