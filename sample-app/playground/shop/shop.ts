import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FileStore, StanBroker } from 'nestjs-stan/broker';
import { startKeptPostgres } from './kept-postgres.js';
import { createServiceDatabases } from './service-databases.js';
import { services } from '../../service/service-environment.js';
import type { ServiceName } from '../../service/service-environment.js';
import { isPortFree } from './is-port-free.js';
import { startKeptNatsServer } from './kept-nats-server.js';
import { findNatsServer } from './nats-server.js';
import { Instances } from './instances.js';
import type { ShopOptions } from './shop-options.js';

/** Something that runs for the shop, and what the terminal says about it. */
interface Part {
  readonly url: string;
  readonly note: string;
  stop(): Promise<void>;
}

/** The event bus, with its monitoring page if it has one. */
export interface BusPart extends Part {
  readonly clusterId: string;
  readonly monitoringUrl: string | undefined;
}

/** Everything that `npm start` runs, except the page. */
export interface Shop {
  readonly bus: BusPart;
  readonly database: Part;
  readonly databaseUrls: Readonly<Record<ServiceName, string>>;
  /** Whether the databases were emptied at the start. */
  readonly fresh: boolean;
  readonly instances: Instances;
  /** Stops the instances, then the event bus, then the database. */
  stop(): Promise<void>;
}

/**
 * Starts database, event bus and prepares the instances of both services, in this order. What was started before a step
 * that fails is stopped again.
 */
export async function startShop(options: ShopOptions): Promise<Shop> {
  const started: Part[] = [];
  const stopParts = async () => {
    for (const part of started.splice(0).reverse()) await part.stop();
  };
  try {
    const database = await startDatabase(options);
    started.push(database);
    const bus = await startBus(options);
    started.push(bus);
    const databaseUrls = await createServiceDatabases(services, { url: database.url, fresh: options.fresh });
    const instances = await prepareInstances(options, databaseUrls, bus);
    const stop = async () => {
      await instances.stop();
      await bus.stop();
      await database.stop();
    };
    return { bus, database, databaseUrls, fresh: options.fresh, instances, stop };
  } catch (error) {
    await stopParts();
    throw error;
  }
}

async function startDatabase({ databaseUrl, dataFolder, port, fresh }: ShopOptions): Promise<Part> {
  if (databaseUrl) return { url: databaseUrl, note: 'from DATABASE_URL', stop: () => Promise.resolve() };
  const folder = join(dataFolder, 'postgres');
  const postgres = await startKeptPostgres({ folder, port: await usualPort(5433, port) }).catch((cause: unknown) => {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new Error(`${reason}\nTo use your own Postgres instead of the embedded one, set DATABASE_URL.`, { cause });
  });
  const kept = fresh ? '; empty at each start, unless NATS_URL names a server' : '';
  return { url: postgres.url, note: `embedded, data in ${postgres.folder}${kept}`, stop: () => postgres.stop() };
}

async function startBus(options: ShopOptions): Promise<BusPart> {
  const { natsUrl, natsMonitoringUrl: monitoringUrl, clusterId, port, broker: kind } = options;
  if (natsUrl) return { url: natsUrl, clusterId, monitoringUrl, note: 'from NATS_URL', stop: () => Promise.resolve() };
  if (kind === 'jetstream' && !options.embedded && findNatsServer() !== undefined) {
    const server = await startKeptNatsServer(await usualPort(4222, port));
    return {
      ...server,
      clusterId,
      monitoringUrl: undefined,
      note: 'nats-server with JetStream, in a temporary folder',
    };
  }
  // The dashboard warns of a STAN server that keeps its events in memory.
  const directory = kind === 'stan' ? await mkdtemp(join(tmpdir(), 'shop-events-')) : undefined;
  const broker = await StanBroker.start({
    ...(directory !== undefined && { store: new FileStore({ directory }) }),
    clusterId,
    jetstream: kind === 'jetstream',
    port: await usualPort(4222, port),
    monitoringPort: kind === 'stan' && (await usualPort(8222, port)),
    // The tutorial's values: a dead client is noticed within about 15 s instead of minutes.
    heartbeatIntervalMs: 5_000,
    heartbeatTimeoutMs: 5_000,
    maxFailedHeartbeats: 2,
  });
  return {
    url: broker.url,
    clusterId,
    monitoringUrl: broker.monitoringUrl,
    note: kind === 'jetstream' ? 'embedded JetStream, in memory' : 'embedded, in a temporary folder',
    async stop() {
      await broker.close();
      if (directory !== undefined) await rm(directory, { recursive: true, force: true });
    },
  };
}

function prepareInstances(options: ShopOptions, databaseUrls: Shop['databaseUrls'], bus: BusPart): Promise<Instances> {
  const firstPorts = { tickets: options.port + 10, orders: options.port + 20 };
  return Instances.prepare({
    count: options.instances,
    natsUrl: bus.url,
    clusterId: options.clusterId,
    monitoringUrl: bus.monitoringUrl,
    databaseUrls,
    portFor: (service, index) => usualPort(firstPorts[service] + index, options.port),
  });
}

/**
 * The usual port if it is free, or else 0, so that the server picks one when it starts: a port picked here could be taken
 * by then. If the page takes any free port, so does everything else.
 */
async function usualPort(usual: number, pagePort: number): Promise<number> {
  return pagePort !== 0 && usual <= 65_535 && (await isPortFree(usual)) ? usual : 0;
}
