import { newerDeadLetterVersion, parseDeadLetter } from '../../core/dead-letters/dead-letter.js';
import type { DoneMarker } from '../../core/dead-letters/dead-letter.js';
import { DeadLetterAssembler, parseDeadLetterPart } from '../../core/dead-letters/dead-letter-parts.js';
import type { Driver } from '../../core/driver/driver.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { Mutex } from '../../core/util/synchronization.js';
import { ReadError } from '../../drivers/shared/read-events.js';
import type { StoredDeadLetter } from '../api/dead-letters.js';
import { readLast, readMessages } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import { getGroupId, readMarker, toEntry, toGroupLabel } from './dead-letter-entry.js';

/** The dead letters of a queue without their payloads. Each refresh reads only the messages that are new. */
export class DeadLetterIndex {
  private readonly bySequence = new Map<number, IndexEntry>();
  private readonly mutex = new Mutex();
  private assembler = new DeadLetterAssembler();
  private queuedRefresh: Promise<void> | undefined;
  /** The arguments of the latest call to `refresh()`. */
  private latest: { readonly driver: Driver; readonly channel: ChannelCounters | undefined } | undefined;
  /** The last message read. If it has changed, the channel was recreated. */
  private anchor: Pick<StoredMessage, 'sequence' | 'timestampNs'> | undefined;
  /** The channel's counters at the last refresh. */
  private counters: string | undefined;
  /** The first dead letter for which there was no room. */
  private skippedFrom: number | undefined;
  /** The next refresh reads the channel even if its counters are unchanged. */
  private isStale = false;
  private doneCount = 0;
  private hasDeadLetter = false;

  /**
   * @param isWanted - other entries are skipped without parsing them, once one has shown that this is a dead-letter queue
   */
  constructor(
    readonly subject: string,
    private readonly maxEntries: number,
    private readonly isWanted: (sequence: number) => boolean = () => true,
  ) {}

  /** In sequence order. */
  get entries(): IndexEntry[] {
    return [...this.bySequence.values()];
  }

  get openCount(): number {
    return this.bySequence.size - this.doneCount;
  }

  get isFull(): boolean {
    return this.skippedFrom !== undefined;
  }

  get(sequence: number): IndexEntry | undefined {
    return this.bySequence.get(sequence);
  }

  /**
   * Reads everything that was stored before this call. Callers that wait for a running refresh share the next one.
   * @param channel - its current counters, if the broker reports them
   */
  refresh(driver: Driver, channel: ChannelCounters | undefined): Promise<void> {
    this.latest = { driver, channel };
    this.queuedRefresh ??= this.mutex.run(() => {
      this.queuedRefresh = undefined;
      return this.catchUp(this.latest?.driver ?? driver, this.latest?.channel);
    });
    return this.queuedRefresh;
  }

  /** Makes the next refresh read the channel. Counters can be out of date, as those of a STAN follower are. */
  invalidate(): void {
    this.isStale = true;
  }

  /** Loads entries, which must be in sequence order. Those that the server has deleted meanwhile are left out. */
  async *load(driver: Driver, entries: readonly IndexEntry[]): AsyncGenerator<StoredDeadLetter> {
    for (const chunk of splitBySize(entries)) {
      const runs = await inParallel(splitAtGaps(chunk), 8, (run) => this.readRun(driver, run));
      const messages = new Map(runs.flat().map((message) => [message.sequence, message]));
      for (const entry of chunk) {
        const message = messages.get(entry.sequence);
        if (message?.storedAt.getTime() === entry.storedAtMs) yield toEntry(message, entry.done);
        else this.remove(entry);
      }
    }
  }

