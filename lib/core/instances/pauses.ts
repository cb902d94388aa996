import type { DeadLetterRequest } from '../dead-letters/dead-letter-requests.js';
import { decodeHeaders, encodeHeaders } from '../payload/headers.js';

/**
 * A subject that a service has paused.
 * @publicApi
 */
export interface StanPause {
  readonly subject: string;
  /** Who has paused it. */
  readonly by: string;
  /** Since when, ISO 8601. */
  readonly at: string;
  /** When the pause ends, ISO 8601. Absent if it lasts until `resume`. */
  readonly until?: string;
}

/** The format version of control channel messages. */
export const pausesVersion = 1;

/** Bounds what is accepted from the channel. */
const maxPauses = 1_000;

/**
 * Encodes a control channel message. Each message has the full state, so readers only need the last one: `{ "version":
 * 1, "paused": [{ "subject": "ticket:created", "by": "ann@laptop", "at": "2026-01-01T12:00:00.000Z" }] }`.
 */
export function encodePauses(paused: readonly StanPause[], requests: readonly DeadLetterRequest[] = []): Buffer {
  const deadLetter = requests.length === 0 ? undefined : requests;
  return Buffer.from(JSON.stringify({ version: pausesVersion, paused, deadLetter }));
}

/** Parses a control channel message; `undefined` for any other bytes. */
export function parsePauses(bytes: Uint8Array): readonly StanPause[] | undefined {
  try {
    const { version, paused } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    if (version !== pausesVersion || !Array.isArray(paused) || paused.length > maxPauses) return undefined;
    return paused.every(isPause) ? paused : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the format version of a message written by a newer release; otherwise `undefined`. */
export function newerPausesVersion(bytes: Uint8Array): number | undefined {
  try {
    const { version, paused } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    return typeof version === 'number' && version > pausesVersion && paused !== undefined ? version : undefined;
  } catch {
    return undefined; // not JSON
  }
}

function isPause(value: unknown): value is StanPause {
  if (typeof value !== 'object' || value === null) return false;
  const { subject, by, at, until } = value as Partial<Record<keyof StanPause, unknown>>;
  const isTime = (text: unknown): boolean => typeof text === 'string' && !Number.isNaN(Date.parse(text));
  return typeof subject === 'string' && typeof by === 'string' && isTime(at) && (until === undefined || isTime(until));
}

/** The pauses that have not expired. */
export function activePauses(paused: readonly StanPause[], now = Date.now()): readonly StanPause[] {
  return paused.filter(({ until }) => until === undefined || Date.parse(until) > now);
}

/** Adds a pause, replacing any earlier one for its subject. */
export function withPause(paused: readonly StanPause[], pause: StanPause): readonly StanPause[] {
  return [...withoutPause(paused, pause.subject), pause];
}

export function withoutPause(paused: readonly StanPause[], subject: string): readonly StanPause[] {
  return activePauses(paused).filter((one) => one.subject !== subject);
}

/** Names the subject whose pause a message changes. Empty if the message changes no pause. */
const changedHeader = 'changed';

export function encodeChangeHeader(control: string, subject: string): string {
  return encodeHeaders(control, new Map([[changedHeader, subject]]));
}

/**
 * Merges the messages of a control channel. Each has the whole list, so the second of two concurrent changes would
 * overwrite the first; only the subject in its `changed` header is applied. A message without that header replaces the
 * list.
 */
export class PauseHistory {
  private newest: readonly StanPause[] = [];
  private all: readonly StanPause[] | undefined;

  /** The pauses after all changes. */
  get current(): readonly StanPause[] {
    return this.all ?? [];
  }

  /** Adds an event, and returns the pauses after all changes. */
  add(paused: readonly StanPause[], headerText: string): readonly StanPause[] {
    const changed = decodeHeaders(headerText).get(changedHeader);
    const isChanged = ({ subject }: StanPause): boolean => subject === changed;
    this.newest = paused;
    this.all =
      this.all === undefined || changed === undefined
        ? paused
        : [...this.all.filter((one) => !isChanged(one)), ...paused.filter(isChanged)];
    return this.all;
  }

  /** Returns the merged pauses if they differ from the last message and need to be republished. */
  undone(): readonly StanPause[] | undefined {
    const now = Date.now();
    const wanted = activePauses(this.all ?? [], now);
    return toText(wanted) === toText(activePauses(this.newest, now)) ? undefined : wanted;
  }
}

function toText(paused: readonly StanPause[]): string {
  return JSON.stringify(paused.map((pause) => JSON.stringify(pause)).sort());
}
