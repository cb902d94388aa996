import type { ConnectOptions } from './connect-options.js';

/** Messages and their bytes, from and to clients. */
export interface Traffic {
  inMessages: number;
  inBytes: number;
  outMessages: number;
  outBytes: number;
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
