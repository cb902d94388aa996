import type { OutboxStats } from '../outbox-store.js';

/** What the command line does with the outboxes of all services in one database. */
export interface OutboxAdmin {
  /** False if no service uses an outbox here. */
  exists(): Promise<boolean>;
  /** The stats of each service that has events. */
  stats(now: number): Promise<ReadonlyMap<string, OutboxStats>>;
  /** Refused events first, then waiting and delayed ones, each oldest first. */
  list(filter: OutboxFilter, now: number, limit: number): Promise<OutboxEntry[]>;
  /** Makes refused events ready now, and returns their number. */
  retry(filter: OutboxFilter): Promise<number>;
  /** Deletes one event. False if it is already gone. */
  discard(entry: OutboxEntry): Promise<boolean>;
  readPayload(entry: OutboxEntry): Promise<Buffer | undefined>;
}

export interface OutboxFilter {
  readonly service?: string | undefined;
  readonly subject?: string | undefined;
  readonly id?: string | undefined;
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
