import { createReadStream, existsSync, openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';

/** The two consumer processes share a durable queue group, and each has its own durable. */
export const consumers = ['consumer-1', 'consumer-2'] as const;
export type Consumer = (typeof consumers)[number];

/**
 * `group`: the durable queue group that both share. `audit`: each consumer's own durable, which gets everything.
 * `watch`: each consumer's subscription without a durable, which lives as long as its process.
 */
export type SubscriptionName = 'group' | 'audit' | 'watch';

export type FaultTarget = 'server' | 'publisher' | Consumer;

/** One line of a history. Times are Unix milliseconds. */
export type HistoryRecord = { readonly at: number } & (
  | { readonly type: 'publish'; readonly id: number }
  /** `server` is the id of the server process that acknowledged the event. */
  | { readonly type: 'resolved'; readonly id: number; readonly attempts: number; readonly server: string }
  | { readonly type: 'rejected'; readonly id: number; readonly code: string; readonly mayBeStored: boolean }
  | HandlerRecord
  | AckRecord
  /** A connection was lost or restored, so order is not guaranteed across this record. */
  | ({ readonly type: 'link' } & ProcessName)
  | { readonly type: 'server'; readonly server: string; readonly state: 'kept' | 'lost' }
  /** The server process has exited. */
  | { readonly type: 'serverGone' }
  /** A frozen leader is about to resume. */
  | { readonly type: 'leaderResumes'; readonly frozenAt: number }
  /** The final metrics of a consumer. */
  | CountersRecord
  /** The server confirmed that everything stored before this moment was delivered to every subscription and acked. */
  | { readonly type: 'drained' }
  | { readonly type: 'fault'; readonly kind: string; readonly targets: readonly FaultTarget[]; readonly until: number }
  | { readonly type: 'exit'; readonly process: string; readonly incarnation: number; readonly how: string }
);

/** The process and incarnation that wrote a record. */
export interface ProcessName {
  readonly process: Consumer;
  /** The number of starts. */
  readonly incarnation: number;
}

/** The sums of `stan_handled_total` by outcome, and the gauge of running handlers, when a process has closed. */
export interface CountersRecord extends ProcessName {
  readonly type: 'counters';
  readonly outcomes: Readonly<Record<string, number>>;
  readonly timed: number;
  readonly running: number;
}

/** A handler has started, finished, or failed on purpose. */
export interface HandlerRecord extends ProcessName {
  readonly type: 'start' | 'done' | 'failed';
  readonly subscription: SubscriptionName;
  readonly id: number;
  readonly sequence: number;
  /** The server's timestamp, which distinguishes equal sequences of different epochs. */
  readonly storedAt: number;
  readonly redelivered: boolean;
  /** Increases with each reconnect of this process. */
  readonly link: number;
}

/** A consumer has sent an ack. */
export interface AckRecord extends ProcessName {
  readonly type: 'ack';
  readonly subscription: SubscriptionName;
  readonly sequence: number;
}

/** A record without its time, which the writer adds. */
export type HistoryFact = HistoryRecord extends infer R ? (R extends { at: number } ? Omit<R, 'at'> : never) : never;

/** Appends synchronously to the file that all processes share. */
export function openHistory(path: string): (fact: HistoryFact, at?: number) => void {
  const file = openSync(path, 'a');
  return (fact, at = Date.now()) => {
    writeSync(file, `${JSON.stringify({ at, ...fact })}\n`);
  };
}

/** Reads what all processes have written; a record that a killed process left unfinished is dropped. */
export async function readHistory(path: string): Promise<HistoryRecord[]> {
  if (!existsSync(path)) return [];
  const history: HistoryRecord[] = [];
  // Line by line, because a ten-minute history exceeds the maximum string length.
  for await (const line of createInterface({ input: createReadStream(path), crlfDelay: Infinity })) {
    // SIGKILL can cut a write short, and the next process then appends to that line.
    if (line.endsWith('}')) history.push(JSON.parse(line.slice(line.lastIndexOf('{"at":'))) as HistoryRecord);
  }
  return history;
}
