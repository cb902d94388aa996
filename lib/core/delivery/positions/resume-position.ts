import type { StartAt } from '../../options/subscription.js';
import { SequenceMap } from '../../util/sequence-map.js';
import { HandledMemory } from './handled-memory.js';
import { SettledRanges } from './settled-ranges.js';
import type { KnownMessage } from './settled-ranges.js';

/**
 * Where a subscription without a durable starts in its next session, so that nothing published in between is skipped.
 *
 * On the same server process it resumes at the first event that was not settled here: it failed, still runs, or was
 * lost on the wire. A member of a queue group cannot tell a lost event from one that another member has, so it resumes
 * at the oldest that has arrived and is not settled.
 *
 * Another server process may have lost its state and reused sequences. There the subscription starts from the first
 * message and skips what was settled before: messages whose sequence and timestamp are known, and messages with
 * both a lower sequence and an earlier timestamp.
 */
export class ResumePosition {
  /** Timestamps of messages that have arrived and are not settled, by sequence, in the order of arrival. */
  private readonly unsettled = new SequenceMap<number>();
  private readonly ranges: SettledRanges;
  private readonly subscribedAtMs: number;
  private readonly setup: ResumePositionSetup;
  private startAt: StartAt;
  private lastSequence = 0;
  /** Messages up to this sequence do not have to be handled. */
  private base: number | undefined;
  /** The first message that arrived from this server. */
  private first: KnownMessage | undefined;
  /** The lowest sequence of this session, and when the session's first message came. */
  private sessionStart: { sequence: number; readonly atMs: number } | undefined;
  private skipBefore: KnownMessage | undefined;

  constructor(
    startAt: StartAt,
    private readonly nowMs: () => number,
    setup: Partial<ResumePositionSetup> = {},
  ) {
    this.startAt = startAt;
    this.setup = {
      isGroupMember: false,
      maxInFlight: minRanges,
      ackWaitMs: Infinity,
      handled: new HandledMemory(defaultHandledCapacity),
      ...setup,
    };
    this.ranges = new SettledRanges(Math.max(minRanges, this.setup.maxInFlight * 2));
    this.base = getBaseSequence(startAt);
    this.subscribedAtMs = nowMs();
  }

  /** True if the message was settled, or was stored before the subscription began. */
  shouldSkip(message: KnownMessage): boolean {
    const { skipBefore: before } = this;
    return (
      this.setup.handled.has(message.sequence, message.timestampNs) ||
      this.ranges.has(message) ||
      (before !== undefined && message.sequence < before.sequence && message.timestampNs < before.timestampNs)
    );
  }

  received(message: KnownMessage): void {
    const { sequence, timestampNs } = message;
    this.track(message);
    this.unsettled.delete(sequence);
    // The server allows `maxInFlight` unacked messages; keep twice that, since redeliveries may exceed it.
    if (this.unsettled.size >= this.setup.maxInFlight * 2) {
      const oldest = this.unsettled.firstSequence();
      if (oldest !== undefined) this.unsettled.delete(oldest);
    }
    this.unsettled.set(sequence, timestampNs);
  }

  settled(message: KnownMessage): void {
    const { sequence, timestampNs } = message;
    this.setup.handled.remember(sequence, timestampNs);
    // After the server has lost its state, a handler may settle an event whose sequence now belongs to another one.
    if (this.unsettled.get(sequence) !== timestampNs) return;
    this.unsettled.delete(sequence);
    if (!this.setup.isGroupMember) this.ranges.add(message);
  }

  /** Records a skipped message as settled. A server restart resets the position, which must pass the message again. */
  skipped(message: KnownMessage): void {
    this.track(message);
    this.unsettled.delete(message.sequence);
    if (!this.setup.isGroupMember) this.ranges.add(message);
  }

  resumeAt(serverChanged: boolean): StartAt {
    if (this.first === undefined) return this.startOver();
    this.sessionStart = undefined;
    return serverChanged ? this.restartFromFirst() : { sequence: this.firstUnsettled() };
  }

  private track(message: KnownMessage): void {
    this.first ??= { sequence: message.sequence, timestampNs: message.timestampNs };
    this.base ??= message.sequence - 1;
    if (message.sequence > this.lastSequence) this.lastSequence = message.sequence;
    if (!this.setup.isGroupMember) this.trackSessionStart(message.sequence);
  }

