import type { EventRecords, RecordedEvent } from './event-records.js';
import type { OutboxAdmin } from './outbox/outbox-admin.js';
import type { ServiceRecords, ServiceSelector } from './service-records.js';

/**
 * The records of all services in one event store, as returned by `StanEventStore.openAdmin()`.
 * @publicApi
 */
export interface StoreAdmin {
  readonly outbox: OutboxAdmin;
  readEventRecords(event: RecordedEvent): Promise<EventRecords>;
  getServiceRecords(selector: ServiceSelector): ServiceRecords;
}
