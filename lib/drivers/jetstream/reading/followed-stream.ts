import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import type { StartAt } from '../../../core/options/subscription.js';
import { nsPerMs, pauseFor } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import { hasForeignSources } from '../delayed/schedule.js';
import { firstWhere, getNextEvent } from '../find-event.js';
import type { FoundEvent } from '../find-event.js';
import {
  getServerTimeMs,
  hasEvents,
  hasLeader,
  holds,
  isForbidden,
  JetStreamApiError,
  unlessMissing,
} from '../jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamConfig, StreamInfo } from '../jetstream-api.js';
import type { JetStreamStreams } from '../jetstream-streams.js';
import { findAckFloor } from './ack-floor.js';
import { sourceHeader } from './copied-times.js';
import type { AbsoluteStart } from './copied-times.js';
import { existedAt, isSameConsumer } from './identity.js';
import type { JetStreamMessage } from './jetstream-message.js';
import { finishMovedSubject, findMovedSubject, hasEarlierEvents, getReadElsewhereMs } from './moved-subject.js';
import type { MovedSubject, MovedSubjectReader } from './moved-subject.js';
import { findSkipEvidence } from './skip-evidence.js';
import type { StreamIndex } from './stream-index.js';
import { StreamPosition } from './stream-position.js';
import type { FollowOptions, StreamChange } from './stream-position.js';

export interface FollowedStreamHost {
  readonly api: JetStreamApi;
  readonly streams: JetStreamStreams;
  readonly consumersByStream: StreamIndex;
  /** The streams that still store events of subjects they have stopped listening to. */
  readonly formerSubjects: StreamIndex;
  readonly clock: Clock;
  readonly reconnector: Pick<Reconnector, 'report' | 'problems'>;
  /** External consumers are never deleted. */
  readonly hasExternalConsumers: boolean;
  onWarning(error: StanError): void;
}

/** The stream and consumer that a subscription reads from. */
interface ReadTarget {
  readonly stream: StreamInfo;
  /** `undefined` if there is none, or if it is unusable. */
  readonly consumer?: ConsumerInfo | undefined;
  /** The stream had the subject temporarily, between the followed stream and the current one. */
  readonly isInterim?: boolean | undefined;
}

/** The result of `find()`, which `start()` and `follow()` take. */
interface Lookup extends ReadTarget {
  /** How the stream has changed since it was last followed; `undefined` if it has not. */
  readonly change: StreamChange | undefined;
  /** `find()` has deleted the consumer. */
  readonly hasDeleted?: boolean;
}

/** A consumer that would skip stored events, and its stream at that time. */
interface OutdatedConsumer {
  readonly stream: StreamInfo;
  readonly consumer: ConsumerInfo;
  readonly evidence: string;
}

/**
 * How the followed stream relates to the subject.
 * - `copy`: it has never listened to the subject, like a mirror or an unfinished copy from STAN.
 * - `origin`: it listens to the subject, or has events left from when it did.
 * - `drained`: the subject has moved elsewhere, and every event in the stream is handled.
 */
type StreamState = 'copy' | 'origin' | 'drained';

/** The start position of a consumer that has to be created. */
export interface NewStart<Start = AbsoluteStart> {
  readonly startAt: Start;
  /** Why the previous consumer is unusable; `undefined` if there was none. */
  readonly why?: string;
  /** What happened to the events that the previous consumer had delivered without getting an ack. */
  readonly advice?: string;
}

/**
 * The allowed clock skew between servers. The duplicates that this margin causes are recognized by the subscription.
 */
const clockDifferenceMs = 5_000;
/**
 * The delay before a second check: a server that has just started may not know a stream's last sequence yet, and an
 * operator may be replacing the consumer.
 */
const recheckMs = 1_000;
/** Handlers that are merely running normally end within this time. */
const blockedMoveMs = 15_000;

/**
 * Decides where a subscription reads, while operators move its subject between streams and delete, recreate or restore
 * streams and consumers. {@link StreamPosition} detects whether these have changed.
 */
