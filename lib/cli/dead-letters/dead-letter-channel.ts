import { newerDeadLetterVersion, parseDeadLetter, parseDoneMarker } from '../../core/delivery/dead-letter.js';
import type { DoneMarker } from '../../core/delivery/dead-letter.js';
import type { Driver } from '../../core/driver/driver.js';
import { readChannel, readMessages } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import { toEntry } from './dead-letter-entry.js';
import type { DeadLetterEntry } from './dead-letter-entry.js';

/** A dead letter without its payload. A channel can hold more data than fits in memory. */
export interface EntrySummary {
  readonly sequence: number;
  /** The latest done marker; `undefined` while the entry is open. */
  readonly done: DoneMarker | undefined;
  /** Whether this release can read it. */
  readonly isReadable: boolean;
  /** Whether it is a dead letter of any release. */
  readonly isDeadLetter: boolean;
}

/** The dead letters on a subject. Payloads are loaded on demand, in chunks. */
export class DeadLetterChannel {
  private constructor(
    private readonly driver: Driver,
    private readonly subject: string,
    /** In sequence order. */
    readonly entries: readonly EntrySummary[],
    /** Cached messages of a small channel, so that it is read only once. */
    private readonly kept: ReadonlyMap<number, StoredMessage> | undefined,
    private readonly partBytes: number,
  ) {}

  /** For a channel that does not exist yet: reading it would create it. */
  static empty(driver: Driver, subject: string): DeadLetterChannel {
    return new DeadLetterChannel(driver, subject, [], new Map(), 0);
  }

  static async open(
    driver: Driver,
    subject: string,
    { service, partBytes = 32_000_000 }: OpenOptions,
  ): Promise<DeadLetterChannel> {
    const markers = new Map<number, DoneMarker>();
    const entries: Omit<EntrySummary, 'done'>[] = [];
    const kept = new Map<number, StoredMessage>();
    let size = 0;
    const isWanted = (message: StoredMessage): boolean => {
      const { sequence, data } = message;
      const marker = parseDoneMarker(data);
      if (marker !== undefined) {
        markers.set(marker.sequence, marker);
        return false;
      }
      const deadLetter = parseDeadLetter(data);
      if (service !== undefined && deadLetter?.service !== service) return false;
      const isReadable = deadLetter !== undefined;
      entries.push({ sequence, isReadable, isDeadLetter: isReadable || newerDeadLetterVersion(data) !== undefined });
      size += data.length;
      if (size <= partBytes) kept.set(sequence, message);
      else kept.clear();
      return false;
    };
    await readChannel(driver, subject, { isWanted });
    const known = entries.map((entry) => ({ ...entry, done: markers.get(entry.sequence) }));
    return new DeadLetterChannel(driver, subject, known, size <= partBytes ? kept : undefined, partBytes);
  }

  /** Loads the given entries, which must be in sequence order. */
  async *read(entries: readonly EntrySummary[]): AsyncGenerator<DeadLetterEntry> {
    const wanted = new Map(entries.map((entry) => [entry.sequence, entry]));
    const last = entries.at(-1)?.sequence ?? 0;
    for (let next = entries[0]?.sequence ?? Infinity; next <= last;) {
      const part =
        this.kept === undefined ? await this.readPart(next, last, wanted) : { messages: this.kept, end: last };
      for (const message of part.messages.values()) {
        const entry = wanted.get(message.sequence);
        if (entry !== undefined) yield toEntry(message, entry.done);
      }
      next = part.end + 1;
    }
  }

  private async readPart(
    first: number,
    last: number,
    wanted: ReadonlyMap<number, EntrySummary>,
  ): Promise<{ readonly messages: readonly StoredMessage[]; readonly end: number }> {
    let size = 0;
    let end = last;
    const messages = await readMessages(this.driver, this.subject, {
      startAt: { sequence: first },
      isWanted: ({ sequence }) => wanted.has(sequence),
      isLast: ({ sequence, data }) => {
        if (wanted.has(sequence)) size += data.length;
        end = sequence;
        return sequence >= last || size >= this.partBytes;
      },
    });
    return { messages, end };
  }
}

interface OpenOptions {
  /** Leaves out the entries of other services. */
  readonly service?: string;
  /** The maximum size of a chunk in memory. */
  readonly partBytes?: number;
}

export async function countOpenDeadLetters(driver: Driver, subject: string): Promise<number> {
  const open = new Set<number>();
  const isWanted = ({ sequence, data }: StoredMessage): boolean => {
    const marker = parseDoneMarker(data);
    if (marker === undefined) open.add(sequence);
    else open.delete(marker.sequence);
    return false;
  };
  await readChannel(driver, subject, { isWanted });
  return open.size;
}
