import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StartAt } from '../../../core/options/subscription.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { awaitsFirstAck, findAckFloor } from '../ack-floor.js';
import { hasForeignSources } from '../streams/delayed-subjects.js';
import { firstWhere, getNextEvent } from '../find-event.js';
import type { FoundEvent } from '../find-event.js';
import { isForbidden } from '../connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { sourceHeader } from './copied-times.js';
import type { OutdatedConsumer } from './skip-evidence.js';
import type { StreamChange, StreamPosition } from './stream-position.js';

/** What is known when a consumer has to be created in place of a previous one. */
export interface Replacement {
  readonly api: JetStreamApi;
  readonly request: Pick<DriverSubscriptionRequest, 'subject' | 'durableName' | 'resumeAt'>;
  /** The stream of the new consumer. */
  readonly stream: StreamInfo;
  readonly change: StreamChange | undefined;
  readonly outdated: OutdatedConsumer | undefined;
  /** The position in the previous consumer. */
  readonly position: StreamPosition;
  /** The subject has moved, and every event in the previous stream is handled. */
  readonly isDrained: boolean;
  /** If the subject has returned to `stream`, the last sequence that was delivered before it left. */
  readonly leftAtSequence: number | undefined;
  /** By the server's clock. */
  readonly subscribedAtMs: number;
}

/** The allowed clock skew between servers. The subscription recognizes the duplicates that this margin causes. */
const clockSkewMs = 5_000;

/** Where the new consumer starts. Rejects with a `JetStreamApiError`. */
export async function findReplacementStart(replacement: Replacement): Promise<StartAt> {
  const { request, stream, change, outdated, position, leftAtSequence } = replacement;
  // A work queue has deleted the handled events, and the server accepts no other start position.
  if (stream.config.retention === 'workqueue') return 'first';
  if (request.durableName === undefined) return getStartWithoutDurable(replacement);
  if (outdated !== undefined || change?.kind === 'restored') return { sequence: await findStartAfterLoss(replacement) };
  if (change === undefined) return { sequence: (await findHandledTo(replacement)) + 1 };
  if (leftAtSequence !== undefined) return { sequence: leftAtSequence + 1 };
  const { sequence, timestampNs } = position.handledTo;
  if (await hasCopies(replacement)) return { sequence: await findStartAfterCopies(replacement, sequence) };
  // Sequences restart at 1 in the new stream, so the position is a time.
  return timestampNs === 0 ? 'first' : { time: new Date(timestampNs / nsPerMs - clockSkewMs) };
}

export function describeReason({ stream, change, outdated }: Replacement): string {
  const reasons = {
    moved: `its subject belongs to the stream "${stream.config.name}" now`,
    interim: `its subject belonged to the stream "${stream.config.name}" for a while`,
    recreated: 'its stream was deleted',
    restored: 'its stream was restored from an older copy',
  };
  const reason = change === undefined ? undefined : reasons[change.kind];
  if (outdated === undefined) return reason ?? 'its consumer was deleted';
  return `${reason ?? 'its consumer would have skipped events'} (${outdated.evidence})`;
}

/** The server's list of pending redeliveries was deleted with the old consumer. */
export function describeAdvice(replacement: Replacement): string {
  const { stream, change, outdated, position, isDrained } = replacement;
  if (isDrained) return 'the subscription continues there';
  const { sequence } = position.handledTo;
  const isSequenceValid = change === undefined && outdated === undefined && sequence > 0;
  const events = isSequenceValid ? `events up to ${sequence}` : 'events';
  const advice = `its consumer was recreated; publish ${events} again if they had failed or were deferred`;
  const { retention } = stream.config;
  if (retention === 'interest')
    return `${advice}, as well as those published in the meantime, which the stream has not kept`;
  if (retention === 'workqueue' || getTimeBeforeLossMs(replacement) !== undefined) return advice;
  return `${advice}; events published since the server's restart, up to ${stream.state.last_seq}, may have been skipped`;
}