export class FollowedStream {
  private readonly position: StreamPosition;
  /** When the subscription started, by the server's clock. */
  private beganAtMs = 0;
  private state: StreamState = 'copy';
  /** The streams that the subject has left, with the last delivered sequence, in case it returns. */
  private readonly left = new Map<string, { readonly stream: StreamInfo; readonly sentTo: number }>();
  /**
   * The events stored in other streams while the subject was moved; set until the subscription is back in its own
   * stream.
   */
  private move: (MovedSubject & { readonly home: string; readonly streams: readonly string[] }) | undefined;
  /** Kept until the consumer is replaced, since a peer may delete it first, or creating the next one may fail. */
  private outdated: OutdatedConsumer | undefined;
  /** Since when only unacked events have kept it on a stream that has lost the subject. */
  private blockedSinceMs: number | undefined;

  constructor(
    private readonly request: Pick<
      DriverSubscriptionRequest,
      'subject' | 'durableName' | 'startAt' | 'resumeAt' | 'singleActive'
    >,
    private readonly consumer: string,
    private readonly host: FollowedStreamHost,
  ) {
    this.position = new StreamPosition(host.api);
  }

  get lastSequence(): number {
    return this.position.lastEvent.sequence;
  }

  /** Whether the subscription switches streams as soon as it has drained the current one. */
  get isFollowingMove(): boolean {
    return this.move !== undefined;
  }

  /** The creation time of the consumer whose position the next one continues. */
  get consumerCreatedAt(): string | undefined {
    return this.position.followedConsumer?.created;
  }

  /** Returns false if earlier events have to be read from another stream first. */
  arrived(message: JetStreamMessage): boolean {
    if (this.move !== undefined && message.timestampNs > (this.move.toMs + 1) * nsPerMs) return false;
    this.position.arrived(message);
    return true;
  }

  /** Called at every heartbeat; there are `count` heartbeats per ack wait. */
  heartbeat(count: number): void {
    this.position.heartbeat(count);
  }

  isWantedAgain(message: JetStreamMessage): boolean {
    return this.position.isWantedAgain(message);
  }

  /**
   * Finds the stream to read from, and its consumer if that is usable. This is the stream with the subject, or the
   * previous one while its consumer still has events or no stream has the subject. Rejects with a `JetStreamApiError`.
   */
  async find(): Promise<Lookup> {
    for (let isRecheck = false; ; isRecheck = true) {
      const lookup = await this.lookUp();
      const { consumer, change } = lookup;
      const outdated = this.findOutdated(lookup);
      if (outdated !== undefined) {
        if (await this.confirmOutdated(outdated, change)) return this.discardConsumer(lookup);
      } else if (consumer !== undefined) {
        this.outdated = undefined;
        // This makes the subscription forget its position in the previous stream.
        if (change !== undefined && this.request.durableName === undefined) this.request.resumeAt(true);
        return lookup;
      } else if (isRecheck || !this.mayComeBack(lookup)) return lookup;
      await pauseFor(this.host.clock, recheckMs);
    }
  }

  /** The start position for a new consumer. Rejects with a `JetStreamApiError`. */
  async start({ stream, change }: Lookup): Promise<NewStart> {
    const { move } = this;
    if (move !== undefined && stream.config.name === move.stream) return startInOtherStream(move, stream);
    const isFirst = this.position.name === undefined && this.outdated === undefined;
    const start = isFirst ? { startAt: this.request.startAt } : await this.startAgain(stream, change);
    return { ...start, startAt: toAbsoluteStart(start.startAt, stream) };
  }

  /** Records the stream and consumer that the subscription reads from now. */
  follow({ stream, change, isInterim = false }: Lookup, consumer: ConsumerInfo, how: FollowOptions): void {
    const { name } = this.position;
    const isMoved = name !== undefined && name !== stream.config.name;
    // Members that start later would search that consumer for events. During a temporary move it stays, to show them
    // that none are left.
    if (isMoved && this.state === 'drained' && !this.host.hasExternalConsumers && this.move === undefined)
      this.host.api.deleteConsumer(name, this.consumer).catch(() => undefined);
    const ownsSubject = holds(stream.config, this.request.subject);
    if (isMoved && stream.config.name === this.move?.home) {
      void finishMovedSubject(this.reader, this.move, consumer);
      this.move = undefined;
    }
    if (ownsSubject || isInterim) this.state = 'origin';
    else if (isMoved || change !== undefined) this.state = 'copy';
    this.position.follow(stream, consumer, { ...how, isSameStream: name !== undefined && change === undefined });
    this.outdated = undefined;
    if (ownsSubject) void this.position.loadTimestamp();
  }

  clearProblem(): void {
    this.host.reconnector.problems.clear(this);
  }

