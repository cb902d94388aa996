import { NestFactory } from '@nestjs/core';
import type { INestMicroservice } from '@nestjs/common';
import { randomUUID } from 'node:crypto';
import { testEnvironment } from '../nest/module/test-environment.js';
import type { TestEnvironment } from '../nest/module/test-environment.js';
import { isDriverChoice } from '../core/options/connection.js';
import type { StanDriverChoice } from '../core/options/connection.js';
import { ServerStan } from '../nest/server-stan.js';
import type { StanOutbox } from '../nest/stan-outbox.js';
import type {
  CompiledTestingModule,
  HarnessApp,
  HarnessAppOptions,
  HarnessConnection,
  HarnessModule,
  TestingModuleSource,
} from './harness-options.js';
import { harnessDefaults } from './harness-options.js';
import { MemoryEventStore } from './memory-event-store.js';

/**
 * Starts the app and resolves once it is listening. `StanModule.forRoot()` connects to the harness's broker regardless
 * of its options and the environment, and `process.env.NATS_URL` names that broker during the start. If it rejects, the app
 * is closed.
 */
export async function startApp(
  options: HarnessAppOptions,
  connection: HarnessConnection,
  harness: HarnessParts,
): Promise<HarnessApp> {
  const { clusterId, url, broker } = connection;
  const { driver } = harness;
  const closables: Closable[] = [];
  const onClosable = (closable: Closable): void => void closables.push(closable);
  const onServer = (server: ServerStan): void => {
    onClosable(server);
    harness.onServer(server);
  };
  let own: ServerStan | undefined;
  const surroundings: TestEnvironment = {
    variables: {
      NATS_URL: url,
      NATS_CLUSTER_ID: clusterId,
      ...(driver === undefined ? { NATS_MONITORING_URL: broker.monitoringUrl } : { NATS_DRIVER: 'jetstream' }),
    },
    options: driver === undefined ? { ...options.server, driver } : { ...options.server },
    keepsDriver: driver !== undefined,
    onControl: harness.openControl,
    onDriverReplaced: harness.onDriverReplaced,
    onClosable,
    nameOutbox,
    // Events become due by the test's clock.
    databaseClock: { isSynchronized: true, skewMs: 0, synchronize: () => Promise.resolve() },
    onOutbox: (created) => {
      const outbox = created as StanOutbox;
      onClosable({ close: () => outbox.onModuleDestroy() });
      harness.onOutbox(outbox);
    },
    onServer: (server) => {
      own = server as ServerStan;
      onServer(own);
    },
  };
  const restoreUrl = overrideNatsUrl(url);
  try {
    return await testEnvironment.run(surroundings, () =>
      startWithin(options, connection, { ...harness, onServer }, () => own),
    );
  } catch (error) {
    // Closing the app is not enough: Nest may have returned none, and a hook that throws ends its shutdown early.
    // The error of the start is the one that explains the failure.
    for (const closable of closables.reverse()) await closable.close().catch(() => undefined);
    throw error;
  } finally {
    restoreUrl();
  }
}

/** The options of a service may name its driver, but in a test the option `broker` decides. */
export function getOwnDriver({ server }: HarnessAppOptions): StanDriverChoice | undefined {
  return isDriverChoice(server?.driver) ? server.driver : undefined;
}

/** The URLs of the apps that are starting, since tests may run concurrently, and the value before the first of them. */
const starting: { readonly urls: string[]; original: string | undefined } = { urls: [], original: undefined };

/** For the app's other NATS clients, such as Nest's own transport. Returns the function that restores the variable. */
function overrideNatsUrl(url: string): () => void {
  const { urls } = starting;
  if (urls.length === 0) starting.original = process.env['NATS_URL'];
  urls.push(url);
  process.env['NATS_URL'] = url;
  return () => {
    urls.splice(urls.indexOf(url), 1);
    const value = urls.at(-1) ?? starting.original;
    if (value === undefined) delete process.env['NATS_URL'];
    else process.env['NATS_URL'] = value;
  };
}

type Closable = Pick<HarnessApp, 'close'>;

/** The harness's settings and callbacks for an app under test. */
export interface HarnessParts {
  /** The default client id of an app without `StanModule.forRoot()`. */
  readonly clientId: string;
  /** The default driver on a JetStream broker. `undefined` forces the STAN driver, whatever the app chooses. */
  readonly driver: StanDriverChoice | undefined;
  /** Called with each `ServerStan` of the app before it listens. */
  readonly onServer: (server: ServerStan) => void;
  /** Called if the app has chosen JetStream, but the broker is STAN. */
  readonly onDriverReplaced: () => void;
  /** Called with the outbox of each service of the app. */
  readonly onOutbox: (outbox: StanOutbox) => void;
  /** Creates the control channel in which a service stores its pauses. */
  readonly openControl: (subject: string) => Promise<void>;
}

async function startWithin(
  options: HarnessAppOptions,
  connection: HarnessConnection,
  { clientId, driver, onServer, onDriverReplaced }: HarnessParts,
  getModuleServer: () => ServerStan | undefined,
): Promise<HarnessApp> {
  const { clusterId, url } = connection;
  // A STAN broker runs the same handlers, whichever driver the app uses in production.
  const chosen = driver === undefined ? undefined : (getOwnDriver(options) ?? driver);
  if (driver === undefined && options.server?.driver !== undefined) onDriverReplaced();
  const { service, subscription } = options.server ?? {};
  // No deploy interrupts a test, so a module without a service needs no durable.
  const needsChoice = service === undefined && subscription?.durableName === undefined;
  const strategy = new ServerStan({
    clusterId,
    servers: url,
    clientId,
    ...options.server,
    ...(needsChoice && { subscription: { ...subscription, durableName: false } }),
    driver: chosen,
  });
  onServer(strategy);
  if (options.app !== undefined) return options.app({ ...connection, strategy });
  const source = options.module ?? (await options.moduleFor?.(connection));
  if (source === undefined) throw new TypeError('a harness needs a module to test, or an app that starts one');
  const app = await createMicroservice(source, {
    logger: options.logger ?? harnessDefaults.logger,
    abortOnError: false,
    // Nest reads this after it has instantiated the modules.
    get strategy() {
      return getModuleServer() ?? strategy;
    },
  });
  testEnvironment.getStore()?.onClosable?.(app);
  await app.listen();
  return app;
}

async function createMicroservice(source: HarnessModule, settings: object): Promise<INestMicroservice> {
  if (isCompiled(source)) return source.createNestMicroservice(settings);
  if (isBuilder(source)) return (await source.compile()).createNestMicroservice(settings);
  return NestFactory.createMicroservice(source, settings);
}

function isCompiled(source: HarnessModule): source is CompiledTestingModule {
  return typeof (source as Partial<CompiledTestingModule>).createNestMicroservice === 'function';
}

function isBuilder(source: HarnessModule): source is TestingModuleSource {
  return typeof (source as Partial<TestingModuleSource>).compile === 'function';
}

/**
 * A database may be shared with a real service or another test process. Under a name of its own, this process cannot publish
 * or delete their events, make them due by a test's clock, or take their lease.
 */
function nameOutbox(service: string, store: object): string {
  return store instanceof MemoryEventStore ? service : `${service}-test-${processId}`;
}

const processId = randomUUID().slice(0, 8);
