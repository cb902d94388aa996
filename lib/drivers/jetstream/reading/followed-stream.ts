import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import type { StartAt } from '../../../core/options/subscription.js';
import { nsPerMs, pauseFor } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import {
  getServerTimeMs,
  hasEvents,
  hasLeader,
  holds,
  JetStreamApiError,
  unlessMissing,
} from '../connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import type { JetStreamStreams } from '../streams/jetstream-streams.js';
import type { AbsoluteStart } from './copied-times.js';
import { existedAt, isSameConsumer } from './identity.js';
import type { JetStreamMessage } from './jetstream-message.js';
import { finishMovedSubject, findMovedSubject, hasEarlierEvents, getReadElsewhereMs } from './moved-subject.js';
import type { MovedSubject, MovedSubjectReader } from './moved-subject.js';
import { describeAdvice, describeReason, findReplacementStart } from './replacement-start.js';
import type { Replacement } from './replacement-start.js';
import { findSkipEvidence } from './skip-evidence.js';
import type { OutdatedConsumer } from './skip-evidence.js';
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

/** The result of `reconcile()`, which `findStart()` and `follow()` take. */
interface Lookup extends ReadTarget {
  /** How the stream has changed since it was last followed; `undefined` if it has not. */
  readonly change: StreamChange | undefined;
  /** `reconcile()` has deleted the consumer. */
  readonly hasDeleted?: boolean;
}

/**
 * How the followed stream relates to the subject.
 * - `copy`: it has never listened to the subject, like a mirror or an unfinished copy from STAN.
 * - `origin`: it listens to the subject, or has events left from when it did.
 * - `drained`: the subject has moved elsewhere, and every event in the stream is handled.
 */
type StreamState = 'copy' | 'origin' | 'drained';

/** The start position of a consumer that has to be created. */
export interface NewStart {
  readonly startAt: AbsoluteStart;
  /** Why a durable is replaced, and what that means for its unacked events. */
  readonly warning?: { readonly reason: string; readonly advice: string };
}

/** The subject was moved to other streams and back while the service was stopped. */
interface MissedMove extends MovedSubject {
  /** The stream that has the subject again. */
  readonly home: string;
  /** The other streams that have been read so far. */
  readonly streams: readonly string[];
}

/**
 * The delay before a second check: a server that has just started may not know a stream's last sequence yet, and an
 * operator may be replacing the consumer.
 */
const recheckMs = 1_000;
/** Handlers that are merely running normally end within this time. */
const blockedMoveMs = 15_000;

/**
 * Decides where a subscription reads, while operators move its subject between streams and delete, recreate or restore
 * streams and consumers. Each check has three steps:
 * 1. `reconcile()` selects the stream, and deletes its consumer if {@link findSkipEvidence} says so twice.
 * 2. If there is no consumer, the caller creates one at `findStart()`.
 * 3. `follow()` records both in the {@link StreamPosition}, with which the next check compares.
 */
export class FollowedStream {
  private position: StreamPosition;
  /** The position before a pause. It applies only if the stream was lost meanwhile. */
  private pausedAt: StreamPosition | undefined;
  /** When the subscription started, by the server's clock. */
  private subscribedAtMs = 0;
  private state: StreamState = 'copy';
  /** The streams that the subject has left, with the last delivered sequence, in case it returns. */
  private readonly drainedStreams = new Map<string, { readonly stream: StreamInfo; readonly sentTo: number }>();
  /** Set until the subscription is back in its own stream. */
  private missedMove: MissedMove | undefined;
  /** Kept until the consumer is replaced, since a peer may delete it first, or creating the next one may fail. */
  private outdated: OutdatedConsumer | undefined;
  /** Since when only unacked events have kept it on a stream that has lost the subject. */
  private blockedSinceMs: number | undefined;

  constructor(
    private readonly request: Pick<
      DriverSubscriptionRequest,
      'subject' | 'durableName' | 'startAt' | 'resumeAt' | 'singleActive'
    >,
    private readonly consumerName: string,
    private readonly host: FollowedStreamHost,
  ) {
    this.position = new StreamPosition(host.api);
  }

  get lastSequence(): number {
    return this.position.lastEvent.sequence;
  }

  /** Whether the subscription switches streams as soon as it has drained the current one. */
  get isFollowingMove(): boolean {
    return this.missedMove !== undefined;
  }

  /** The creation time of the consumer whose position the next one continues. */
  get consumerCreatedAt(): string | undefined {
    return this.position.followedConsumer?.created;
  }

