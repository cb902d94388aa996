import { parseArgs } from 'node:util';
import { readVariable } from '../../service/variables.js';

/** The server that the tutorial's two programs connect to. */
export interface Connection {
  readonly servers: readonly string[];
  readonly clusterId: string;
}

/** From `NATS_URL` and `NATS_CLUSTER_ID`, or a server with the default cluster id on this machine. */
export function readConnection(env: NodeJS.ProcessEnv = process.env): Connection {
  return {
    servers: (readVariable(env, 'NATS_URL') ?? 'nats://127.0.0.1:4222').split(','),
    clusterId: readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster',
  };
}

/** The arguments of the command line that are not options. */
export function readWords(): string[] {
  return parseArgs({ allowPositionals: true }).positionals;
}
