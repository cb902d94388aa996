import { uniqueClientId } from 'nestjs-stan';
import { readPort, readVariable } from './variables.js';

/** The services of the shop. */
export const services = ['tickets', 'orders'] as const;

/** Name of one of them. */
export type ServiceName = (typeof services)[number];

/** Injects the {@link ServiceEnvironment}. */
export const SERVICE_ENVIRONMENT = Symbol('SERVICE_ENVIRONMENT');

/** The settings of one instance, from the environment. */
export interface ServiceEnvironment {
  readonly service: ServiceName;
  /** The instance's name in logs and on the server. Its publisher appends `-publisher`. */
  readonly clientId: string;
  readonly databaseUrl: string;
  readonly natsUrls: readonly string[];
  readonly clusterId: string;
  readonly host: string;
  readonly port: number;
}

const defaultPorts: Readonly<Record<ServiceName, number>> = { tickets: 3001, orders: 3002 };

/**
 * Reads `DATABASE_URL`, `NATS_URL`, `NATS_CLUSTER_ID`, `NATS_CLIENT_ID`, `HOST` and `PORT`.
 * @throws Error that names the variable that is missing or wrong
 */
export function readServiceEnvironment(service: ServiceName, env: NodeJS.ProcessEnv = process.env): ServiceEnvironment {
  const databaseUrl = readVariable(env, 'DATABASE_URL');
  if (databaseUrl === undefined)
    throw new Error(`DATABASE_URL is missing: the Postgres database of ${service}, postgres://user:pass@host/name`);
  return {
    service,
    // Prefer a stable name, such as a pod's in a StatefulSet: a restarted pod then takes over its old session
    // immediately.
    clientId: readVariable(env, 'NATS_CLIENT_ID') ?? uniqueClientId(service)(),
    databaseUrl,
    natsUrls: (readVariable(env, 'NATS_URL') ?? 'nats://127.0.0.1:4222').split(','),
    clusterId: readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster',
    host: readVariable(env, 'HOST') ?? '0.0.0.0',
    port: readPort(env, 'PORT', defaultPorts[service]),
  };
}
