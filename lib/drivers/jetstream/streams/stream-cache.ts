import type { StreamRoute } from '../../../core/driver/driver.js';
import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import type { AckSource } from './ack-source.js';

/** The cache starts over when it has this many subjects and patterns. */
export const maxCachedSubjects = 10_000;

/** A stream as of its last lookup. */
export interface KnownStream extends StreamRoute {
  /** Its subjects and patterns; `undefined` if the user may not read them, or if it does not accept publishes. */
  readonly subjects: readonly string[] | undefined;
  /** Its JetStream domain; empty for none, `undefined` if unknown. */
  readonly domain: string | undefined;
  readonly acks: AckSource;
  /** A migration is copying the channel from STAN, so other programs cannot publish to the stream yet. */
  readonly isClosed: boolean;
  /** It gets the subject only from other streams, as a mirror or through sources. */
  readonly isCopy: boolean;
  /** `max_msg_size`; infinite if it is not set or not known. */
  readonly maxMessageBytes: number;
  /** `allow_msg_ttl` is known to be set. */
  allowsTtl: boolean;
  /** It has to be looked up again before the next publish. */
  isStale: boolean;
}

/** Maps subjects to streams by the streams' own subject patterns, so its size does not depend on the subjects in use. */
export class StreamCache {
  private readonly byName = new Map<string, KnownStream>();
  private readonly bySubject = new Map<string, KnownStream>();
  private patterns: { readonly pattern: string; readonly stream: KnownStream }[] = [];
  /** Each publish asks twice: when it is queued and when it is sent. */
  private lastSubject = '';
  private lastStream: KnownStream | undefined;

  /** Includes stale streams. */
  get(subject: string): KnownStream | undefined {
    if (subject === this.lastSubject) return this.lastStream;
    this.lastSubject = subject;
    this.lastStream = this.find(subject);
    return this.lastStream;
  }

  /** Stores the result of a lookup of `subject`, replacing the entries that it contradicts. Returns the cached stream. */
  add(subject: string, found: KnownStream): KnownStream {
    if (this.bySubject.size + this.patterns.length >= maxCachedSubjects) this.clear();
    const sameName = this.byName.get(found.name);
    // A stream with unknown subjects collects them one lookup at a time.
    const stream = sameName !== undefined && canShare(sameName, found) ? sameName : found;
    for (const outdated of [sameName, this.find(subject)])
      if (outdated !== undefined && outdated !== stream) this.remove(outdated);
    this.byName.set(stream.name, stream);
    if (stream.subjects === undefined) this.bySubject.set(subject, stream);
    for (const pattern of stream.subjects ?? []) {
      if (isPattern(pattern)) this.patterns.unshift({ pattern, stream });
      else this.bySubject.set(pattern, stream);
    }
    this.lastSubject = '';
    this.lastStream = undefined;
    return stream;
  }

  markAllStale(): void {
    for (const stream of this.byName.values()) stream.isStale = true;
  }

  private find(subject: string): KnownStream | undefined {
    // Hashing a subject that is used only once costs more than matching it.
    const literal = this.bySubject.size === 0 ? undefined : this.bySubject.get(subject);
    if (literal !== undefined) return literal;
    for (const { pattern, stream } of this.patterns) if (covers(pattern, subject)) return stream;
    return undefined;
  }

  private remove(stream: KnownStream): void {
    this.byName.delete(stream.name);
    for (const subject of stream.subjects ?? this.bySubject.keys())
      if (this.bySubject.get(subject) === stream) this.bySubject.delete(subject);
    this.patterns = this.patterns.filter((entry) => entry.stream !== stream);
  }

  private clear(): void {
    this.byName.clear();
    this.bySubject.clear();
    this.patterns = [];
  }
}

function canShare(cached: KnownStream, found: KnownStream): boolean {
  const haveUnknownSubjects = cached.subjects === undefined && found.subjects === undefined;
  return haveUnknownSubjects && !cached.isStale && cached.domain === found.domain && cached.isClosed === found.isClosed;
}
