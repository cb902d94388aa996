import type { Driver } from '../../core/driver/driver.js';
import type { JetStreamApi } from '../../drivers/jetstream/jetstream-api.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { StanMonitoring } from '../../monitoring/index.js';

/** Both servers of a migration, connected. */
export interface Endpoints {
  readonly stan: StanEndpoint;
  readonly jetstream: JetStreamEndpoint;
}

/** The server that is left. */
export interface StanEndpoint {
  /** As the user gave them; they may hold credentials. */
  readonly servers: string;
  readonly clusterId: string;
  /** Of a cluster it asks the leader, if that was named. */
  readonly monitoring: StanMonitoring;
  /**
   * Opens a session under a client id, through the project's own driver, and resolves once it is up; the caller closes it.
   * A dead process's session is taken over; a live one's is refused with a `DuplicateClientIdError`.
   */
  open(clientId: string): Promise<Driver>;
}

/** The server that is moved to. */
export interface JetStreamEndpoint {
  /** One connection for the whole command. */
  readonly connection: NatsConnection;
  /** The requests that the driver makes too. */
  readonly api: JetStreamApi;
  /** Any other request to JetStream's API: `request('STREAM.PURGE.name', {…})`. Rejects with a `JetStreamApiError`. */
  request<Reply>(subject: string, body?: unknown): Promise<Reply>;
}
