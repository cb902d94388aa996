import type { Driver } from '../../core/driver/driver.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';

/**
 * A cache key for the content of a channel. Its counters are not enough, since a new channel can reach the same values
 * (see `core/driver/same-channel`). JetStream also reports the time of the last event. STAN does not, but it cannot
 * restart without interrupting the connection.
 */
export function getChannelVersion(driver: Driver, channel: Partial<ChannelInfo>): string {
  const { events, bytes, firstSequence, lastSequence, lastStoredAt } = channel;
  return [events, bytes, firstSequence, lastSequence, lastStoredAt ?? getConnectionId(driver)].join();
}

const connectionIds = new WeakMap<Driver, number>();
let lastConnectionId = 0;

/** Changes whenever the driver loses its connection or session. */
export function getConnectionId(driver: Driver): number | undefined {
  if (!connectionIds.has(driver)) {
    connectionIds.set(driver, (lastConnectionId += 1));
    driver.on(({ type }) => {
      if (type === 'transportLost' || type === 'sessionLost') connectionIds.set(driver, (lastConnectionId += 1));
    });
  }
  return connectionIds.get(driver);
}