  /**
   * A channel with limits drops its oldest events. If a session's first event is later than requested, the events in
   * between were either dropped or lost on the wire. Only the latter are redelivered.
   */
  private trackSessionStart(sequence: number): void {
    const start = this.sessionStart;
    if (start === undefined) {
      this.sessionStart = { sequence, atMs: this.nowMs() };
      return;
    }
    if (sequence < start.sequence) start.sequence = sequence;
    const base = this.base ?? 0;
    if (start.sequence <= base + 1 || this.nowMs() - start.atMs < this.setup.ackWaitMs * ackWaitsUntilGone) return;
    this.base = start.sequence - 1;
  }

  private firstUnsettled(): number {
    if (this.setup.isGroupMember) return this.oldestUnsettled()?.sequence ?? this.lastSequence + 1;
    const next = (this.base ?? 0) + 1;
    const end = this.ranges.endOfRun(next);
    return end === undefined ? next : end.sequence + 1;
  }

  private restartFromFirst(): StartAt {
    this.skipBefore = this.nextSkipBefore();
    this.unsettled.clear();
    this.ranges.clear();
    this.lastSequence = 0;
    this.first = undefined;
    this.base = 0;
    this.startAt = 'first';
    return 'first';
  }

  /**
   * The boundary up to which messages are skipped without being remembered individually: they were stored before the
   * subscription began, or settled long ago.
   */
  private nextSkipBefore(): KnownMessage | undefined {
    const before = this.skipBefore;
    const unsettledFrom = this.firstUnsettled();
    // The server changed again before it had resent all messages up to the previous boundary.
    if (before !== undefined && unsettledFrom < before.sequence) return before;
    const known = this.setup.handled.lowest();
    const settledTo = this.ranges.endOfRun((this.base ?? 0) + 1);
    const edgeNs = this.oldestUnsettled()?.timestampNs ?? settledTo?.timestampNs ?? this.first?.timestampNs ?? 0;
    return {
      sequence: Math.min(unsettledFrom, known?.sequence ?? Infinity),
      timestampNs: Math.min(edgeNs, settledTo?.timestampNs ?? Infinity, known?.timestampNs ?? Infinity),
    };
  }

  /** The start position if nothing has arrived yet: `startAt`, adjusted for the time since the subscription began. */
  private startOver(): StartAt {
    const elapsedMs = Math.ceil(this.nowMs() - this.subscribedAtMs);
    if (this.startAt === 'new') return { agoMs: elapsedMs };
    // The channel was empty, since otherwise its last message would have been sent: everything in it is newer.
    if (this.startAt === 'lastReceived') return 'first';
    if (typeof this.startAt === 'object' && 'agoMs' in this.startAt) return { agoMs: this.startAt.agoMs + elapsedMs };
    return this.startAt;
  }

  private oldestUnsettled(): KnownMessage | undefined {
    let oldest: KnownMessage | undefined;
    for (const [sequence, timestampNs] of this.unsettled.entries()) {
      if (oldest === undefined || sequence < oldest.sequence) oldest = { sequence, timestampNs };
    }
    return oldest;
  }
}

/** The server redelivers after each ack wait, so a message that has not arrived after this many ack waits was dropped. */
const ackWaitsUntilGone = 4;

/** Usually a subscription has at most as many gaps as open deliveries; more only if its channel loses events. */
const minRanges = 1_000;

const defaultHandledCapacity = 65_536;

/** The settings of the subscription. */
interface ResumePositionSetup {
  /** A member of a queue group sees only some of the events, so one that does not arrive may not be missing. */
  readonly isGroupMember: boolean;
  readonly maxInFlight: number;
  readonly ackWaitMs: number;
  /** The messages handled here; filled by `DuplicateFilter`. */
  readonly handled: HandledMemory;
}

/** The last sequence before the start. Undefined if only the first message reveals it, as with a start by time. */
function getBaseSequence(startAt: StartAt): number | undefined {
  if (startAt === 'first') return 0;
  if (typeof startAt === 'object' && 'sequence' in startAt) return startAt.sequence - 1;
  return undefined;
}
