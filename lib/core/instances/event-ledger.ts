import type { DriverMessage } from '../driver/driver.js';
import { getServiceName } from '../reports/channel-info.js';
import type { LossOwner, LostEvents, Retention } from '../reports/lost-events.js';
import { countSequences, maxRanges, SequenceRanges, toRanges } from '../reports/sequence-ranges.js';
import type { SequenceRange } from '../reports/sequence-ranges.js';
import { nsPerMs } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import type { LedgerExchange, LedgerPart, SharedLedger } from './ledger-exchange.js';

/**
 * Accounts for the events of one subscription: an event is lost if the broker has dropped it, and no member of the group
 * has acked it or still holds it. If a member does not reply, the events that it may have handled are not reported.
 *
 * It tracks the events that left this process without an ack and, on STAN, the gaps between sequences. JetStream numbers its
 * deliveries, so its driver finds the gaps without the other members.
 */
export class EventLedger implements SharedLedger {
  readonly key: string;
  readonly service: string;
  private readonly unacked = new Map<number, UnackedEvent>();
  private history = createHistory();
  /** The highest sequence that has arrived, and its timestamp. */
  private last = 0;
  private lastNs = 0;
  /** The gaps up to here are accounted for. Those before the first new event belong to earlier instances. */
  private checkedTo = Infinity;
  private firstNew = Infinity;
  /** The members that STAN listed at the last check, and the clients that have sent their part since it began. */
  private members: readonly string[] | undefined;
  private senders = new Set<string>();
  private checkedAtMs: number;
  private nextCheckAtMs = -Infinity;
  private nextQueryAtMs = -Infinity;

  constructor(
    private readonly owner: LossOwner,
    private readonly host: LedgerHost,
  ) {
    this.key = JSON.stringify([owner.subject, owner.queueGroup, owner.durableName]);
    this.service = getServiceName(owner);
    this.checkedAtMs = host.clock.nowMs();
  }

  arrived(message: DriverMessage): void {
    const { sequence, timestampNs } = message;
    const isNew = sequence > this.last || (timestampNs > this.lastNs && !message.redelivered && this.startOver());
    if (isNew) {
      if (this.firstNew === Infinity && !message.redelivered) this.checkedTo = this.firstNew = sequence;
      this.last = sequence;
      this.lastNs = timestampNs;
    }
    if (this.host.findsGaps) this.history.received.add(sequence);
    if (!this.host.tracksAcks || this.unacked.size >= maxUnacked) return;
    const redelivered = message.redelivered || !isNew;
    const keepsMessage = redelivered === message.redelivered && this.unacked.size < maxMessages;
    this.unacked.set(sequence, keepsMessage ? message : toRecord(message, redelivered));
  }

  acked(sequence: number): void {
    if (this.owner.queueGroup !== undefined) {
      this.history.acked.add(sequence);
      if (this.unacked.get(sequence)?.redelivered === true) this.history.ackedAgain.add(sequence);
    }
    this.unacked.delete(sequence);
  }

  /** Queries the broker only if an event is unaccounted for. Rejects if the query fails. */
  async check(): Promise<void> {
    const { host, history, last } = this;
    const startMs = host.clock.nowMs();
    if (startMs < this.nextCheckAtMs) return;
    this.nextCheckAtMs = this.unacked.size > maxMessages ? startMs + this.unacked.size * checkMsPerEvent : -Infinity;
    const away = this.listAway();
    const hasGaps = host.findsGaps && history.received.listMissing({ from: this.checkedTo + 1, to: last }).length > 0;
    // STAN sends nothing to a handler that is paused or hangs, so no gap shows what it misses.
    const mayBeBlocked = host.findsGaps && (host.isPaused() || (this.unacked.size > 0 && last <= this.checkedTo));
    // A member that started earlier and is killed later would leave no other trace.
    const needsMembers =
      host.findsGaps && this.owner.queueGroup !== undefined && last > 0 && this.members === undefined;
    const checkedTo = this.checkedTo === Infinity ? undefined : Math.max(this.checkedTo, last);
    if (!hasGaps) this.checkedTo = checkedTo ?? this.checkedTo;
    if (away.length === 0 && !hasGaps && !mayBeBlocked && !needsMembers) return;
    this.members ??= [];
    const isSkipped = startMs < this.nextQueryAtMs;
    const retention = isSkipped ? undefined : await host.readRetention();
    if (history !== this.history) return;
    if (retention === undefined) {
      this.checkedTo = checkedTo ?? this.checkedTo;
      for (const sequence of away) this.unacked.delete(sequence);
      if (!isSkipped) this.nextQueryAtMs = startMs + rareCheckMs;
      return;
    }
    const { firstSequence, ackFloor, lastSent = Infinity } = retention;
    for (const sequence of away) if (sequence >= firstSequence && sequence <= ackFloor) this.unacked.delete(sequence);
    // An event that is still stored after a later one was sent has gone to another member.
    const dropped = { from: this.checkedTo + 1, to: host.findsGaps ? Math.min(last, firstSequence - 1) : 0 };
    const isComplete = await this.compare(retention, away, history.received.listMissing(dropped));
    if (history !== this.history) return;
    this.checkedTo = checkedTo ?? this.checkedTo;
    if (host.findsGaps && firstSequence <= this.checkedTo + 1)
      this.checkedTo = Math.max(this.checkedTo, retention.lastSent ?? 0);
    this.checkedAtMs = startMs;
    const unsent = { from: Math.max(lastSent, this.last) + 1, to: firstSequence - 1 };
    const gaps = isComplete ? history.received.listMissing(dropped) : [];
    host.losses.add(this.owner, 'unsent', [...gaps, ...history.received.listMissing(unsent)]);
    this.settle(away, retention, isComplete);
  }

