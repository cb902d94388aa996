/** What an account has, and may have; -1 is no limit. */
export interface Usage {
  readonly storage: number;
  /** The sum of all `max_bytes`. */
  readonly reserved_storage?: number;
  readonly streams: number;
  readonly limits: {
    readonly max_storage: number;
    readonly max_streams: number;
    readonly max_consumers: number;
    readonly max_ack_pending: number;
    readonly max_bytes_required: boolean;
    readonly storage_max_stream_bytes?: number;
  };
}

/** An account may have limits of their own for streams with one replica, with three and so on: `R1`, `R3`. */
export interface Account extends Usage {
  readonly tiers?: Readonly<Record<string, Usage>>;
}

/** What counts for streams with so many replicas; `undefined` if the account may have none. */
export function getUsage({ tiers, ...account }: Account, replicas: number): Usage | undefined {
  return tiers === undefined ? account : tiers[`R${replicas}`];
}
