import { getMinAckFloor } from '../ack-floor.js';
import { firstWhere, getNextEvent } from '../find-event.js';
import { getServerTimeMs } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import type { DueSource } from './due-sources.js';
import { toDueSubject } from '../streams/delayed-subjects.js';

/** Without acks nothing shows that a due event has arrived, so it is kept this long. */
const keptMs = 86_400_000;
/** Finding where the old events end takes a binary search, so they are purged an hour's worth at a time. */
const batchMs = 3_600_000;

/** Deletes the due events that have reached their target. Rejects with a `JetStreamApiError`. */
export async function purgeDelivered(api: JetStreamApi, later: StreamInfo, source: DueSource): Promise<void> {
  const filter = toDueSubject(source.pattern);
  const last = source.isCaughtUp === true ? await findLastOld(api, later, filter) : getMinAckFloor(source.consumer);
  if (last > 0) await api.purgeStream(later.config.name, { filter, seq: last + 1 });
}

/** The sequence up to which due events are old enough to purge; 0 if too few are. */
async function findLastOld(api: JetStreamApi, later: StreamInfo, subject: string): Promise<number> {
  const { config, state } = later;
  const cutoffMs = getServerTimeMs(later) - keptMs;
  if (state.messages === 0 || Date.parse(state.first_ts ?? '') > cutoffMs - batchMs) return 0;
  const oldest = await getNextEvent(api, config.name, subject, state.first_seq);
  if (oldest === undefined || oldest.storedAtMs > cutoffMs - batchMs) return 0;
  const range = { stream: config.name, subject, from: oldest.sequence, to: state.last_seq };
  return (await firstWhere(api, range, ({ storedAtMs }) => storedAtMs > cutoffMs)) - 1;
}