  describe(range: SequenceRange): LedgerPart {
    const { received, acked, ackedAgain } = this.history;
    const isHeld = (sequence: number): boolean =>
      sequence >= range.from && sequence <= range.to && this.host.holds(sequence);
    // A forgotten sequence may have been received, and must not count as lost.
    const { forgottenTo } = received;
    const known = received.listPresent({ from: Math.max(range.from, forgottenTo + 1), to: range.to });
    return {
      received: forgottenTo < range.from ? known : [{ from: range.from, to: forgottenTo }, ...known],
      earlier:
        this.host.findsGaps && range.from < this.firstNew
          ? [{ ...range, to: Math.min(range.to, this.firstNew - 1) }]
          : [],
      acked: [
        ...ackedAgain.listPresent({ from: range.from, to: Math.min(range.to, acked.forgottenTo) }),
        ...acked.listPresent({ from: Math.max(range.from, acked.forgottenTo + 1), to: range.to }),
      ],
      held: toRanges([...this.unacked.keys()].filter(isHeld)),
    };
  }

  describeLast(): LedgerPart {
    const left = [...this.unacked].filter(([, { expiresAtMs }]) => expiresAtMs === undefined);
    const part = this.describe({ from: 1, to: Number.MAX_SAFE_INTEGER });
    return { ...part, earlier: [], held: [], left: toRanges(left.map(([sequence]) => sequence)).slice(0, maxRanges) };
  }

  merge(part: LedgerPart, clientId: string): void {
    const { received = [], earlier = [], acked = [], held = [], left = [], lost = [] } = part;
    const { history, unacked, host } = this;
    // The report of a loss says nothing else about its sender's events.
    if (lost.length === 0 && this.senders.size < maxRanges) this.senders.add(clientId);
    if (host.findsGaps) for (const { from, to } of received) history.received.add(from, to);
    if (this.members?.includes(clientId) === true) for (const { from, to } of earlier) history.received.add(from, to);
    for (const { from, to } of acked) history.ackedByPeers.add(from, to);
    for (const sequence of unacked.keys()) {
      const isTakenOver = includes(held, sequence) && !host.holds(sequence);
      if (isTakenOver || includes(acked, sequence) || includes(lost, sequence)) unacked.delete(sequence);
    }
    // A member that stops may not know that another one has acked what it leaves.
    const open = left
      .flatMap((range) => history.acked.listMissing(range))
      .flatMap((range) => history.ackedByPeers.listMissing(range));
    if (host.tracksAcks && countSequences(left) + unacked.size <= maxUnacked)
      for (const { from, to } of open)
        for (let sequence = from; sequence <= to; sequence += 1)
          if (!unacked.has(sequence)) unacked.set(sequence, { redelivered: true, timestampNs: 0 });
    host.losses.add(this.owner, 'unacked', lost);
  }

  /** The unacked events that only a redelivery can bring back. */
  private listAway(): number[] {
    const away: number[] = [];
    for (const [sequence, event] of this.unacked) {
      // A message keeps its whole network buffer in memory.
      if ('ack' in event) this.unacked.set(sequence, toRecord(event, event.redelivered));
      if (!this.host.holds(sequence)) away.push(sequence);
    }
    return away;
  }

