import { isDeepStrictEqual } from 'node:util';
import { parseDeadLetterRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/dead-letters/dead-letter-requests.js';
import { parseMovedDurables } from '../../core/instances/moved-durables.js';
import { PauseHistory, encodeChangeHeader, encodePauses, parsePauses } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { parseSubscriptionRecord } from '../../core/instances/subscription-record.js';
import type { StartAt } from '../../core/options/subscription.js';
import { readChannel, readLast } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { BrokerConnection } from '../shared/session.js';

/**
 * Publishes a service's pauses after one subject has changed, along with the rest of the last message. Then reads the channel
 * back and republishes if a concurrent change was overwritten.
 */
export async function storePauses(
  connection: BrokerConnection,
  control: string,
  paused: readonly StanPause[],
  changed: string | Pick<StanPause, 'subject' | 'group'>,
  { editRequests = (current) => current, startAt = 'first' }: StoreOptions = {},
): Promise<void> {
  const store = (list: readonly StanPause[], last: StoredMessage | undefined, headerText: string): Promise<void> => {
    const record = last === undefined ? undefined : parseSubscriptionRecord(last.data);
    const moved = last === undefined ? undefined : parseMovedDurables(last.data);
    return connection.publish(control, encodePauses(list, editRequests(readRequests(last)), record, moved), headerText);
  };
  const { subject, group } = typeof changed === 'string' ? { subject: changed, group: undefined } : changed;
  await store(paused, await readLast(connection.driver, control), encodeChangeHeader(control, subject, group));
  for (;;) {
    const messages = await readChannel(connection.driver, control, { startAt });
    const last = messages.at(-1);
    const requests = readRequests(last);
    const missing = undone(messages, startAt === 'first');
    if (missing === undefined && isDeepStrictEqual(editRequests(requests), requests)) return;
    await store(
      missing ?? (last === undefined ? undefined : parsePauses(last.data)) ?? paused,
      last,
      encodeChangeHeader(control, ''),
    );
  }
}

interface StoreOptions {
  /** Must be idempotent. */
  readonly editRequests?: (current: DeadLetterRequest[]) => DeadLetterRequest[];
  /** Where reading back begins. It must precede the message from which `paused` was made. */
  readonly startAt?: StartAt;
}

function readRequests(message: StoredMessage | undefined): DeadLetterRequest[] {
  return message === undefined ? [] : parseDeadLetterRequests(message.data);
}

/**
 * See {@link PauseHistory.undone}.
 * @param isWholeChannel - if not, a subject that none of the events changes keeps its last state. The first event cannot say
 *   what came before it, since it may itself have overwritten a change.
 */
export function undone(
  events: readonly Pick<StoredMessage, 'data' | 'headerText'>[],
  isWholeChannel = true,
): readonly StanPause[] | undefined {
  const lists = events.flatMap(({ data, headerText }) => {
    const paused = parsePauses(data);
    return paused === undefined ? [] : { paused, headerText };
  });
  const history = new PauseHistory();
  if (!isWholeChannel) history.add(lists.at(-1)?.paused ?? [], '');
  for (const { paused, headerText } of lists) history.add(paused, headerText);
  return history.undone();
}
