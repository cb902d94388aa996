import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { readDriver, readPort, readVariable, toWholeNumber } from '../../service/variables.js';
import { projectFolder } from './project-folder.js';

/** How the shop is started: from the command line and the environment. */
export interface ShopOptions {
  /** Instances of each service. */
  readonly instances: number;
  /** Port of the page; 0 takes any free port, for everything else too. */
  readonly port: number;
  /** A running server; without it one is started in this process. */
  readonly natsUrl: string | undefined;
  /** Its monitoring port, from which the lag is read. */
  readonly natsMonitoringUrl: string | undefined;
  readonly clusterId: string;
  /** Which event bus: NATS Streaming, or JetStream. */
  readonly broker: 'stan' | 'jetstream';
  /** Use the embedded JetStream even if a nats-server is installed. */
  readonly embedded: boolean;
  /** A running Postgres; without it one is started. */
  readonly databaseUrl: string | undefined;
  /** Where the embedded Postgres keeps its data. */
  readonly dataFolder: string;
  /** Start with empty databases. */
  readonly fresh: boolean;
}

/** What `npm start -- --help` prints. */
export const usage = `Usage: npm start [-- options]

  --instances N   run N instances of each service, 1 to 9 (default 1)
  --port N        port of the page (default PORT, or 3000); 0 takes free ports for everything
  --fresh         empty the databases of the services first (always so with the embedded event bus)
  --embedded      on JetStream, use the embedded broker even if a nats-server is installed
  --help          print this

Environment: NATS_URL, NATS_CLUSTER_ID (default test-cluster), DATABASE_URL, PORT, DATA_DIR (default .data)
             NATS_MONITORING_URL, beside NATS_URL: for the events that each service has still to handle
             NATS_DRIVER=jetstream (or BROKER=jetstream) runs the services on JetStream`;

/**
 * Reads the command line; `undefined` if it asks for help.
 * @throws Error that names the option or variable that is wrong
 */
export function readShopOptions(
  args: readonly string[] = process.argv.slice(2),
  env: NodeJS.ProcessEnv = process.env,
): ShopOptions | undefined {
  const { values } = parseArgs({
    args: [...args],
    options: {
      instances: { type: 'string' },
      port: { type: 'string' },
      fresh: { type: 'boolean' },
      embedded: { type: 'boolean' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help) return undefined;
  return {
    instances: toWholeNumber('--instances', values.instances ?? '1', 1, 9),
    port: values.port === undefined ? readPort(env, 'PORT', 3_000) : toWholeNumber('--port', values.port, 0, 65_535),
    natsUrl: readVariable(env, 'NATS_URL'),
    natsMonitoringUrl: readVariable(env, 'NATS_MONITORING_URL'),
    // The embedded event bus starts empty. A copy of tickets whose events are gone could never be brought up to date.
    fresh: values.fresh === true || readVariable(env, 'NATS_URL') === undefined,
    clusterId: readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster',
    broker: readDriver(env),
    embedded: values.embedded === true,
    databaseUrl: readVariable(env, 'DATABASE_URL'),
    dataFolder: readVariable(env, 'DATA_DIR') ?? join(projectFolder(), '.data'),
  };
}
