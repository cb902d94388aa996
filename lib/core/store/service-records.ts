/** Selects everything that an event store has recorded for one service. */
export interface ServiceSelector {
  /** Versions and parked events are recorded under this name, inbox ids by default under `service/subject`. */
  readonly service: string;
  /** Further inbox consumers, as named by the option `inbox.consumer`. */
  readonly consumers: readonly string[];
}

export const recordKinds = ['versions', 'inbox', 'parked'] as const;

/** `inbox` does not include `runs`. */
export type RecordCounts = Record<(typeof recordKinds)[number] | 'runs', number>;

/** The records of one service in an event store. */
export interface ServiceRecords {
  count(): Promise<RecordCounts>;
  /** The service must be stopped. Safe to repeat after a failure. */
  delete(): Promise<void>;
}
