import cluster from 'node:cluster';
import { hostname } from 'node:os';

import { readJetStreamAccess, withJetStreamAccess } from '../../core/environment/connection-variables.js';
import { readDriverName, parseMonitoringUrls, readVariable } from '../../core/environment/environment.js';
import type { Environment } from '../../core/environment/environment.js';
import { ConnectFailedError, ConnectTimeoutError } from '../../core/errors/connection.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { describeFileError, redactPath, redactServerUrl } from '../../core/errors/redact.js';
import { clientIdSourceKey, uniqueClientId, StanConnectionOptions } from '../../core/options/connection.js';
import type { StanDriverChoice } from '../../core/options/connection.js';
import { parseKeyword } from '../../core/options/parse-settings.js';
import { assertObjectIfSet, assertKnownOptions, readKnownOptions } from '../../core/options/read-options.js';
import { createOptionLocation } from '../../core/options/resolve-server.js';
import { Expect, getOptionNames } from '../../core/options/rules.js';
import { clientOptionGroups, serverOptionGroups } from '../../core/options/server-and-client.js';
import type { StanClientOptions, StanServerOptions } from '../../core/options/server-and-client.js';
import { getControlSubject, isServiceName, serviceNameExpected } from '../../core/options/service.js';
import { readLoginFile, readLoginVariables, loginVariables, toClientOptions } from '../../drivers/login.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { StanLag, StanMonitoring } from '../../stan-monitoring/index.js';
import { isHttpUrls } from '../../stan-monitoring/monitoring-options.js';
import { testEnvironment } from './test-environment.js';
import type { TestEnvironment } from './test-environment.js';

/**
 * Options of `StanModule.forRoot()`. Only `service` is required. Defaults come from that name and from the environment
 * variables that the CLI also reads (`NATS_URL`, `NATS_CLUSTER_ID`, `NATS_DRIVER` …); every option of `ServerStan` and
 * `ClientStan` overrides them.
 * @publicApi
 */
export interface StanServiceOptions extends Partial<StanServerOptions>, Partial<StanClientOptions> {
  readonly service: string;
  /**
   * The broker: `'jetstream'`, `'stan'` for NATS Streaming, or `jetstream()` from `nestjs-stan/jetstream`, which takes
   * options. Only `forRoot()` and `forRootAsync()` take a name; elsewhere pass `jetstream()`, or nothing for STAN.
   * With `forRoot()`: `NATS_DRIVER`, else `'stan'`.
   */
  // Typed as `any`, since existing programs pass these options on to `ServerStan`, which takes no name.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly driver?: any;
  /**
   * Enables `StanOutbox`: its tables are created or checked at start, and a relay publishes its events. Needs `store`.
   * @defaultValue false
   */
  readonly outbox?: boolean;
  /**
   * Whether this process publishes the outbox's events. With `false` it can add events, and leaves them to the other instances of
   * the service. While this is unset, an application context, such as a script, runs no relay and its `add()` rejects.
   * @defaultValue true, except in an application context
   */
  readonly outboxRelay?: boolean;
}

class OwnServiceOptions {
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly outbox?: boolean;
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly outboxRelay?: boolean;
}

/** The complete options for the providers of a service. */
export interface ServiceSettings {
  readonly server: StanServerOptions;
  readonly client: StanClientOptions;
  readonly hasOutbox: boolean;
  readonly outboxRelay: boolean | undefined;
  /** The names of unset variables, for the message of a failed connection. */
  readonly missing: readonly string[];
}

const owner = 'StanModule.forRoot()';
const groups = [...serverOptionGroups, ...clientOptionGroups, OwnServiceOptions];

/**
 * Completes the options of a service from its name and the environment.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export async function resolveSettings(options: Partial<StanServiceOptions>): Promise<ServiceSettings> {
  assertKnownOptions(groups, options, createOptionLocation('server', owner, stanOptionNames));
  const { service } = options;
  if (!isServiceName(service)) throw new InvalidOptionError('service', serviceNameExpected, service, { owner });
  assertObjectIfSet(options.connection, owner, 'connection');
  const test = testEnvironment.getStore();
  const env = test?.variables ?? process.env;
  const given = pick(options, groups);
  // In a test, the harness's broker overrides the service's address.
  const own = test === undefined ? given : { ...without(given, getAddressOptionNames(test, given)), ...test.options };
  if (test?.keepsDriver === false && choosesJetStream(given.driver)) test.onDriverReplaced?.();
  await test?.onControl?.(own.control ?? getControlSubject(service));
  const driver = await loadDriver(own.driver, env);
  const servers = own.servers ?? readVariable(env, 'NATS_URL');
  const login = await readLogin(env);
  const address = {
    clusterId: (own.clusterId as string | undefined) ?? readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster',
    ...(servers !== undefined && { servers }),
    driver,
    connection: {
      ...(driver === undefined ? login : withJetStreamAccess(login, readJetStreamAccess(env))),
      ...own.connection,
    },
  };
  const clientId = own.clientId ?? defaultClientId(service, env);
  const id = typeof clientId === 'function' ? once(clientId) : clientId;
  const isPodName = own.clientId === undefined && typeof clientId === 'string';
  const { outbox: hasOutbox = false, outboxRelay } = readKnownOptions(OwnServiceOptions, options, { owner });
  // The server and the outbox have to get the same store.
  const store = hasOutbox && typeof own.store === 'function' ? { store: once(own.store) } : {};
  const all = { ...own, ...address, ...store };
  const lag = own.lag ?? (driver === undefined ? createLag(env) : undefined);
  return {
    server: {
      ...pick(all, serverOptionGroups),
      clientId: id,
      ...(isPodName && { [clientIdSourceKey]: 'pod' }),
      ...(lag !== undefined && { lag }),
    },
    client: { ...pick(all, clientOptionGroups), clientId: toPublisherId(id), ...publisherIdSource },
    hasOutbox,
    outboxRelay,
    missing: findMissingVariables(own, driver, env),
  };
}

/** A driver that is only a name has no options that a test would need. */
function getAddressOptionNames({ keepsDriver }: TestEnvironment, { driver }: Partial<StanServiceOptions>): string[] {
  return ['servers', 'clusterId', 'connection', ...(keepsDriver && typeof driver !== 'string' ? [] : ['driver'])];
}

