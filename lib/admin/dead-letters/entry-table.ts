import { newerDeadLetterVersion, parseDeadLetter } from '../../core/dead-letters/dead-letter.js';
import type { DoneMarker } from '../../core/dead-letters/dead-letter.js';
import { DeadLetterAssembler, parseDeadLetterPart } from '../../core/dead-letters/dead-letter-parts.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import { computeDigest, getGroupId, isMarkerOf, readMarker, toGroupLabel } from './dead-letter-entry.js';

/**
 * Turns the messages of a queue into at most `maxEntries` entries. A full table drops entries that are done. If that makes
 * no room, it skips all later dead letters, and remembers where they begin.
 */
export class EntryTable {
  private readonly bySequence = new Map<number, IndexEntry>();
  private readonly byDigest = new Map<string | undefined, IndexEntry>();
  /** By sequence. STAN may store a dead letter twice, and the marker of an unwanted copy must not close the other. */
  private readonly unwantedDigests = new Map<number, string>();
  private assembler = new DeadLetterAssembler();
  private doneCount = 0;
  private hasDeadLetter = false;
  /** The first message of the first dead letter for which there was no room. */
  private skippedFrom: number | undefined;

  /** @param isWanted - other sequences are not parsed, once one message has shown that this is a dead-letter queue */
  constructor(
    private readonly maxEntries: number,
    private readonly isWanted: (sequence: number) => boolean,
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

  /** Takes the next message of the queue: a dead letter, a part of one, or a done marker. */
  add(message: StoredMessage): void {
    const whole = this.assembler.add(message);
    if (whole === undefined) return;
    const { sequence, from, data } = whole;
    const marker = readMarker(data);
    if (marker !== undefined) {
      this.markDone(marker);
      return;
    }
    if (this.bySequence.has(sequence)) return;
    if (this.hasDeadLetter && !this.isWanted(sequence)) {
      this.unwantedDigests.set(sequence, computeDigest(message.data));
      return;
    }
    if (this.isFull || !this.makeRoom()) {
      this.skippedFrom = Math.min(this.skippedFrom ?? from, from);
      return;
    }
    const entry = toIndexEntry(whole, computeDigest(message.data));
    this.hasDeadLetter ||= entry.kind === 'readable';
    this.bySequence.set(sequence, entry);
    this.byDigest.set(entry.digest, entry);
  }

  /** If there is enough room again for skipped dead letters, returns the sequence from which the caller must add them. */
  beginRefill(): number | undefined {
    const { skippedFrom } = this;
    if (skippedFrom === undefined || this.openCount >= this.maxEntries * refillBelow) return undefined;
    this.skippedFrom = undefined;
    this.assembler = new DeadLetterAssembler();
    return skippedFrom;
  }

  remove({ sequence, digest, done }: IndexEntry): void {
    if (this.byDigest.get(digest)?.sequence === sequence) this.byDigest.delete(digest);
    if (this.bySequence.delete(sequence) && done !== undefined) this.doneCount -= 1;
  }

  removeBefore(sequence: number): void {
    for (const entry of this.bySequence.values()) {
      if (entry.sequence >= sequence) break;
      this.remove(entry);
    }
  }

  clear(): void {
    this.bySequence.clear();
    this.byDigest.clear();
    this.unwantedDigests.clear();
    this.assembler = new DeadLetterAssembler();
    this.doneCount = 0;
    this.hasDeadLetter = false;
    this.skippedFrom = undefined;
  }

  /** A marker that `migrate copy` has forwarded names a sequence of STAN, so its dead letter is found by the digest. */
  private markDone(marker: DoneMarker): void {
    const { sequence } = marker;
    const named = this.bySequence.get(sequence);
    const digest = named?.digest ?? this.unwantedDigests.get(sequence);
    const entry = isMarkerOf(marker, sequence, digest) ? named : this.byDigest.get(marker.digest);
    if (entry === undefined) return;
    if (entry.done === undefined) this.doneCount += 1;
    entry.done = marker;
  }

  /** Returns whether another entry fits. */
  private makeRoom(): boolean {
    // This takes a pass over all entries, so it has to gain more than a few.
    if (this.bySequence.size >= this.maxEntries && this.doneCount >= this.maxEntries / 100)
      for (const entry of this.entries) if (entry.done !== undefined) this.remove(entry);
    return this.bySequence.size < this.maxEntries;
  }
}

export interface IndexEntry {
  readonly sequence: number;
  /** Below `sequence` if it is stored in parts. */
  readonly firstSequence: number;
  readonly digest: string;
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

/** A full table has the skipped messages read again only when that gains enough entries. */
const refillBelow = 0.5;

function toIndexEntry(
  { sequence, from, storedAt, data }: StoredMessage & { readonly from: number },
  digest: string,
): IndexEntry {
  const deadLetter = parseDeadLetter(data);
  // A part names its service even if the rest of its dead letter has expired.
  const origin = deadLetter ?? parseDeadLetterPart(data);
  return {
    sequence,
    firstSequence: from,
    digest,
    storedAtMs: storedAt.getTime(),
    bytes: data.length,
    kind: deadLetter !== undefined ? 'readable' : newerDeadLetterVersion(data) === undefined ? 'foreign' : 'newer',
    service: origin?.service,
    subject: deadLetter?.subject,
    eventSequence: deadLetter?.sequence,
    group: getGroupId(toGroupLabel(deadLetter)),
    done: undefined,
  };
}