  /** Merges what the other members know of these events. Resolves with whether all of them have replied. */
  private async compare(retention: Retention, away: number[], gaps: SequenceRange[]): Promise<boolean> {
    const { exchange, clientId } = this.host;
    if (this.owner.queueGroup === undefined) return true;
    const { members, firstSequence } = retention;
    const { senders } = this;
    const others = [...(this.members ?? []), ...(members ?? [])].filter((member) => member !== clientId);
    // Only the broker's list of members is complete, so on JetStream every instance that has ever sent a message counts.
    const sinceMs = members === undefined ? -Infinity : this.checkedAtMs;
    const isOpen = (sequence: number): boolean => {
      const event = this.unacked.get(sequence);
      if (event === undefined) return false;
      return sequence < firstSequence || event.isCompared !== true || !this.host.isDeferred(sequence);
    };
    const ranges = [...gaps, ...toRanges(away.filter(isOpen))];
    const from = ranges.reduce((min, range) => Math.min(min, range.from), Infinity);
    const to = ranges.reduce((max, range) => Math.max(max, range.to), 0);
    const isAlone = others.length === 0 && !exchange.mayHavePeers(this.service, sinceMs);
    // Even a sole member waits before it reports a loss, since a redelivery may be on its way.
    if (ranges.length === 0 || (isAlone && from >= firstSequence)) {
      this.members = members ?? [];
      this.senders = new Set();
      return true;
    }
    const haveReplied = await exchange.ask(this, { from, to }, sinceMs);
    // A member that has left meanwhile has sent its last part.
    const isComplete = (haveReplied || isAlone) && others.every((member) => senders.has(member));
    this.members = (members ?? []).filter((member) => !senders.has(member));
    this.senders = new Set();
    return isComplete;
  }

  private settle(away: readonly number[], retention: Retention, isComplete: boolean): void {
    const { firstSequence, droppedBeforeMs = Infinity } = retention;
    const { host, unacked, owner } = this;
    const lost: number[] = [];
    for (const sequence of away) {
      const event = unacked.get(sequence);
      if (event === undefined || host.holds(sequence)) continue;
      // No other member gets a deferred event before it is due.
      const isCertain = isComplete || host.isDeferred(sequence);
      const hasExpired = (event.expiresAtMs ?? Infinity) <= host.clock.epochMs() + clockSkewMs;
      const wasPurged = event.timestampNs / nsPerMs > droppedBeforeMs;
      if (isCertain && sequence >= firstSequence) event.isCompared = true;
      else unacked.delete(sequence);
      if (isCertain && sequence < firstSequence && !hasExpired && !wasPurged) lost.push(sequence);
    }
    const ranges = toRanges(lost);
    host.losses.add(owner, 'unacked', ranges);
    if (lost.length > 0 && owner.queueGroup !== undefined) host.exchange.publish(this, { lost: ranges });
  }

  /** A newer event with a lower sequence: the broker has lost its state, or the stream was replaced. */
  private startOver(): true {
    this.unacked.clear();
    this.history = createHistory();
    this.checkedTo = this.firstNew = Infinity;
    this.host.losses.forgetSequences(this.owner);
    return true;
  }
}

export interface LedgerHost {
  readonly clock: Clock;
  readonly clientId: string;
  readonly losses: LostEvents;
  readonly exchange: LedgerExchange;
  /** False if the driver reports the events that were never sent. */
  readonly findsGaps: boolean;
  /** False if events are acked on arrival. */
  readonly tracksAcks: boolean;
  /** Resolves with `undefined` if the broker cannot be asked, or has no limits. */
  readRetention(): Promise<Retention | undefined>;
  /** Whether this process may ack the event without another delivery. */
  holds(sequence: number): boolean;
  /** Whether the broker was told to delay its redelivery, and the delay is not over. */
  isDeferred(sequence: number): boolean;
  isPaused(): boolean;
}

/** The message itself, until it has outlasted a check. */
interface UnackedEvent extends Pick<DriverMessage, 'redelivered' | 'timestampNs' | 'expiresAtMs'> {
  /** Whether the other members have been asked about it since its last arrival. */
  isCompared?: boolean;
}

const maxUnacked = 200_000;

/** With more unacked events, the ledger keeps no messages, and checks less often: each check visits every event. */
const maxMessages = 1_000;
const checkMsPerEvent = 0.1;

/** The interval between queries while the stream has no limits, or the broker cannot be asked. */
const rareCheckMs = 60_000;

/** An event whose own TTL ends within this time by the local clock may have expired by the server's. */
const clockSkewMs = 2_000;

/** Acks of redeliveries are rare, so a set of their own keeps them for much longer. */
function createHistory(): Readonly<Record<'received' | 'acked' | 'ackedAgain' | 'ackedByPeers', SequenceRanges>> {
  return {
    received: new SequenceRanges(),
    acked: new SequenceRanges(),
    ackedAgain: new SequenceRanges(),
    ackedByPeers: new SequenceRanges(),
  };
}

function toRecord({ timestampNs, expiresAtMs }: UnackedEvent, redelivered: boolean): UnackedEvent {
  return { redelivered, timestampNs, expiresAtMs };
}

function includes(ranges: readonly SequenceRange[], sequence: number): boolean {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ranges[middle]?.to ?? 0) < sequence) low = middle + 1;
    else high = middle;
  }
  return (ranges[low]?.from ?? Infinity) <= sequence;
}