  private async lookUp(): Promise<Lookup> {
    const { lastEvent } = this.position;
    const target = await this.findTarget();
    const { stream, consumer, isInterim = false } = target;
    this.beganAtMs ||= getServerTimeMs(stream);
    if (this.outdated?.stream.config.name !== stream.config.name) this.outdated = undefined;
    if (isInterim) return { ...target, change: { kind: 'interim' } };
    return { ...target, change: await this.position.findChange(stream, consumer, lastEvent) };
  }

  private findOutdated({ stream, consumer, change }: Lookup): OutdatedConsumer | undefined {
    if (consumer === undefined) return undefined;
    const { followedConsumer } = this.position;
    const hasSetFilter = followedConsumer !== undefined && !this.host.hasExternalConsumers;
    const evidence = findSkipEvidence(stream, consumer, {
      lostSequence: isSameConsumer(followedConsumer, consumer) ? change?.lostSequence : undefined,
      subject: hasSetFilter ? this.request.subject : undefined,
    });
    return evidence === undefined ? undefined : { stream, consumer, evidence };
  }

  /**
   * Records an outdated consumer, and resolves with whether the previous check found the same one. It reads the consumer
   * again, because a peer may have replaced it, and because its pending count must include every event of the stream.
   */
  private async confirmOutdated(found: OutdatedConsumer, change: StreamChange | undefined): Promise<boolean> {
    const { stream } = found;
    const previous = this.outdated?.consumer;
    const consumer = await unlessMissing(this.host.api.consumerInfo(stream.config.name, this.consumer));
    const latest = isSameConsumer(found.consumer, consumer)
      ? this.findOutdated({ stream, consumer, change })
      : undefined;
    this.outdated = latest ?? this.outdated ?? found;
    return isSameConsumer(previous, latest?.consumer);
  }

  private async discardConsumer({ stream, change, isInterim }: Lookup): Promise<Lookup> {
    const { api, hasExternalConsumers } = this.host;
    if (!hasExternalConsumers) await unlessMissing(api.deleteConsumer(stream.config.name, this.consumer));
    return { stream, change, isInterim, hasDeleted: !hasExternalConsumers };
  }

  private async findTarget(): Promise<ReadTarget> {
    const { subject, durableName } = this.request;
    const { streams } = this.host;
    const { name } = this.position;
    const before = name === undefined ? undefined : await unlessMissing(this.inspect(name));
    if (before === undefined) {
      if (name !== undefined) streams.forget(subject);
      const current = await streams.ensure(subject);
      const target = (await this.findBetween(current)) ?? (await this.inspect(current));
      const isNew = name === undefined && durableName !== undefined && target.consumer === undefined;
      return (isNew ? await this.findLeftBehind(target.stream.config.name) : await this.checkForMove(target)) ?? target;
    }
    const hasLostSubject = this.state !== 'copy' && !holds(before.stream.config, subject);
    const isDrained = hasLostSubject && before.consumer !== undefined && !hasEvents(before.consumer);
    if (this.state !== 'copy') this.state = isDrained ? 'drained' : 'origin';
    if (isDrained) {
      const { stream } = before;
      this.left.set(stream.config.name, { stream, sentTo: before.consumer.delivered.stream_seq });
    }
    if (!hasLostSubject || (before.consumer !== undefined && !isDrained)) {
      await this.checkBlockedMove(before, hasLostSubject);
      return (await this.followMove(before)) ?? before;
    }
    this.blockedSinceMs = undefined;
    const next = await streams.check(subject);
    const between = await this.findBetween(next?.name);
    if (between !== undefined) return between;
    if (next === undefined) {
      this.reportNoStream(before.stream.config.name);
      return before;
    }
    this.clearProblem();
    return this.inspect(next.name);
  }

  /** At startup: the subject may have been moved to another stream and back. */
  private async checkForMove(target: ReadTarget): Promise<ReadTarget | undefined> {
    const { formerSubjects, hasExternalConsumers } = this.host;
    const { stream, consumer } = target;
    if (this.position.name !== undefined || this.request.durableName === undefined) return undefined;
    this.move = undefined;
    if (consumer === undefined || hasExternalConsumers || !holds(stream.config, this.request.subject)) return undefined;
    // If another member is pulling, the group was not stopped. With `singleActive` every member checks, since any may
    // be pinned next.
    if (consumer.num_waiting > 0 && this.request.singleActive !== true) return undefined;
    const move = await findMovedSubject(this.reader, formerSubjects, { stream, consumer });
    if (move === undefined) return undefined;
    this.move = { ...move, home: stream.config.name, streams: [move.stream] };
    return this.followMove(target);
  }