  /** Call it before the first `reconcile()` after a pause. */
  continueFrom(previous: FollowedStream): void {
    this.pausedAt = previous.position;
    this.subscribedAtMs = previous.subscribedAtMs;
  }

  /** Returns false if earlier events have to be read from another stream first. */
  arrived(message: JetStreamMessage): boolean {
    if (this.missedMove !== undefined && message.timestampNs > (this.missedMove.toMs + 1) * nsPerMs) return false;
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
  async reconcile(): Promise<Lookup> {
    for (let isRecheck = false; ; isRecheck = true) {
      if (isRecheck) await pauseFor(this.host.clock, recheckMs);
      const lookup = await this.lookUp();
      if (lookup.consumer === undefined) {
        if (!isRecheck && this.mayBeRecreated(lookup)) continue;
        return lookup;
      }
      const outdated = this.findOutdated(lookup);
      if (outdated === undefined) {
        this.outdated = undefined;
        // This makes the subscription forget its position in the previous stream.
        if (lookup.change !== undefined && this.request.durableName === undefined) this.request.resumeAt(true);
        return lookup;
      }
      // The first finding is only recorded, so a consumer is deleted at the second check at the earliest.
      const outdatedAtLastCheck = this.outdated?.consumer;
      const confirmed = await this.rereadOutdated(outdated, lookup.change);
      // If a peer has just deleted the consumer, its replacement still needs the last known position.
      this.outdated = confirmed ?? this.outdated ?? outdated;
      if (isSameConsumer(outdatedAtLastCheck, confirmed?.consumer)) return this.discardConsumer(lookup);
    }
  }

  /** The start position for a new consumer. Rejects with a `JetStreamApiError`. */
  async findStart({ stream, change }: Lookup): Promise<NewStart> {
    const { missedMove: move, request, position, outdated } = this;
    if (move?.stream === stream.config.name) return getInterimStart(move, stream);
    const isFirst = position.streamName === undefined && outdated === undefined;
    if (isFirst) return { startAt: toAbsoluteStart(request.startAt, stream) };
    const drained = this.drainedStreams.get(stream.config.name);
    const replacement: Replacement = {
      api: this.host.api,
      request,
      stream,
      change,
      outdated,
      position,
      isDrained: this.state === 'drained',
      leftAtSequence: drained !== undefined && existedAt(drained.stream, stream) ? drained.sentTo : undefined,
      subscribedAtMs: this.subscribedAtMs,
    };
    const warning = { reason: describeReason(replacement), advice: describeAdvice(replacement) };
    const startAt = toAbsoluteStart(await findReplacementStart(replacement), stream);
    return request.durableName === undefined ? { startAt } : { startAt, warning };
  }

  /** Records the stream and consumer that the subscription reads from now. */
  follow({ stream, change, isInterim = false }: Lookup, consumer: ConsumerInfo, options: FollowOptions): void {
    const name = this.position.streamName;
    const isMoved = name !== undefined && name !== stream.config.name;
    // Members that start later would search the drained consumer for events. During a missed move it stays, to show
    // them that none are left.
    if (isMoved && this.state === 'drained' && !this.host.hasExternalConsumers && this.missedMove === undefined)
      this.host.api.deleteConsumer(name, this.consumerName).catch(() => undefined);
    const ownsSubject = holds(stream.config, this.request.subject);
    if (isMoved && stream.config.name === this.missedMove?.home) {
      void finishMovedSubject(this.reader, this.missedMove, consumer);
      this.missedMove = undefined;
    }
    if (ownsSubject || isInterim) this.state = 'origin';
    else if (isMoved || change !== undefined) this.state = 'copy';
    this.position.follow(stream, consumer, { ...options, isSameStream: name !== undefined && change === undefined });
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
    this.subscribedAtMs ||= getServerTimeMs(stream);
    if (this.outdated?.stream.config.name !== stream.config.name) this.outdated = undefined;
    if (isInterim) return { ...target, change: { kind: 'interim' } };
    const change =
      (await this.resumeAfterLoss(target)) ?? (await this.position.findChange(stream, consumer, lastEvent));
    return { ...target, change };
  }

  /** Returns to the position before a pause if the stream was lost meanwhile, since `startAt` would skip its new events. */
  private async resumeAfterLoss({ stream, consumer }: ReadTarget): Promise<StreamChange | undefined> {
    const { pausedAt } = this;
    if (pausedAt === undefined || this.position.streamName !== undefined) return undefined;
    if (consumer !== undefined && this.request.durableName !== undefined) return undefined;
    const change = await pausedAt.findChange(stream, consumer, pausedAt.lastEvent);
    if (change === undefined || change.kind === 'moved') return undefined;
    this.position = pausedAt;
    return change;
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

  /** A peer may have replaced the consumer since, and its pending count must include every event of the stream. */
  private async rereadOutdated(found: OutdatedConsumer, change?: StreamChange): Promise<OutdatedConsumer | undefined> {
    const { stream } = found;
    const consumer = await unlessMissing(this.host.api.consumerInfo(stream.config.name, this.consumerName));
    return isSameConsumer(found.consumer, consumer) ? this.findOutdated({ stream, consumer, change }) : undefined;
  }

  private async discardConsumer({ stream, change, isInterim }: Lookup): Promise<Lookup> {
    const { api, hasExternalConsumers } = this.host;
    if (!hasExternalConsumers) await unlessMissing(api.deleteConsumer(stream.config.name, this.consumerName));
    return { stream, change, isInterim, hasDeleted: !hasExternalConsumers };
  }

  /**
   * The program that deleted the consumer may be about to recreate it. With retention "interest", waiting for that
   * would lose events.
   */
  private mayBeRecreated({ stream, change }: Lookup): boolean {
    if (this.position.streamName === undefined || change !== undefined) return false;
    return this.request.durableName !== undefined && stream.config.retention !== 'interest';
  }

  private async findTarget(): Promise<ReadTarget> {
    const { streamName } = this.position;
    if (streamName === undefined) return this.findFirstTarget();
    const followed = await unlessMissing(this.inspect(streamName));
    if (followed === undefined) return this.findAfterDeletion();
    const { stream, consumer } = followed;
    const hasLostSubject = this.state !== 'copy' && !holds(stream.config, this.request.subject);
    const hasEventsLeft = consumer !== undefined && hasEvents(consumer);
    const isDrained = hasLostSubject && consumer !== undefined && !hasEventsLeft;
    if (this.state !== 'copy') this.state = isDrained ? 'drained' : 'origin';
    if (isDrained) this.drainedStreams.set(streamName, { stream, sentTo: consumer.delivered.stream_seq });
    if (hasLostSubject && !hasEventsLeft) return this.findAfterMove(followed);
    this.checkBlockedMove(followed, hasLostSubject);
    return (await this.followMissedMove(followed)) ?? followed;
  }

  private async findFirstTarget(): Promise<ReadTarget> {
    const target = await this.inspect(await this.host.streams.ensure(this.request.subject));
    if (this.request.durableName === undefined) return target;
    if (target.consumer === undefined) return (await this.findLeftBehind(target.stream.config.name)) ?? target;
    return (await this.findMissedMove(target.stream, target.consumer)) ?? target;
  }

  private async findAfterDeletion(): Promise<ReadTarget> {
    this.host.streams.forget(this.request.subject);
    const current = await this.host.streams.ensure(this.request.subject);
    return (await this.findInterimStream(current)) ?? this.inspect(current);
  }

  /** Stays with the followed stream while no other has the subject. */
  private async findAfterMove(followed: ReadTarget): Promise<ReadTarget> {
    this.blockedSinceMs = undefined;
    const next = await this.host.streams.check(this.request.subject);
    const interim = await this.findInterimStream(next?.name);
    if (interim !== undefined) return interim;
    if (next === undefined) {
      this.reportNoStream(followed.stream.config.name);
      return followed;
    }
    this.clearProblem();
    return this.inspect(next.name);
  }

  /** At startup: the subject may have been moved to another stream and back. */
  private async findMissedMove(stream: StreamInfo, consumer: ConsumerInfo): Promise<ReadTarget | undefined> {
    const { formerSubjects, hasExternalConsumers } = this.host;
    this.missedMove = undefined;
    if (hasExternalConsumers || !holds(stream.config, this.request.subject)) return undefined;
    // If another member is pulling, the group was not stopped. With `singleActive` every member checks, since any may
    // be pinned next.
    if (consumer.num_waiting > 0 && this.request.singleActive !== true) return undefined;
    const move = await findMovedSubject(this.reader, formerSubjects, { stream, consumer });
    if (move === undefined) return undefined;
    this.missedMove = { ...move, home: stream.config.name, streams: [move.stream] };
    return this.followMissedMove({ stream, consumer });
  }

  /** Resolves with the other stream once all earlier events in this one are handled. */
  private async followMissedMove({ stream, consumer }: ReadTarget): Promise<ReadTarget | undefined> {
    const move = this.missedMove;
    if (move === undefined || consumer === undefined || stream.config.name !== move.home) return undefined;
    if (await hasEarlierEvents(this.reader, stream, consumer, move)) return undefined;
    const target = await unlessMissing(this.inspect(move.stream));
    // Other members may already have read the other stream.
    const isOver = async (): Promise<boolean> =>
      getReadElsewhereMs(await this.host.api.consumerInfo(move.home, this.consumerName)) >= move.toMs;
    if (target === undefined || (target.consumer === undefined && (await isOver()))) {
      this.missedMove = undefined;
      return undefined;
    }
    return { ...target, isInterim: true };
  }

  private get reader(): MovedSubjectReader {
    return { api: this.host.api, subject: this.request.subject, consumer: this.consumerName };
  }

  /**
   * The subject may have been moved several times since the last check. Resolves with the first stream that had it
   * after the followed one and stored events for it.
   */
  private async findInterimStream(current: string | undefined): Promise<ReadTarget | undefined> {
    const { position, host } = this;
    const name = position.streamName;
    if (name === undefined || host.hasExternalConsumers) return undefined;
    const selector = { last_by_subj: this.request.subject };
    const sinceMs = await position.findMovedAfterMs(selector);
    let untilMs = Infinity;
    let between: string | undefined;
    for (const stream of await host.formerSubjects.streamsWith(this.request.subject)) {
      const lastMs =
        stream === name || stream === current ? undefined : await position.readStoredAtMs(stream, selector);
      if (lastMs === undefined || lastMs <= sinceMs || lastMs >= untilMs) continue;
      untilMs = lastMs;
      between = stream;
    }
    if (between === undefined) return undefined;
    if (this.missedMove !== undefined)
      this.missedMove = { ...this.missedMove, toMs: untilMs, streams: [...this.missedMove.streams, between] };
    return { ...(await this.inspect(between)), isInterim: true };
  }

  /**
   * Requests the consumer first, so that the stream cannot appear to have fewer events than the consumer has delivered.
   * Accepts only the responses of leaders.
   */
  private async inspect(name: string): Promise<ReadTarget> {
    const { api, clock } = this.host;
    for (let isRecheck = false; ; isRecheck = true) {
      const consumer = await unlessMissing(api.consumerInfo(name, this.consumerName));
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
    for (const stream of await consumersByStream.streamsWith(this.consumerName)) {
      const consumer =
        stream === current ? undefined : await unlessMissing(api.consumerInfo(stream, this.consumerName));
      // With `consumerName`, consumers of other subjects may have the same name.
      if (consumer?.config.filter_subject === this.request.subject) found.push({ stream, consumer });
    }
    found.sort((one, other) => Date.parse(one.consumer.created) - Date.parse(other.consumer.created));
    const left = found.find(({ consumer }) => hasEvents(consumer)) ?? found.at(-1);
    if (left === undefined) return undefined;
    const { stream, consumer = left.consumer } = await this.inspect(left.stream);
    this.position.follow(stream, consumer, { isCreatedHere: false, isReading: false, isSameStream: false });
    this.state = hasEvents(consumer) ? 'origin' : 'drained';
    if (this.state === 'drained') {
      await this.position.loadTimestamp({ last_by_subj: this.request.subject });
      return this.findInterimStream(current);
    }
    const reason = `its subject was moved from the stream "${left.stream}" to "${current}"`;
    const advice = 'the events that are left in the old stream are handled first';
    this.host.onWarning(subscriptionProblem(this.request.subject, reason, advice));
    return { stream, consumer };
  }

  /** An event that waits for a retry may keep the subscription from following its subject for days. */
  private checkBlockedMove({ stream, consumer }: ReadTarget, hasLostSubject: boolean): void {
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

/** `agoMs` counts from the server's clock, and a sequence beyond the last event means the next new one, as on STAN. */
function toAbsoluteStart(startAt: StartAt, stream: StreamInfo): AbsoluteStart {
  if (typeof startAt !== 'object' || 'time' in startAt) return startAt;
  if ('agoMs' in startAt) return { time: new Date(Math.max(0, getServerTimeMs(stream) - startAt.agoMs)) };
  return { sequence: Math.min(startAt.sequence, stream.state.last_seq + 1) };
}

function getInterimStart({ home, fromMs }: MissedMove, { config }: StreamInfo): NewStart {
  const reason = `its subject was moved from the stream "${home}" to "${config.name}", and back`;
  const startAt = config.retention === 'workqueue' ? 'first' : { time: new Date(fromMs) };
  return { startAt, warning: { reason, advice: 'the events that are left there are handled now' } };
}
