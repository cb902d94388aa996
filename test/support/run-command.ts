import { runCli } from '../../lib/cli/run-cli.js';
import type { TestBroker } from './brokers.js';
import type { TestIo } from './test-io.js';
import { testIo } from './test-io.js';

export interface CommandOutcome {
  readonly exitCode: number;
  readonly out: string;
  readonly err: string;
}

type CommandBroker = Pick<TestBroker, 'url' | 'clusterId' | 'cliEnv'> & Partial<Pick<TestBroker, 'monitoringUrl'>>;

/** Runs `nestjs-stan …` in this process; the environment names the broker. */
export async function runCommand(broker: CommandBroker, ...argv: string[]): Promise<CommandOutcome> {
  const { io, ended } = startCommand(broker, ...argv);
  const exitCode = await ended;
  return { exitCode, out: io.out(), err: io.err() };
}

/** The same for a command that runs until `io.stop()`. */
export function startCommand(broker: CommandBroker, ...argv: string[]): { io: TestIo; ended: Promise<number> } {
  const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl: NATS_MONITORING_URL, cliEnv } = broker;
  const io = testIo({ env: { NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL, ...cliEnv } });
  return { io, ended: runCli(argv, io) };
}
