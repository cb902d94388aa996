import type { EventRecords, RecordedEvent } from './event-records.js';
import type { OutboxAdmin } from './outbox-admin.js';
import type { ScheduleAdmin } from './outbox-schedules.js';
import type { ServiceRecords, ServiceSelector } from './service-records.js';

/**
 * The records of all services in one event store, as returned by `StanEventStore.openAdmin()`.
 * @publicApi
 */
export interface StoreAdmin {
  /** How error messages call the store. */
  readonly name?: string;
  readonly outbox: OutboxAdmin;
  /** Used only if the outbox exists. */
  readonly schedules?: ScheduleAdmin;
  readEventRecords(event: RecordedEvent): Promise<EventRecords>;
  getServiceRecords(selector: ServiceSelector): ServiceRecords;
  countParked(): Promise<number>;
  /** The entities with parked events, oldest first. `subject` applies to the lowest parked version. */
  listParked(filter: ParkedFilter, limit: number): Promise<ParkedEntity[]>;
  /** Lets the dashboard hide an event's redacted values in its `key` and `lastError`. The broker may have dropped it. */
  readParked?(entity: ParkedEntity): Promise<ParkedContent | undefined>;
  /** Makes the parked events of an entity due now, and returns their number. */
  retryParked(entity: EntityName): Promise<number>;
  skipVersions(entity: EntityName, upTo: number): Promise<void>;
}

export interface EntityName {
  readonly consumer: string;
  readonly stream: string;
  readonly key: string;
}

export type ParkedFilter = Readonly<Partial<Record<keyof EntityName | 'subject', string | undefined>>>;

/** An entity with parked events. `version`, `subject`, `attempts` and `lastError` are those of the lowest one. */
export interface ParkedEntity extends EntityName {
  readonly expected: number;
  readonly version: number;
  readonly subject: string;
  readonly sequence?: number | undefined;
  readonly attempts: number;
  readonly lastError: string | undefined;
  readonly parked: number;
  readonly sinceMs: number;
}

/** The lowest parked event of an entity. */
export interface ParkedContent {
  readonly data: Buffer;
  readonly headerText: string;
}
