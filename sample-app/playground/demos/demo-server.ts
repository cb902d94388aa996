import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { StanBroker } from 'nestjs-stan/broker';
import { readVariable } from '../../service/variables.js';

/** The flags `-hbi`, `-hbt` and `-hbf` of a STAN server. */
export interface Heartbeats {
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly failCount: number;
}

/** The server's defaults. */
export const defaultHeartbeats: Heartbeats = { intervalMs: 30_000, timeoutMs: 10_000, failCount: 10 };

/** The course's choice: `-hbi 5s -hbt 5s -hbf 2`. */
export const tunedHeartbeats: Heartbeats = { intervalMs: 5_000, timeoutMs: 5_000, failCount: 2 };

/** A client that the server has dropped. */
export interface NoticedDeath {
  /** By the server's clock. */
  readonly atMs: number;
  /** Events that it had been sent until then. */
  readonly sentCount: number;
}

/** The STAN server that a demo runs on. */
export interface DemoServer {
  readonly url: string;
  readonly clusterId: string;
  /** True on the embedded broker, whose clock only {@link DemoServer.pass} moves. */
  readonly hasVirtualClock: boolean;
  /** The ack wait of the demos: 30 s as in the course if the clock can be moved, or else 2 s. */
  readonly ackWaitMs: number;
  /** Returns a channel name that is unique to this run. */
  channel(subject: string): string;
  /** The server's clock, in milliseconds since the start of the demo. */
  now(): number;
  /** Lets time pass on the server: at once with the embedded broker, by waiting with any other. */
  pass(ms: number): Promise<void>;
  /** Events that the server has sent to the client so far, without redeliveries; 0 if unknown. */
  sentTo(clientId: string): number;
  /** When the server closed the client; undefined while the client counts as alive, or if unknown. */
  deathOf(clientId: string): NoticedDeath | undefined;
  close(): Promise<void>;
}

/** The server of `NATS_URL` if that is set, or else a new embedded broker. */
export async function startDemoServer(heartbeats: Heartbeats = defaultHeartbeats): Promise<DemoServer> {
  const url = readVariable(process.env, 'NATS_URL');
  return url === undefined ? startEmbedded(heartbeats) : serverThatRuns(url);
}

/** True if the demos run on an existing server, with its own heartbeats and clock. */
export function runsOnGivenServer(): boolean {
  return readVariable(process.env, 'NATS_URL') !== undefined;
}

async function startEmbedded({ intervalMs, timeoutMs, failCount }: Heartbeats): Promise<DemoServer> {
  const broker = await StanBroker.start({
    port: 0,
    clock: 'virtual',
    heartbeatIntervalMs: intervalMs,
    heartbeatTimeoutMs: timeoutMs,
    maxFailedHeartbeats: failCount,
  });
  let nowMs = 0;
  const deaths = new Map<string, NoticedDeath>();
  const sent = new Map<string, number>();
  const sentTo = (clientId: string) => sent.get(clientId) ?? 0;
  broker.observe((event) => {
    if (event.type === 'delivered' && event.redeliveryCount === 0) sent.set(event.clientId, sentTo(event.clientId) + 1);
    if (event.type === 'clientClosed' && event.reason !== 'request') {
      deaths.set(event.clientId, { atMs: nowMs, sentCount: sentTo(event.clientId) });
    }
  });
  return {
    url: broker.url,
    clusterId: broker.clusterId,
    hasVirtualClock: true,
    ackWaitMs: 30_000,
    channel: (subject) => subject,
    now: () => nowMs,
    pass: async (ms) => {
      nowMs += ms;
      await broker.advance(ms);
    },
    sentTo,
    deathOf: (clientId) => deaths.get(clientId),
    close: () => broker.close(),
  };
}

function serverThatRuns(url: string): DemoServer {
  const startedMs = performance.now();
  // A real server keeps the events of earlier runs, which must not count in this one.
  const run = randomBytes(3).toString('hex');
  return {
    url,
    clusterId: readVariable(process.env, 'NATS_CLUSTER_ID') ?? 'test-cluster',
    hasVirtualClock: false,
    ackWaitMs: 2_000,
    channel: (subject) => `demo:${subject}:${run}`,
    now: () => performance.now() - startedMs,
    pass: (ms) => sleep(ms),
    sentTo: () => 0,
    deathOf: () => undefined,
    close: () => Promise.resolve(),
  };
}