  /** Resolves with the other stream once all earlier events in this one are handled. */
  private async followMove({ stream, consumer }: ReadTarget): Promise<ReadTarget | undefined> {
    const { move } = this;
    if (move === undefined || consumer === undefined || stream.config.name !== move.home) return undefined;
    if (await hasEarlierEvents(this.reader, stream, consumer, move)) return undefined;
    const target = await unlessMissing(this.inspect(move.stream));
    // Other members may already have read the other stream.
    const isOver = async (): Promise<boolean> =>
      getReadElsewhereMs(await this.host.api.consumerInfo(move.home, this.consumer)) >= move.toMs;
    if (target === undefined || (target.consumer === undefined && (await isOver()))) {
      this.move = undefined;
      return undefined;
    }
    return { ...target, isInterim: true };
  }

  private extendMove(stream: string, toMs: number): void {
    if (this.move === undefined) return;
    this.move = { ...this.move, toMs, streams: [...this.move.streams, stream] };
  }

  private get reader(): MovedSubjectReader {
    return { api: this.host.api, subject: this.request.subject, consumer: this.consumer };
  }

  /**
   * The subject may have been moved several times since the last check. Resolves with the first stream that had it
   * after the followed one and stored events for it.
   */
  private async findBetween(current: string | undefined): Promise<ReadTarget | undefined> {
    const { position, host } = this;
    const { name } = position;
    if (name === undefined || host.hasExternalConsumers) return undefined;
    const which = { last_by_subj: this.request.subject };
    const sinceMs = await position.lastLeftAtMs(which);
    let untilMs = Infinity;
    let between: string | undefined;
    for (const stream of await host.formerSubjects.streamsWith(this.request.subject)) {
      const lastMs = stream === name || stream === current ? undefined : await position.storedAtMs(stream, which);
      if (lastMs === undefined || lastMs <= sinceMs || lastMs >= untilMs) continue;
      untilMs = lastMs;
      between = stream;
    }
    if (between === undefined) return undefined;
    this.extendMove(between, untilMs);
    return { ...(await this.inspect(between)), isInterim: true };
  }

  /**
   * The program that deleted the consumer may be about to recreate it. With retention "interest", waiting for that
   * would lose events.
   */
  private mayComeBack({ stream, change }: Lookup): boolean {
    if (this.position.name === undefined || change !== undefined) return false;
    return this.request.durableName !== undefined && stream.config.retention !== 'interest';
  }

  /**
   * Requests the consumer first, so that the stream cannot appear to have fewer events than the consumer has delivered.
   * Accepts only the responses of leaders.
   */
  private async inspect(name: string): Promise<ReadTarget> {
    const { api, clock } = this.host;
    for (let isRecheck = false; ; isRecheck = true) {
      const consumer = await unlessMissing(api.consumerInfo(name, this.consumer));
      const stream = await api.streamInfo(name);
      if (hasLeader(stream, consumer)) return { stream, consumer };
      if (isRecheck) throw new JetStreamApiError(`the stream "${name}" or its consumer has no leader`, 503);
      // A consumer that a peer has just created is still electing its first leader.
      await pauseFor(clock, recheckMs);
    }
  }

  /**
   * If the subject was moved while the service was down, its consumer is in the old stream, and the events left there
   * come first. Resolves with `undefined` if there are none.
   */
  private async findLeftBehind(current: string): Promise<ReadTarget | undefined> {
    const { api, consumersByStream } = this.host;
    const found: { readonly stream: string; readonly consumer: ConsumerInfo }[] = [];
    for (const stream of await consumersByStream.streamsWith(this.consumer)) {
      const consumer = stream === current ? undefined : await unlessMissing(api.consumerInfo(stream, this.consumer));
      // With `consumerName`, consumers of other subjects may have the same name.
      if (consumer?.config.filter_subject === this.request.subject) found.push({ stream, consumer });
    }
    found.sort((one, other) => Date.parse(one.consumer.created) - Date.parse(other.consumer.created));
    const left = found.find(({ consumer }) => hasEvents(consumer)) ?? found.at(-1);
    if (left === undefined) return undefined;
    const { stream, consumer = left.consumer } = await this.inspect(left.stream);
    this.position.follow(stream, consumer, { isMadeHere: false, isReading: false, isSameStream: false });
    this.state = hasEvents(consumer) ? 'origin' : 'drained';
    if (this.state === 'drained') {
      await this.position.loadTimestamp({ last_by_subj: this.request.subject });
      return this.findBetween(current);
    }
    const reason = `its subject was moved from the stream "${left.stream}" to "${current}"`;
    const advice = 'the events that are left in the old stream are handled first';
    this.host.onWarning(subscriptionProblem(this.request.subject, reason, advice));
    return { stream, consumer };
  }

