import type { StanDriverChoice } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { readDriver, readPort, readVariable, toWholeNumber } from './variables.js';

// The variables that the services read themselves. `StanModule` reads NATS_URL and the other settings of the broker.

/** The services of the shop. */
export const services = ['tickets', 'orders'] as const;

/** Name of one of them. */
export type ServiceName = (typeof services)[number];

/** @throws Error if `DATABASE_URL` is missing */
export function readDatabaseUrl(service: ServiceName, env: NodeJS.ProcessEnv = process.env): string {
  const url = readVariable(env, 'DATABASE_URL');
  if (url !== undefined) return url;
  throw new Error(`DATABASE_URL is missing: the Postgres database of ${service}, postgres://user:pass@host/name`);
}

/** @throws Error if `PORT` is not a port */
export function readHttpAddress(defaultPort: number, env: NodeJS.ProcessEnv = process.env) {
  return { host: readVariable(env, 'HOST') ?? '0.0.0.0', port: readPort(env, 'PORT', defaultPort) };
}

/**
 * A stable name for an instance outside Kubernetes, where the pod's name is the default. A restarted instance then takes
 * over its old session immediately.
 */
export function readClientId(env: NodeJS.ProcessEnv = process.env): { clientId?: string } {
  const clientId = readVariable(env, 'NATS_CLIENT_ID');
  return clientId === undefined ? {} : { clientId };
}

/** On a JetStream cluster, `STREAM_REPLICAS=3` lets every stream survive the loss of one server. */
export function readReplicatedDriver(env: NodeJS.ProcessEnv = process.env): { driver?: StanDriverChoice } {
  const text = readVariable(env, 'STREAM_REPLICAS');
  if (text === undefined || readDriver(env) !== 'jetstream') return {};
  // `jetstream()` rejects an even number.
  const replicas = toWholeNumber('STREAM_REPLICAS', text, 1, 5) as 1 | 3 | 5;
  return { driver: jetstream({ stream: { replicas }, existing: 'update' }) };
}

/** `StanModule` reads `NATS_DRIVER`, but does not know the shop's alias `BROKER`. */
export function applyBrokerAlias(): void {
  process.env['NATS_DRIVER'] = readDriver(process.env);
}
