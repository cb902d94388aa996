import type { Observable } from 'rxjs';
import { filter, firstValueFrom } from 'rxjs';
import type { StanDriverChoice } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import type { Consumer } from './history.js';

/** The settings of a child process, passed as JSON in its first argument. */
export interface ChildSettings {
  readonly url: string;
  readonly clusterId: string;
  readonly broker: BrokerName;
  /** The stream's replica count on JetStream. */
  readonly replicas: 1 | 3;
  readonly subject: string;
  readonly historyFile: string;
  readonly process: Consumer | 'publisher';
  readonly incarnation: number;
  readonly seed: number;
}

export const brokerNames = ['stan', 'jetstream'] as const;
export type BrokerName = (typeof brokerNames)[number];

export function createDriver({ broker, replicas }: ChildSettings): StanDriverChoice | undefined {
  return broker === 'jetstream' ? jetstream({ stream: { replicas } }) : undefined;
}

/** Short enough that a run sees many sessions die, long enough that a loaded machine is not a fault. */
export const sessionOptions = {
  connectTimeoutMs: 1_500,
  pingIntervalMs: 1_000,
  maxPingsOut: 3,
  reconnect: { initialDelayMs: 50, maxDelayMs: 1_000 },
} as const;

export const ackWaitMs = 5_000;
export const publishTimeoutMs = 6_000;

export function readSettings(): ChildSettings {
  return JSON.parse(process.argv[2] ?? '{}') as ChildSettings;
}

/** Calls `onLine` for each line on stdin; does not keep the process alive. */
export function onCommand(onLine: (line: string) => void): void {
  process.stdin.setEncoding('utf8').on('data', (text: string) => text.split('\n').filter(Boolean).forEach(onLine));
  process.stdin.unref();
}

/** Reports a state to the parent process. */
export function notifyParent(what: string): void {
  process.stdout.write(`@${what}\n`);
}

/** A process that closes while disconnected cannot unregister, and the server would keep its session for a while. */
export async function untilConnected({ status }: { readonly status: Observable<string> }): Promise<void> {
  await firstValueFrom(status.pipe(filter((current) => current === 'connected')));
}