  /** The start position after the consumer was lost, for example to its inactive threshold. */
  private async startAgain(info: StreamInfo, change: StreamChange | undefined): Promise<NewStart<StartAt>> {
    const { outdated } = this;
    const isChanged = change !== undefined || outdated !== undefined;
    const { config } = info;
    const why = describeCause(config.name, change, outdated);
    const notice = { why, advice: this.adviceFor(config, isChanged) };
    const isDurable = this.request.durableName !== undefined;
    // A work queue has deleted the handled events, and the server accepts no other start position.
    if (config.retention === 'workqueue') return { startAt: 'first', ...(isDurable ? notice : { why }) };
    if (!isDurable) return { startAt: this.resumeAt(isChanged), why };
    if (outdated !== undefined || change?.kind === 'restored')
      return { startAt: { sequence: await this.sequenceAfterLoss(info) }, ...notice };
    if (change === undefined) return { startAt: { sequence: (await this.findHandledTo(info)) + 1 }, ...notice };
    const { sequence, timestampNs } = this.position.handledTo;
    const left = this.left.get(config.name);
    if (left !== undefined && existedAt(left.stream, info))
      return { startAt: { sequence: left.sentTo + 1 }, ...notice };
    if (hasForeignSources(config) || (await this.beginsWithCopies(info)))
      return { startAt: { sequence: await this.sequenceAfterCopies(info, sequence) }, ...notice };
    // Sequences restart at 1 in the new stream, so the position is a time.
    if (timestampNs === 0) return { startAt: 'first', ...notice };
    return { startAt: { time: new Date(timestampNs / nsPerMs - clockDifferenceMs) }, ...notice };
  }

  /** The server's list of pending redeliveries was deleted with the old consumer. */
  private adviceFor({ retention }: StreamConfig, isChanged: boolean): string {
    if (this.state === 'drained') return 'the subscription continues there';
    const { sequence } = this.position.handledTo;
    const isKnown = !isChanged && sequence > 0;
    const which = isKnown ? `events up to ${sequence}` : 'events';
    const forgotten = `its consumer was recreated; publish ${which} again if they had failed or were deferred`;
    if (retention !== 'interest') return forgotten;
    return `${forgotten}, as well as those published in the meantime, which the stream has not kept`;
  }

  /** Without a durable name, the subscription tracks its own position. */
  private resumeAt(isChanged: boolean): StartAt {
    const startAt = this.request.resumeAt(isChanged);
    const isNumber = typeof startAt === 'object' && 'sequence' in startAt;
    // No event has arrived yet, and sequences restart at 1.
    return isChanged && isNumber ? { time: new Date(this.beganAtMs - clockDifferenceMs) } : startAt;
  }

  /**
   * Where to resume in a stream that was restored or has lost its last events: after the surviving handled events, and
   * before all that were stored since. The new events reuse sequences that were already handled.
   */
  private async sequenceAfterLoss(stream: StreamInfo): Promise<number> {
    const { config, state } = stream;
    const { outdated } = this;
    // A surviving consumer counts the events stored since as pending.
    const lastSurvivor = (outdated?.stream ?? stream).state.last_seq - (outdated?.consumer.num_pending ?? 0);
    const next = Math.min(await this.findHandledTo(stream), lastSurvivor) + 1;
    const lastSentAtMs = Date.parse(outdated?.consumer.delivered.last_active ?? '');
    const sinceMs = this.position.name === undefined ? lastSentAtMs : (this.position.lastStoredAtMs ?? this.beganAtMs);
    if (Number.isNaN(sinceMs)) return next;
    const range = { stream: config.name, subject: this.request.subject, from: state.first_seq, to: state.last_seq };
    const isNew = ({ storedAtMs }: FoundEvent): boolean => storedAtMs >= sinceMs - clockDifferenceMs;
    return Math.min(next, await firstWhere(this.host.api, range, isNew));
  }

