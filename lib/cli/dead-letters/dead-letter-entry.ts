import type { DeadLetter, DoneMarker } from '../../core/delivery/dead-letter.js';
import { newerDeadLetterVersion, parseDeadLetter, parseDoneMarker } from '../../core/delivery/dead-letter.js';
import type { StoredMessage } from '../shared/channel-reader.js';

/** A message on a dead-letter channel (other than a done marker) and its state. */
export interface DeadLetterEntry {
  /** Sequence on the dead-letter channel. The commands select entries by it. */
  readonly sequence: number;
  readonly storedAt: Date;
  /** The raw message. */
  readonly bytes: Buffer;
  /** `undefined` if this release cannot parse the message as a dead letter. */
  readonly deadLetter: DeadLetter | undefined;
  /** The latest done marker; `undefined` while the entry is open. */
  readonly done: DoneMarker | undefined;
}

/** Joins the messages of a dead-letter channel with their done markers. */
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
  return { sequence, storedAt, bytes: data, deadLetter: parseDeadLetter(data), done };
}

/** Describes a message that this release cannot parse as a dead letter. */
export function describeUnreadable(bytes: Buffer): string {
  const version = newerDeadLetterVersion(bytes);
  return version === undefined
    ? 'not a readable dead letter'
    : `a dead letter of a newer release (version ${version}, this one reads 1)`;
}
