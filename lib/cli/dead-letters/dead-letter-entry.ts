import type { DeadLetter, DoneMarker } from '../../core/delivery/dead-letter.js';
import { newerDeadLetterVersion, parseDeadLetter, parseDoneMarker } from '../../core/delivery/dead-letter.js';
import type { StoredMessage } from '../shared/channel-reader.js';

/** One message of a dead-letter channel that is no marker, and what became of it. */
export interface DeadLetterEntry {
  /** Its sequence on the dead-letter channel: the number by which a person names it. */
  readonly sequence: number;
  readonly storedAt: Date;
  /** The bytes as they stand on the channel. */
  readonly bytes: Buffer;
  /** `undefined` if the bytes are no dead letter that this version can read. */
  readonly letter: DeadLetter | undefined;
  /** The last marker for it; `undefined` while it is open. */
  readonly done: DoneMarker | undefined;
}

/** Puts the messages of a dead-letter channel and the markers behind them together, by sequence. */
export function toEntries(messages: readonly StoredMessage[]): DeadLetterEntry[] {
  const markers = new Map<number, DoneMarker>();
  const deadLetters: StoredMessage[] = [];
  for (const message of messages) {
    const marker = parseDoneMarker(message.data);
    if (marker === undefined) deadLetters.push(message);
    else markers.set(marker.sequence, marker);
  }
  return deadLetters.map((message) => toEntry(message, markers.get(message.sequence)));
}

export function toEntry({ sequence, storedAt, data }: StoredMessage, done: DoneMarker | undefined): DeadLetterEntry {
  return { sequence, storedAt, bytes: data, letter: parseDeadLetter(data), done };
}

/** What bytes are that this release cannot read as a dead letter. */
export function describeUnreadable(bytes: Buffer): string {
  const version = newerDeadLetterVersion(bytes);
  return version === undefined
    ? 'not a readable dead letter'
    : `a dead letter of a newer release (version ${version}, this one reads 1)`;
}
