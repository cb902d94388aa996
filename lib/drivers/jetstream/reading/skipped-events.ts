import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import type { LostRange } from '../../../core/reports/lost-events.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { getLastDelivered } from '../ack-floor.js';
import { getServerTimeMs } from '../connection/jetstream-api.js';
import type { ConsumerInfo, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';
import { estimateUnsentSinceMs, getDroppedBeforeMs, hasLimits, isFullWith } from '../streams/retention-limits.js';
import { isSameConsumer } from './identity.js';
import type { AckSubject } from './jetstream-message.js';

/**
 * Finds the events that a stream dropped before a consumer had sent them. The consumer numbers its deliveries to all
 * members, so if it has advanced by more sequences than deliveries, it has skipped the difference. Redeliveries to other
 * members count as deliveries, which makes the result a lower bound.
 *
 * In a stream with other subjects, sequences prove nothing. There it compares the deliveries with an earlier backlog.
 */
export class SkippedEvents {
  private source: { readonly consumer: ConsumerInfo; readonly method: Method } | undefined;
  private position: Position = { sequence: 0, deliveries: 0, redeliveries: 0, sinceMs: 0 };
  /** `unmeasured` if a delivery has shown that more events are waiting. */
  private backlog: Backlog | 'unmeasured' | undefined;
  private gaps: Gap[] = [];

  constructor(private readonly subject: string) {}

  get needsCheck(): boolean {
    return this.gaps.length > 0 || this.backlog === 'unmeasured';
  }

  arrived({ sequence, consumerSequence, deliveries, timestampNs, hasMore }: AckSubject, eventBytes: number): void {
    const { position, backlog } = this;
    if (!(consumerSequence > position.deliveries)) return;
    if (deliveries > 1) {
      position.redeliveries += 1;
      return;
    }
    const endsBacklog = typeof backlog === 'object' && timestampNs > backlog.untilNs;
    this.findGap(sequence - 1, consumerSequence - 1, endsBacklog, eventBytes);
    position.sequence = sequence;
    position.deliveries = consumerSequence;
    position.redeliveries = 0;
    position.sinceMs = timestampNs / nsPerMs;
    if (this.source?.method === 'backlog' && typeof this.backlog !== 'object')
      this.backlog = hasMore ? 'unmeasured' : undefined;
  }

  /** Returns the lost events in order. The consumer must have been read before the stream. */
  check(stream: StreamInfo, consumer: ConsumerInfo, isReading: boolean): LostRange[] {
    const { delivered, num_pending: pending } = consumer;
    const { stream_seq: sequence, consumer_seq: deliveries } = delivered;
    const { first_seq: first } = stream.state;
    const method = chooseMethod(stream.config, this.subject);
    const isSame = method === this.source?.method && isSameConsumer(this.source.consumer, consumer);
    this.source = { consumer, method };
    if (!isSame) this.gaps = [];
    // A server that has restarted may have set the consumer back.
    const isContinuous = isSame && isReading;
    if (!isContinuous || this.backlog === 'unmeasured') this.backlog = undefined;
    if (!isContinuous || deliveries >= this.position.deliveries + this.position.redeliveries) {
      if (isContinuous) this.findGap(sequence, deliveries, pending === 0, 0);
      const knownMs = isSame ? this.position.sinceMs : estimateUnsentSinceMs(stream, consumer);
      const oldestMs = pending === 0 ? getServerTimeMs(consumer) : Date.parse(stream.state.first_ts ?? '');
      const sinceMs = getLastDelivered(consumer) + 1 >= first && oldestMs > knownMs ? oldestMs : knownMs;
      this.position = { sequence, deliveries, redeliveries: 0, sinceMs };
    }
    if (method === 'backlog' && pending > 0) {
      const untilNs = (getServerTimeMs(consumer) + clockSkewMs) * nsPerMs;
      const { sinceMs } = this.position;
      this.backlog ??= { from: sequence + 1, sinceMs, untilNs, deliveries: deliveries + pending };
    }
    // A gap beyond the consumer's position is newer than this state of the stream.
    return this.takeLost(stream, isContinuous ? sequence : Infinity);
  }

  /** Removes the gaps up to a sequence, and returns those that a limit has caused. */
  takeLost(stream: StreamInfo, upTo = Infinity): LostRange[] {
    const lastDropped = this.source?.method === 'sequences' ? stream.state.first_seq - 1 : Infinity;
    return this.gaps
      .splice(0, this.gaps.filter(({ to }) => to <= upTo).length)
      .filter((gap) => isDroppedByLimit(gap, stream))
      .map((gap) => ({ ...gap, to: Math.min(gap.to, lastDropped) }));
  }

  /** The events that were removed, for whatever reason, and that a consumer has not reached yet. */
  findUnsent(stream: StreamInfo, consumer: ConsumerInfo): LostRange | undefined {
    const unsent = { from: getLastDelivered(consumer) + 1, to: stream.state.first_seq - 1 };
    return this.source?.method === 'sequences' && unsent.from <= unsent.to ? unsent : undefined;
  }

  /** Whether a limit explains the result of `findUnsent()`. It is a guess, since the server records no reason. */
  hasReachedLimit(stream: StreamInfo): boolean {
    return this.position.sinceMs <= getDroppedBeforeMs(stream);
  }

  /** Records a gap if the consumer has reached the sequence `to` with too few deliveries. */
  private findGap(to: number, deliveries: number, endsBacklog: boolean, eventBytes: number): void {
    const { position, backlog } = this;
    if (this.source?.method === 'sequences') {
      const count = to - position.sequence - (deliveries - position.deliveries - position.redeliveries);
      if (count > 0) this.addGap({ from: position.sequence + 1, to, sinceMs: position.sinceMs, eventBytes }, count);
    } else if (endsBacklog && typeof backlog === 'object') {
      const count = backlog.deliveries - deliveries;
      if (count > 0) this.addGap({ from: backlog.from, to, sinceMs: backlog.sinceMs, eventBytes }, count);
      this.backlog = undefined;
    }
  }

  /** @param count - how many events of the range were skipped */
  private addGap(gap: Omit<Gap, 'exceptCount'>, count: number): void {
    if (this.gaps.length < maxGaps) this.gaps.push({ ...gap, exceptCount: Math.max(0, gap.to - gap.from + 1 - count) });
  }
}

/** What the number of deliveries is compared with. */
type Method = 'sequences' | 'backlog' | 'none';

interface Position {
  sequence: number;
  /** The consumer's deliveries at `sequence`. */
  deliveries: number;
  /** The redeliveries that have arrived here since. */
  redeliveries: number;
  /** No event after `sequence` was stored before this time. */
  sinceMs: number;
}

interface Gap extends Required<LostRange> {
  /** None of its events was stored before this time. */
  readonly sinceMs: number;
  /** The size of the event after it; 0 if unknown. */
  readonly eventBytes: number;
}

/** The events that were waiting at `untilNs`. The consumer has sent them all when it reaches `deliveries`. */
interface Backlog extends Pick<Gap, 'from' | 'sinceMs'> {
  readonly untilNs: number;
  readonly deliveries: number;
}

function chooseMethod(config: StreamConfig, subject: string): Method {
  const { subjects = [], max_msgs_per_subject: perSubject = 0 } = config;
  const isWholeStream =
    subjects.length > 0 && subjects.every((each) => each === subject || (!isPattern(each) && covers(subject, each)));
  // With several subjects, a limit per subject replaces old events on purpose.
  if (perSubject > 0 && (isPattern(subject) || !isWholeStream)) return 'none';
  if (isWholeStream) return 'sequences';
  return hasLimits(config) ? 'backlog' : 'none';
}

function isDroppedByLimit({ from, to, sinceMs, eventBytes }: Gap, stream: StreamInfo): boolean {
  const { config, state } = stream;
  // A limit drops the oldest event first.
  if (from >= state.first_seq) return false;
  if (sinceMs <= getDroppedBeforeMs(stream)) return true;
  // Acks remove events from such a stream, so it may have been full with the events that followed the gap.
  const laterCount = state.last_seq - to;
  const averageBytes = state.messages > 0 ? state.bytes / state.messages : eventBytes;
  return (config.retention ?? 'limits') !== 'limits' && isFullWith(config, laterCount, laterCount * averageBytes);
}

const maxGaps = 50_000;

/** In a cluster, the stream and the consumer may be led by different servers. */
const clockSkewMs = 250;