  private async readRun(driver: Driver, run: readonly IndexEntry[]): Promise<StoredMessage[]> {
    const wanted = new Set(run.map(({ sequence }) => sequence));
    const first = run.reduce((min, { firstSequence }) => Math.min(min, firstSequence), Infinity);
    const last = run.at(-1)?.sequence ?? first;
    const bytes = run.reduce((sum, entry) => sum + entry.bytes, 0);
    const assembler = new DeadLetterAssembler();
    const messages: StoredMessage[] = [];
    await readMessages(driver, this.subject, {
      startAt: { sequence: first },
      // The size of the messages in a gap is unknown.
      expected: last - first + 1 === run.length ? { count: run.length, bytes } : undefined,
      isWanted: (message) => {
        const whole = assembler.add(message);
        if (whole !== undefined && wanted.has(whole.sequence)) messages.push(whole);
        return false;
      },
      isLast: ({ sequence }) => sequence >= last,
      // The entries are known to exist, so silence means a slow server. It must not be taken for their deletion.
      whenEmpty: () => new ReadError(`the server sent no message of "${this.subject}" from ${first} on; try again`),
    });
    return messages;
  }

  private async catchUp(driver: Driver, channel: ChannelCounters | undefined): Promise<void> {
    const counters =
      channel === undefined ? undefined : `${channel.firstSequence}/${channel.lastSequence}/${channel.bytes}`;
    if (counters !== undefined && counters === this.counters && !this.isStale) return;
    this.isStale = false;
    this.counters = undefined;
    for (const entry of this.bySequence.values()) {
      if (entry.sequence >= (channel?.firstSequence ?? 0)) break;
      this.remove(entry);
    }
    const last = channel?.events === 0 ? undefined : await readLast(driver, this.subject);
    if (last === undefined && channel !== undefined && channel.events > 0 && channel.isShared !== true)
      throw new ReadError(`"${this.subject}" has messages, but the server sends none of them`);
    if (last === undefined || last.sequence < (this.anchor?.sequence ?? 0)) this.clear();
    if (last !== undefined) await this.readUpTo(driver, last);
    this.counters = counters;
  }

  private async readUpTo(driver: Driver, last: StoredMessage): Promise<void> {
    if (last.timestampNs !== this.anchor?.timestampNs || last.sequence !== this.anchor.sequence) {
      if (!(await this.readFromAnchor(driver, last))) {
        this.clear();
        await this.readFromAnchor(driver, last);
      }
    }
    while (this.skippedFrom !== undefined && this.openCount < this.maxEntries * refillBelow) {
      const sequence = this.skippedFrom;
      this.skippedFrom = undefined;
      this.assembler = new DeadLetterAssembler();
      await this.scan(driver, { sequence }, last, () => true).catch((error: unknown) => {
        this.clear();
        throw error;
      });
    }
  }

  /** Returns false if the anchor has changed or expired, which invalidates all entries. */
  private async readFromAnchor(driver: Driver, last: StoredMessage): Promise<boolean> {
    const { anchor } = this;
    let isValid: boolean | undefined;
    await this.scan(driver, anchor === undefined ? 'first' : { sequence: anchor.sequence }, last, (message) => {
      isValid ??=
        anchor === undefined || (message.sequence === anchor.sequence && message.timestampNs === anchor.timestampNs);
      return isValid;
    });
    return isValid === true;
  }

  private async scan(
    driver: Driver,
    startAt: 'first' | { readonly sequence: number },
    last: StoredMessage,
    isValid: (message: StoredMessage) => boolean,
  ): Promise<void> {
    await readMessages(driver, this.subject, {
      startAt,
      isWanted: (message) => {
        if (isValid(message)) this.add(message);
        return false;
      },
      isLast: (message) => message.sequence >= last.sequence || !isValid(message),
      whenEmpty: () => new ReadError(`"${this.subject}" has messages, but the server sends none of them`),
    });
  }