  /** The lower of this subscription's position and the outdated consumer's, as far as they exist. */
  private async findHandledTo(stream: StreamInfo): Promise<number> {
    const { handledTo, followedConsumer } = this.position;
    const findFloor = async (consumer: ConsumerInfo | undefined): Promise<number> =>
      consumer === undefined ? Infinity : findAckFloor(this.host.api, stream, this.request.subject, consumer);
    const own = handledTo.sequence > 0 ? handledTo.sequence : await findFloor(followedConsumer);
    return Math.min(own, await findFloor(this.outdated?.consumer));
  }

  /** Its sources may have been removed since. */
  private async beginsWithCopies({ config, state }: StreamInfo): Promise<boolean> {
    try {
      const first = await getNextEvent(this.host.api, config.name, this.request.subject, state.first_seq);
      return sourceHeader.exec(first?.headers ?? '')?.[1] === this.position.name;
    } catch (error) {
      if (isForbidden(error)) return false;
      throw error;
    }
  }

  /** Where to resume in a stream that has sourced the previous one: after the events that were handled there. */
  private sequenceAfterCopies({ config, state }: StreamInfo, handledTo: number): Promise<number> {
    const lastHandled = this.state === 'drained' ? Infinity : handledTo;
    const range = { stream: config.name, subject: this.request.subject, from: state.first_seq, to: state.last_seq };
    return firstWhere(this.host.api, range, ({ headers }) => {
      const [, stream, sequence] = sourceHeader.exec(headers) ?? [];
      return stream !== this.position.name || Number(sequence) > lastHandled;
    });
  }

  /** An event that waits for a retry may keep the subscription from following its subject for days. */
  private async checkBlockedMove({ stream, consumer }: ReadTarget, hasLostSubject: boolean): Promise<void> {
    const nowMs = this.host.clock.nowMs();
    const isBlocked = hasLostSubject && consumer?.num_pending === 0;
    this.blockedSinceMs = isBlocked ? (this.blockedSinceMs ?? nowMs) : undefined;
    if (nowMs - (this.blockedSinceMs ?? nowMs) < blockedMoveMs) {
      this.clearProblem();
      return;
    }
    const reason = `the stream "${stream.config.name}" has lost its subject, and new events wait until its unacked events are handled`;
    const advice = 'see them with "nestjs-stan retries list", and retry or dead-letter them';
    this.reportProblem(reason, advice);
  }

  private reportNoStream(name: string): void {
    const reason = `the stream "${name}" has lost its subject, and no other stream has it, so no events arrive`;
    this.reportProblem(reason, 'add the subject to a stream');
  }

  private reportProblem(reason: string, advice: string): void {
    const { subject } = this.request;
    this.host.reconnector.report(this, { kind: 'stream', subject }, subscriptionProblem(subject, reason, advice));
  }
}

function describeCause(
  stream: string,
  change: StreamChange | undefined,
  outdated: OutdatedConsumer | undefined,
): string {
  const causes = {
    moved: `its subject belongs to the stream "${stream}" now`,
    interim: `its subject belonged to the stream "${stream}" for a while`,
    recreated: 'its stream was deleted',
    restored: 'its stream was restored from an older copy',
  };
  const cause = change === undefined ? undefined : causes[change.kind];
  if (outdated === undefined) return cause ?? 'its consumer was deleted';
  return `${cause ?? 'its consumer would have skipped events'} (${outdated.evidence})`;
}

/** `agoMs` counts from the server's clock, and a sequence beyond the last event means the next new one, as on STAN. */
function toAbsoluteStart(startAt: StartAt, stream: StreamInfo): AbsoluteStart {
  if (typeof startAt !== 'object' || 'time' in startAt) return startAt;
  if ('agoMs' in startAt) return { time: new Date(Math.max(0, getServerTimeMs(stream) - startAt.agoMs)) };
  return { sequence: Math.min(startAt.sequence, stream.state.last_seq + 1) };
}

function startInOtherStream(
  { home, fromMs }: MovedSubject & { readonly home: string },
  { config }: StreamInfo,
): NewStart {
  const why = `its subject was moved from the stream "${home}" to "${config.name}", and back`;
  const startAt = config.retention === 'workqueue' ? 'first' : { time: new Date(fromMs) };
  return { startAt, why, advice: 'the events that are left there are handled now' };
}
