import type { Driver } from '../../core/driver/driver.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { JetStreamApi } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { StanMonitoring } from '../../stan-monitoring/index.js';

/** The source and target of a migration. */
export interface Endpoints {
  readonly stan: StanEndpoint;
  readonly jetstream: JetStreamEndpoint;
}

/** The source: NATS Streaming. */
export interface StanEndpoint {
  /** As the user gave them; they may contain credentials. */
  readonly servers: string;
  readonly clusterId: string;
  /** In a cluster it queries the leader, if its URL was given. */
  readonly monitoring: StanMonitoring;
  /**
   * Opens a session, which the caller closes. It takes over the session of a dead process, and rejects with a
   * `DuplicateClientIdError` if the process is alive.
   */
  open(clientId: string): Promise<Driver>;
}

/** The target: a nats-server with JetStream. */
export interface JetStreamEndpoint {
  /** One connection for the whole command. */
  readonly connection: NatsConnection;
  readonly inboxPrefix: string;
  /** JetStream is in another domain than the connected server, whose INFO therefore does not describe its cluster. */
  readonly isRemote: boolean;
  /** The JetStream API requests that the driver uses too. */
  readonly api: JetStreamApi;
  /** Reports the progress of a permission check that has to trace its subjects one at a time. */
  readonly onTraceProgress?: ((done: number, total: number) => void) | undefined;
  /** Any other request to JetStream's API: `request('STREAM.UPDATE.name', {…})`. Rejects with a `JetStreamApiError`. */
  request<Reply>(subject: string, body?: unknown): Promise<Reply>;
}
