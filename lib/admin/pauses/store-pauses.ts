import { isDeepStrictEqual } from 'node:util';
import { parseDeadLetterRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/dead-letters/dead-letter-requests.js';
import { parseMovedDurables } from '../../core/instances/moved-durables.js';
import { PauseHistory, encodeChangeHeader, encodePauses, parsePauses } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { parseSubscriptionRecord } from '../../core/instances/subscription-record.js';
import { readChannel, readLast } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { BrokerConnection } from '../shared/session.js';

/**
 * Publishes a service's pauses after one subject has changed, along with the rest of the last message. Then reads the channel
 * back and republishes if a concurrent change was overwritten.
 * @param editRequests - must be idempotent
 */
export async function storePauses(
  connection: BrokerConnection,
  control: string,
  paused: readonly StanPause[],
  changed: string | Pick<StanPause, 'subject' | 'group'>,
  editRequests: (current: DeadLetterRequest[]) => DeadLetterRequest[] = (current) => current,
): Promise<void> {
  const store = (list: readonly StanPause[], last: StoredMessage | undefined, headerText: string): Promise<void> => {
    const record = last === undefined ? undefined : parseSubscriptionRecord(last.data);
    const moved = last === undefined ? undefined : parseMovedDurables(last.data);
    return connection.publish(control, encodePauses(list, editRequests(readRequests(last)), record, moved), headerText);
  };
  const { subject, group } = typeof changed === 'string' ? { subject: changed, group: undefined } : changed;
  await store(paused, await readLast(connection.driver, control), encodeChangeHeader(control, subject, group));
  for (;;) {
    const messages = await readChannel(connection.driver, control);
    const last = messages.at(-1);
    const requests = readRequests(last);
    const missing = undone(messages);
    if (missing === undefined && isDeepStrictEqual(editRequests(requests), requests)) return;
    await store(
      missing ?? (last === undefined ? undefined : parsePauses(last.data)) ?? paused,
      last,
      encodeChangeHeader(control, ''),
    );
  }
}

function readRequests(message: StoredMessage | undefined): DeadLetterRequest[] {
  return message === undefined ? [] : parseDeadLetterRequests(message.data);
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
