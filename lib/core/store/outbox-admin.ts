import type { OutboxStats } from './outbox-store.js';

/** What the command line does with the outboxes of all services in one database. */
export interface OutboxAdmin {
  /** False if no service uses an outbox here. */
  exists(): Promise<boolean>;
  /** The stats of each service that has events which match the filter. */
  stats(now: number, filter?: OutboxFilter): Promise<ReadonlyMap<string, OutboxStats>>;
  /**
   * Whether each service's relay is running, by its heartbeat or its lease. A service is missing if it has never recorded a
   * heartbeat and is not publishing at the moment.
   */
  relays(): Promise<ReadonlyMap<string, 'running' | 'stopped'>>;
  /** Refused events first, then waiting and delayed ones, each oldest first. */
  list(filter: OutboxFilter, now: number, limit: number): Promise<OutboxEntry[]>;
  /** Makes refused events ready now, and returns their number. */
  retry(filter: OutboxFilter): Promise<number>;
  /** Deletes one event. False if it is already gone, or was rescheduled. */
  discard(entry: OutboxEntry): Promise<boolean>;
  /** Deletes all events that match the filter, and returns their number. */
  discardAll(filter: OutboxFilter): Promise<number>;
  /** Records which events match now. The result's `discardAll()` spares those that are added or rescheduled later. */
  snapshot?(filter: OutboxFilter): Promise<OutboxSnapshot>;
  readPayload(entry: OutboxEntry): Promise<Buffer | undefined>;
}

export type OutboxSnapshot = Pick<OutboxAdmin, 'discardAll'>;

export interface OutboxFilter {
  readonly service?: string | undefined;
  readonly subject?: string | undefined;
  readonly id?: string | undefined;
  /** For `list()`: only events in the state `later`. */
  readonly isDelayed?: boolean | undefined;
}

export interface OutboxEntry {
  readonly ref: string;
  readonly service: string;
  readonly subject: string;
  readonly id: string;
  readonly state: 'waiting' | 'refused' | 'later';
  readonly headerText: string;
  readonly bytes: number;
  readonly addedAtMs: number;
  /** When a delayed event is due, or a refused event is retried. */
  readonly dueAtMs: number | undefined;
  readonly refusals: number;
  readonly error: string | undefined;
}
