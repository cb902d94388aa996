import { PauseHistory, encodeChangeHeader, encodePauses, parsePauses } from '../core/delivery/pauses.js';
import type { StanPause } from '../core/delivery/pauses.js';
import { readChannel } from './shared/channel-reader.js';
import type { StoredMessage } from './shared/channel-reader.js';
import type { BrokerConnection } from './shared/connection.js';

/**
 * Publishes a service's pauses after one subject has changed. Then reads the channel back and republishes if a
 * concurrent change was overwritten.
 */
export async function storePauses(
  connection: BrokerConnection,
  control: string,
  paused: readonly StanPause[],
  changed: string,
): Promise<void> {
  const store = (list: readonly StanPause[], subject: string): Promise<void> =>
    connection.publish(control, encodePauses(list), encodeChangeHeader(control, subject));
  await store(paused, changed);
  for (;;) {
    const missing = undone(await readChannel(connection.driver, control));
    if (missing === undefined) return;
    await store(missing, '');
  }
}

/** See {@link PauseHistory.undone}. */
export function undone(
  events: readonly Pick<StoredMessage, 'data' | 'headerText'>[],
): readonly StanPause[] | undefined {
  const history = new PauseHistory();
  for (const { data, headerText } of events) {
    const paused = parsePauses(data);
    if (paused !== undefined) history.add(paused, headerText);
  }
  return history.undone();
}
