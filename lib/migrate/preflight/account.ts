/** An account's usage and limits; -1 means unlimited. */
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

/** An account may have tiered limits per replica count: `R1`, `R3`. */
export interface Account extends Usage {
  readonly tiers?: Readonly<Record<string, Usage>>;
}

/** The usage and limits for a replica count; `undefined` if the account has no such tier. */
export function getUsage({ tiers, ...account }: Account, replicas: number): Usage | undefined {
  return tiers === undefined ? account : tiers[`R${replicas}`];
}
