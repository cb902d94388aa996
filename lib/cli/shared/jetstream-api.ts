import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { JetStreamApi } from '../../drivers/jetstream/jetstream-api.js';
import type { Connect, ConnectionFlags } from './connection.js';

/** The JetStream API over a command's connection, and the version of the connected server. */
export async function connectToApi(
  connect: Connect,
  { timeout }: Pick<ConnectionFlags, 'timeout'>,
): Promise<{ readonly api: JetStreamApi; readonly version: string }> {
  const connection = (await connect()).driver.native() as NatsConnection;
  return { api: new JetStreamApi(() => connection, timeout, undefined), version: connection.info?.version ?? '' };
}
