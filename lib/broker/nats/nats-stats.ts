import type { ConnectOptions } from './connect-options.js';

/** Messages and their bytes, from and to clients. */
export interface Traffic {
  inMessages: number;
  inBytes: number;
  outMessages: number;
  outBytes: number;
}

export function noTraffic(): Traffic {
  return { inMessages: 0, inBytes: 0, outMessages: 0, outBytes: 0 };
}

export function addTraffic(sum: Traffic, traffic: Readonly<Traffic>): void {
  sum.inMessages += traffic.inMessages;
  sum.inBytes += traffic.inBytes;
  sum.outMessages += traffic.outMessages;
  sum.outBytes += traffic.outBytes;
}

/** Statistics of a client's subscription. */
export interface SubscriptionStats {
  readonly subject: string;
  readonly queue: string | undefined;
  readonly sid: string;
  readonly delivered: number;
  /** 0 if there is no maximum. */
  readonly maxMessages: number;
}

/** Statistics of a connection. */
export interface ConnectionStats {
  readonly id: number;
  readonly address: string;
  readonly port: number;
  readonly startedMs: number;
  readonly lastActiveMs: number;
  readonly pendingBytes: number;
  readonly traffic: Readonly<Traffic>;
  readonly options: ConnectOptions;
  readonly subscriptions: readonly SubscriptionStats[];
  readonly tls: { readonly protocol: string | null; readonly cipher: string } | undefined;
}

/** Statistics of the subscriptions of a server, including its own. */
export interface SubjectStats {
  readonly subscriptions: number;
  readonly inserts: number;
  readonly removes: number;
  readonly matches: number;
  readonly hits: number;
  /** How many subscriptions each remembered subject reaches. */
  readonly fanouts: readonly number[];
}