/** Without a durable name, the subscription tracks its own position. */
function getStartWithoutDurable({ request, change, outdated, subscribedAtMs }: Replacement): StartAt {
  const isChanged = change !== undefined || outdated !== undefined;
  const startAt = request.resumeAt(isChanged);
  const isSequence = typeof startAt === 'object' && 'sequence' in startAt;
  // No event has arrived yet, and sequences restart at 1.
  return isChanged && isSequence ? { time: new Date(subscribedAtMs - clockSkewMs) } : startAt;
}

/**
 * Where to resume in a stream that was restored or has lost its last events: after the surviving handled events, and
 * before all that were stored since. The new events reuse sequences that were already handled.
 */
async function findStartAfterLoss(replacement: Replacement): Promise<number> {
  const { stream, outdated } = replacement;
  // A surviving consumer counts the events stored since as pending.
  const lastSurvivor = (outdated?.stream ?? stream).state.last_seq - (outdated?.consumer.num_pending ?? 0);
  const next = Math.min(await findHandledTo(replacement), lastSurvivor) + 1;
  const sinceMs = getTimeBeforeLossMs(replacement);
  if (sinceMs === undefined) return next;
  return Math.min(next, await search(replacement, ({ storedAtMs }) => storedAtMs >= sinceMs));
}

/**
 * A time that precedes every event stored after the loss; `undefined` if none is known. The pending count is not enough
 * to find those events, since a consumer past the end may report nothing as pending.
 */
function getTimeBeforeLossMs({ outdated, position, subscribedAtMs }: Replacement): number | undefined {
  if (position.streamName !== undefined) return (position.lastStoredAtMs ?? subscribedAtMs) - clockSkewMs;
  if (outdated === undefined) return undefined;
  const { consumer } = outdated;
  if (consumer.delivered.last_active !== undefined) return Date.parse(consumer.delivered.last_active) - clockSkewMs;
  // A consumer without an ack needs all events since its creation.
  return awaitsFirstAck(consumer) ? Date.parse(consumer.created) : undefined;
}

/** The lower of this subscription's position and the outdated consumer's. At least one of them exists. */
async function findHandledTo({ api, request, stream, outdated, position }: Replacement): Promise<number> {
  const findFloor = async (consumer: ConsumerInfo | undefined): Promise<number> =>
    consumer === undefined ? Infinity : findAckFloor(api, stream, request.subject, consumer);
  const { sequence } = position.handledTo;
  const own = sequence > 0 ? sequence : await findFloor(position.followedConsumer);
  return Math.min(own, await findFloor(outdated?.consumer));
}

/** Whether the stream may have sourced events from the previous one. */
async function hasCopies({ api, request, stream: { config, state }, position }: Replacement): Promise<boolean> {
  if (hasForeignSources(config)) return true;
  try {
    // Its sources may have been removed since.
    const first = await getNextEvent(api, config.name, request.subject, state.first_seq);
    return sourceHeader.exec(first?.headers ?? '')?.[1] === position.streamName;
  } catch (error) {
    if (isForbidden(error)) return false;
    throw error;
  }
}

/** Where to resume in a stream that has sourced the previous one: after the events that were handled there. */
function findStartAfterCopies(replacement: Replacement, handledTo: number): Promise<number> {
  const lastHandled = replacement.isDrained ? Infinity : handledTo;
  return search(replacement, ({ headers }) => {
    const [, source, sequence] = sourceHeader.exec(headers) ?? [];
    return source !== replacement.position.streamName || Number(sequence) > lastHandled;
  });
}

function search({ api, request, stream }: Replacement, isWanted: (event: FoundEvent) => boolean): Promise<number> {
  const { first_seq: from, last_seq: to } = stream.state;
  return firstWhere(api, { stream: stream.config.name, subject: request.subject, from, to }, isWanted);
}