  private add(message: StoredMessage): void {
    this.anchor = { sequence: message.sequence, timestampNs: message.timestampNs };
    const whole = this.assembler.add(message);
    if (whole === undefined) return;
    const { sequence, from, storedAt, data } = whole;
    const marker = readMarker(data);
    if (marker !== undefined) {
      const entry = this.bySequence.get(marker.sequence);
      if (entry === undefined) return;
      if (entry.done === undefined) this.doneCount += 1;
      entry.done = marker;
      return;
    }
    if (this.bySequence.has(sequence) || (this.hasDeadLetter && !this.isWanted(sequence))) return;
    if (this.skippedFrom !== undefined) {
      this.skippedFrom = Math.min(this.skippedFrom, from);
      return;
    }
    // Making room takes a pass over all entries, so it has to gain more than a few.
    if (this.bySequence.size >= this.maxEntries && this.doneCount >= this.maxEntries / 100)
      for (const entry of this.entries) if (entry.done !== undefined) this.remove(entry);
    if (this.bySequence.size >= this.maxEntries) {
      this.skippedFrom = from;
      return;
    }
    const deadLetter = parseDeadLetter(data);
    this.hasDeadLetter ||= deadLetter !== undefined;
    // A part names its service even if the rest of its dead letter has expired.
    const origin = deadLetter ?? parseDeadLetterPart(data);
    this.bySequence.set(sequence, {
      sequence,
      firstSequence: from,
      storedAtMs: storedAt.getTime(),
      bytes: data.length,
      kind: deadLetter !== undefined ? 'readable' : newerDeadLetterVersion(data) === undefined ? 'foreign' : 'newer',
      service: origin?.service,
      subject: deadLetter?.subject,
      eventSequence: deadLetter?.sequence,
      group: getGroupId(toGroupLabel(deadLetter)),
      done: undefined,
    });
  }

  private remove({ sequence, done }: IndexEntry): void {
    if (this.bySequence.delete(sequence) && done !== undefined) this.doneCount -= 1;
  }

  private clear(): void {
    this.bySequence.clear();
    this.assembler = new DeadLetterAssembler();
    this.doneCount = 0;
    this.hasDeadLetter = false;
    this.anchor = this.skippedFrom = undefined;
  }
}

export interface IndexEntry {
  readonly sequence: number;
  /** Below `sequence` if it is stored in parts. */
  readonly firstSequence: number;
  readonly storedAtMs: number;
  readonly bytes: number;
  /** `newer`: a dead letter of a newer release. `foreign`: any other message. */
  readonly kind: 'readable' | 'newer' | 'foreign';
  readonly service: string | undefined;
  /** The subject and sequence of the event. */
  readonly subject: string | undefined;
  readonly eventSequence: number | undefined;
  readonly group: string;
  /** The latest done marker; `undefined` while the entry is open. */
  done: DoneMarker | undefined;
}

type ChannelCounters = Pick<ChannelInfo, 'events' | 'bytes' | 'firstSequence' | 'lastSequence' | 'isShared'>;

/** A full index reads the skipped messages again only when that gains enough entries. */
const refillBelow = 0.5;
const maxChunkBytes = 16_000_000;
/** Reading this many unwanted messages costs about as much as another subscription. */
const maxGap = 200;

function* splitBySize(entries: readonly IndexEntry[]): Generator<IndexEntry[]> {
  let chunk: IndexEntry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    chunk.push(entry);
    bytes += entry.bytes;
    if (bytes < maxChunkBytes) continue;
    yield chunk;
    chunk = [];
    bytes = 0;
  }
  yield chunk;
}

function splitAtGaps(entries: readonly IndexEntry[]): IndexEntry[][] {
  const runs: IndexEntry[][] = [];
  for (const entry of entries) {
    const run = runs.at(-1);
    if (run !== undefined && entry.firstSequence - (run.at(-1)?.sequence ?? 0) <= maxGap) run.push(entry);
    else runs.push([entry]);
  }
  return runs;
}

/** The indexes of all queues that were read. */
export class DeadLetterIndexes {
  private readonly bySubject = new Map<string, DeadLetterIndex>();

  constructor(private readonly maxEntries: number) {}

  get(subject: string): DeadLetterIndex {
    const index = this.bySubject.get(subject) ?? new DeadLetterIndex(subject, this.maxEntries);
    this.bySubject.set(subject, index);
    return index;
  }

  /**
   * An index that has at least the wanted entries. The first use of a queue gets a temporary one, because a command uses
   * it only once and parsing every dead letter is most of its cost.
   */
  getPartial(subject: string, isWanted: (sequence: number) => boolean): DeadLetterIndex {
    const isKnown = this.bySubject.has(subject);
    const whole = this.get(subject);
    return isKnown ? whole : new DeadLetterIndex(subject, this.maxEntries, isWanted);
  }
}
