/*
 * The JetStream API's JSON, from the declarations of @nats-io/jetstream. That package is not installed for users, so no
 * public declaration may import this file. Durations are in nanoseconds.
 */
import type * as Js from '@nats-io/jetstream';

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;

/** Only the `Present` fields are required: the server omits empty fields, and fills in defaults for omitted ones. */
type Fields<T, Present extends keyof T, Overrides = unknown> = DeepReadonly<Required<Pick<T, Present>>> & {
  readonly [Key in Exclude<keyof T, Present | keyof Overrides>]?: DeepReadonly<T[Key]> | undefined;
} & Readonly<Overrides>;

export type StreamConfig = Fields<Js.StreamConfig, 'name', { sources?: readonly StreamSource[] }>;

export type StreamSource = Fields<
  Js.StreamSource,
  'name',
  {
    subject_transforms?: readonly Required<Js.SubjectTransformConfig>[] | null;
    /** A durable consumer on the source stream, which the server acks once it has stored an event. Since 2.14. */
    consumer?: { readonly name: string; readonly deliver_subject: string };
  }
>;

export type StreamInfo = Fields<
  Js.StreamInfo,
  'created',
  {
    config: StreamConfig;
    state: Fields<Js.StreamState, 'messages' | 'bytes' | 'first_seq' | 'last_seq' | 'consumer_count'>;
    /** `replicas` are the followers. Since 2.15, `desired` is present until a change of the replicas is complete. */
    cluster?: Fields<Js.ClusterInfo, never, { desired?: object }>;
    /** `active` is the time since the source was last seen; -1 for never. */
    sources?: readonly Fields<
      Js.StreamSourceInfo,
      'name' | 'active' | 'lag',
      Pick<StreamSource, 'subject_transforms'>
    >[];
  }
>;

export type ConsumerConfig = Fields<
  Js.ConsumerConfig,
  'durable_name' | 'ack_wait' | 'max_ack_pending' | 'max_deliver' | 'deliver_policy',
  { ack_policy: Js.AckPolicy | 'flow_control' }
>;

export type ConsumerInfo = Fields<
  Js.ConsumerInfo,
  'name' | 'created' | 'num_pending' | 'num_ack_pending' | 'num_waiting',
  {
    config: ConsumerConfig;
    /** The package declares `last_active` as a number, but the server sends a timestamp. */
    delivered: Fields<Js.SequenceInfo, 'stream_seq' | 'consumer_seq', { last_active?: string }>;
    ack_floor?: Fields<Js.SequenceInfo, 'stream_seq', { last_active?: string }>;
    priority_groups?: readonly { readonly pinned_client_id?: string }[];
  }
>;

/** Selects one event of a stream. Subjects may be patterns. */
export type EventSelector =
  | { readonly seq: number }
  | { readonly seq: number; readonly next_by_subj: string }
  | { readonly last_by_subj: string };

/** The response to `STREAM.MSG.GET`, which the package does not export. */
export interface StoredEvent {
  readonly message: {
    readonly subject: string;
    readonly seq: number;
    readonly time: string;
    readonly hdrs?: string;
    readonly data?: string;
  };
}

/** The response to `$JS.API.INFO`: an account's usage and limits. A limit of -1 means none. */
export interface AccountInfo {
  readonly memory: number;
  readonly storage: number;
  /** The sum of all `max_bytes`. */
  readonly reserved_storage?: number;
  readonly streams: number;
  readonly limits: Js.AccountLimits;
  /** An account may have tiered limits per replica count: `R1`, `R3`. */
  readonly tiers?: Readonly<Record<string, AccountInfo>>;
}
