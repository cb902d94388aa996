import { nsPerMs } from '../../core/util/clock.js';
import type { HeaderBlock } from './headers.js';

export interface StoredMessage {
  readonly sequence: number;
  readonly subject: string;
  readonly headers: HeaderBlock;
  readonly data: Buffer;
  /** When it was stored, in nanoseconds since 1970. */
  readonly timeNs: bigint;
  /** From the per-message TTL, which overrides `max_age`: `Infinity` for never, `undefined` without a TTL. */
  readonly expiresMs: number | undefined;
}

/** The array is compacted once this many leading entries are empty. */
const maxRemovedEntries = 1_024;

/** The messages of a stream in the order of their sequences, which may have gaps. */
export class MessageLog {
  private entries: (StoredMessage | undefined)[] = [];
  /** The sequence of the first entry. */
  private entriesFrom: number;
  private first: number;
  private readonly bySubject = new Map<string, Set<number>>();
  count = 0;
  bytes = 0;

  constructor(firstSequence: number) {
    this.entriesFrom = firstSequence;
    this.first = firstSequence;
  }

  /** The sequence of the first message, or the next sequence if the log is empty. */
  get firstSequence(): number {
    return this.first;
  }

  get lastSequence(): number {
    return this.entriesFrom + this.entries.length - 1;
  }

  /** Skipped sequences stay empty. */
  append(message: StoredMessage): void {
    while (this.lastSequence < message.sequence - 1) this.skip();
    this.entries.push(message);
    this.count += 1;
    this.bytes += getStoredSize(message);
    const sequences = this.bySubject.get(message.subject);
    if (sequences === undefined) this.bySubject.set(message.subject, new Set([message.sequence]));
    else sequences.add(message.sequence);
    this.moveFirst();
  }

  /** Consumes a sequence without storing a message. */
  skip(): void {
    this.entries.push(undefined);
    this.moveFirst();
  }

  get(sequence: number): StoredMessage | undefined {
    return this.entries[sequence - this.entriesFrom];
  }

  remove(sequence: number): StoredMessage | undefined {
    const message = this.get(sequence);
    if (message === undefined) return undefined;
    this.entries[sequence - this.entriesFrom] = undefined;
    this.count -= 1;
    this.bytes -= getStoredSize(message);
    const sequences = this.bySubject.get(message.subject);
    sequences?.delete(sequence);
    if (sequences?.size === 0) this.bySubject.delete(message.subject);
    this.moveFirst();
    return message;
  }

  /** Iterates from a sequence; messages may be added or removed during the iteration. */
  *from(sequence: number): Generator<StoredMessage, void, undefined> {
    for (let at = Math.max(sequence, this.first); at <= this.lastSequence; at += 1) {
      const message = this.get(at);
      if (message !== undefined) yield message;
    }
  }

  last(isWanted: (message: StoredMessage) => boolean): StoredMessage | undefined {
    for (let at = this.lastSequence; at >= this.first; at -= 1) {
      const message = this.get(at);
      if (message !== undefined && isWanted(message)) return message;
    }
    return undefined;
  }

  /** The first sequence stored at or after a time, or the next sequence if there is none. */
  firstSince(ms: number): number {
    const fromNs = BigInt(Math.floor(ms)) * BigInt(nsPerMs);
    for (const { timeNs, sequence } of this.from(0)) if (timeNs >= fromNs) return sequence;
    return this.lastSequence + 1;
  }

  /** In ascending order. */
  getSequences(subject: string): ReadonlySet<number> {
    return this.bySubject.get(subject) ?? new Set();
  }

  /** How many messages each subject has. */
  subjects(): [string, number][] {
    return [...this.bySubject].map(([subject, { size }]) => [subject, size]);
  }

  private moveFirst(): void {
    while (this.first <= this.lastSequence && this.get(this.first) === undefined) this.first += 1;
    if (this.first - this.entriesFrom < maxRemovedEntries) return;
    this.entries = this.entries.slice(this.first - this.entriesFrom);
    this.entriesFrom = this.first;
  }
}

/** The size that a memory store accounts for. Source: nats-server 2.15.2 server/memstore.go (memStoreMsgSize). */
export function getStoredSize({ subject, headers, data }: Pick<StoredMessage, 'subject' | 'headers' | 'data'>): number {
  return subject.length + headers.length + data.length + 16;
}
