import { hasLeader, holds } from '../connection/jetstream-api.js';
import type { ConsumerInfo, StreamInfo } from '../connection/jetstream-api.js';
import { isBeingCopied, stageKey } from '../streams/jetstream-streams.js';
import { consumerMetadata } from './service-consumer.js';

/** A consumer that would skip stored events, and its stream at that time. */
export interface OutdatedConsumer {
  readonly stream: StreamInfo;
  readonly consumer: ConsumerInfo;
  readonly evidence: string;
}

/** What a subscription knows from reading the consumer. */
interface ReadHistory {
  /** The last sequence received from this consumer. Set only if the stream has lost that event, as after a restore. */
  readonly lostSequence: number | undefined;
  /** The subject that the consumer's filter included. */
  readonly subject: string | undefined;
}

/**
 * A service replaces a durable only if that very durable would skip stored events. Returns the evidence for the log, or
 * `undefined` if the consumer has to stay. A creation time is never evidence, nor is a response without a leader.
 *
 * Read the consumer before the stream, or a new event makes it appear to be past the end.
 */
export function findSkipEvidence(
  stream: StreamInfo,
  consumer: ConsumerInfo,
  { lostSequence, subject }: ReadHistory,
): string | undefined {
  if (!hasLeader(stream, consumer)) return undefined;
  const { config, delivered, num_pending: pending } = consumer;
  const position = delivered.stream_seq;
  const end = stream.state.last_seq;
  const isOfService =
    config.metadata?.[consumerMetadata.client] !== undefined && config.metadata[stageKey] === undefined;
  const isFullyMigrated = config.metadata?.[stageKey] === 'ready' && !isBeingCopied(stream.config);

  // An operator, or a migration whose copy lags, may start a consumer beyond the end. A service never does.
  const mayStartBeyondEnd = !isOfService && !isFullyMigrated;
  const awaitsItsStart = mayStartBeyondEnd && lostSequence === undefined && position < (config.opt_start_seq ?? 0);
  if (position > end && !awaitsItsStart) return `the consumer was at ${position}, but the stream ended at ${end}`;

  if (lostSequence !== undefined && lostSequence <= position)
    return `the consumer was at ${position}, but sequence ${lostSequence} holds another event now`;

  // The same loss, seen by a new process: the server counts events at reused sequences as pending, but never sends them.
  if (isOfService && delivered.last_active === undefined && pending > end - position)
    return `the consumer was at ${position} with ${pending} events to send, but the stream ended at ${end}`;

  // A stream with retention "interest" has not kept the events that the filter excluded.
  if (subject === undefined || stream.config.retention === 'interest') return undefined;
  const filters = config.filter_subject ? [config.filter_subject] : (config.filter_subjects ?? []);
  const hasSubject = filters.length === 0 || holds({ subjects: filters }, subject);
  return hasSubject ? undefined : "the consumer's filter lacked the subject";
}