function choosesJetStream(driver: unknown): boolean {
  return typeof driver === 'string' ? parseKeyword(driver) === 'jetstream' : driver !== undefined;
}

/**
 * A pod keeps its name when its containers restart, and in a StatefulSet also across deploys. Outside Kubernetes, and
 * with several processes in one pod, each start gets a unique id.
 */
export function defaultClientId(service: string, env: Environment, host: string = hostname()): string | (() => string) {
  const isAlone = cluster.isPrimary && readVariable(env, 'NODE_APP_INSTANCE') === undefined;
  if (readVariable(env, 'KUBERNETES_SERVICE_HOST') === undefined || !isAlone) return uniqueClientId(service);
  const pod = host.replace(/[^a-zA-Z0-9_-]+/g, '-');
  return pod.startsWith(`${service}-`) ? pod : `${service}-${pod}`;
}

/** Server and client are separate sessions, and STAN allows one session for each client id. */
function toPublisherId(id: string | (() => string)): string | (() => string) {
  return typeof id === 'string' ? `${id}-publisher` : () => `${id()}-publisher`;
}

function once<T>(make: () => T): () => T {
  let made: T | undefined;
  return () => (made ??= make());
}

async function loadDriver(option: unknown, env: Environment): Promise<StanDriverChoice | undefined> {
  const given = option ?? '';
  // The server and the client validate it.
  if (typeof given !== 'string') return given as StanDriverChoice;
  const ownName = parseKeyword(given);
  const name = ownName || readDriverName(env);
  if (name === 'stan') return undefined;
  if (name !== 'jetstream')
    throw ownName === ''
      ? new InvalidOptionError('NATS_DRIVER', 'stan or jetstream', name, { owner: 'the environment' })
      : new InvalidOptionError('driver', "'jetstream', 'stan' or what jetstream() returns", given, { owner });
  // Imported lazily, since it needs an optional peer dependency.
  const { jetstream } = await import('../../jetstream/jetstream.js');
  const { jsDomain: domain } = readJetStreamAccess(env);
  return jetstream(domain === undefined ? {} : { domain });
}

function readLogin(env: Environment): Promise<Readonly<Record<string, unknown>>> {
  return toClientOptions(readLoginVariables(env), (part, path) =>
    readLoginFile(part, path).catch((cause: unknown) => {
      const expected = `a file that can be read (${describeFileError(path, cause)})`;
      throw new InvalidOptionError(loginVariables[part], expected, redactPath(path), { owner: 'the environment' });
    }),
  );
}

function createLag(env: Environment): StanLag | undefined {
  const given = readVariable(env, 'NATS_MONITORING_URL');
  if (given === undefined) return undefined;
  const url = parseMonitoringUrls(given);
  if (isHttpUrls(url)) return new StanLag({ monitoring: new StanMonitoring({ url }) });
  throw new InvalidOptionError('NATS_MONITORING_URL', 'a URL such as http://stan:8222', redactServerUrl(given), {
    owner: 'the environment',
  });
}

const defaultServers = String(new StanConnectionOptions().servers);

function findMissingVariables(
  { servers, clusterId }: Partial<StanConnectionOptions>,
  driver: StanDriverChoice | undefined,
  env: Environment,
): string[] {
  const isMissing = (name: string): boolean => readVariable(env, name) === undefined;
  return [
    ...(servers === undefined && isMissing('NATS_URL') ? ['NATS_URL'] : []),
    ...(clusterId === undefined && driver === undefined && isMissing('NATS_CLUSTER_ID') ? ['NATS_CLUSTER_ID'] : []),
  ];
}

/** The unset variables that could explain the error, or `''`. A wrong cluster id only ever causes a timeout. */
export function describeMissingVariables(missing: readonly string[], error: unknown): string {
  const isTimeout = error instanceof ConnectTimeoutError;
  if (!isTimeout && !(error instanceof ConnectFailedError)) return '';
  return [
    ...(missing.includes('NATS_URL') ? [`NATS_URL (it tries ${defaultServers})`] : []),
    ...(missing.includes('NATS_CLUSTER_ID') && isTimeout ? ['NATS_CLUSTER_ID (it asks for "test-cluster")'] : []),
  ].join(' and ');
}

/** Reads by name, so that the options may be a class instance with getters, as `ServerStan` and `ClientStan` allow. */
function pick<Options extends object>(options: Options, wanted: readonly (new () => object)[]): Options {
  const names = [...new Set(wanted.flatMap(getOptionNames))];
  return Object.fromEntries(names.map((name) => [name, options[name as keyof Options]])) as Options;
}

function without<Options extends object>(options: Options, names: readonly string[]): Options {
  return Object.fromEntries(Object.entries(options).filter(([name]) => !names.includes(name))) as Options;
}

/** Spread into the client's options, whose public type does not have this key. */
const publisherIdSource = { [clientIdSourceKey]: 'publisher' };
