/** An event whose records in the event store are looked up. */
export interface RecordedEvent {
  readonly subject: string;
  readonly sequence: number;
  /** Every id under which a handler may have recorded it. */
  readonly ids: readonly string[];
  /** The key and version of its entity, if they are known. */
  readonly entity?: { readonly key: string; readonly version: number };
  /** The services that read its subject. */
  readonly services: readonly string[];
}

/** An event store's records for one event. Each list is sorted by consumer. */
export interface EventRecords {
  /** The entries of all consumers that recorded one of its ids. */
  readonly inbox: readonly { readonly consumer: string; readonly id: string; readonly handledAtMs: number }[];
  readonly parked: readonly ParkedRecord[];
  /** Each service's current version of the entity, in every stream that has this key. */
  readonly versions: readonly { readonly consumer: string; readonly stream: string; readonly version: number }[];
}

export interface ParkedRecord {
  readonly consumer: string;
  readonly stream: string;
  readonly key: string;
  readonly version: number;
  readonly parkedAtMs: number;
  readonly attempts: number;
  readonly lastError: string | undefined;
}
