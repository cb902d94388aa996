import { readDriver, readPort, readVariable } from './variables.js';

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

/** `StanModule` reads `NATS_DRIVER`, but does not know the shop's alias `BROKER`. */
export function applyBrokerAlias(): void {
  process.env['NATS_DRIVER'] = readDriver(process.env);
}
