import { decodeHeaders, encodeHeaders } from '../payload/headers.js';

/**
 * A subject that a service does not handle for a while.
 * @publicApi
 */
export interface StanPause {
  readonly subject: string;
  /** Who has paused it. */
  readonly by: string;
  /** Since when, ISO 8601. */
  readonly at: string;
  /** When it goes on by itself, ISO 8601; otherwise it waits for a resume. */
  readonly until?: string;
}

/** Of the format in which pauses are stored. */
export const pausesVersion = 1;

/** More would not be a pause of some subjects. */
const maxPauses = 1_000;

/**
 * What a service's control channel holds. Each event has all pauses, so that its last one is enough:
 * `{ "version": 1, "paused": [{ "subject": "ticket:created", "by": "ann@laptop", "at": "2026-01-01T12:00:00.000Z" }] }`.
 */
export function encodePauses(paused: readonly StanPause[]): Buffer {
  return Buffer.from(JSON.stringify({ version: pausesVersion, paused }));
}

/** Reads an event of a control channel; `undefined` if it is none. */
export function parsePauses(bytes: Uint8Array): readonly StanPause[] | undefined {
  try {
    const { version, paused } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    if (version !== pausesVersion || !Array.isArray(paused) || paused.length > maxPauses) return undefined;
    return paused.every(isPause) ? paused : undefined;
  } catch {
    return undefined;
  }
}

/** The number of pauses that only a newer release can read; `undefined` for other bytes. */
export function newerPausesVersion(bytes: Uint8Array): number | undefined {
  try {
    const { version, paused } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    return typeof version === 'number' && version > pausesVersion && paused !== undefined ? version : undefined;
  } catch {
    return undefined; // no JSON, so no pauses of any release
  }
}

function isPause(value: unknown): value is StanPause {
  if (typeof value !== 'object' || value === null) return false;
  const { subject, by, at, until } = value as Partial<Record<keyof StanPause, unknown>>;
  const isTime = (text: unknown): boolean => typeof text === 'string' && !Number.isNaN(Date.parse(text));
  return typeof subject === 'string' && typeof by === 'string' && isTime(at) && (until === undefined || isTime(until));
}

/** The pauses that still hold. */
export function activePauses(paused: readonly StanPause[], now = Date.now()): readonly StanPause[] {
  return paused.filter(({ until }) => until === undefined || Date.parse(until) > now);
}

/** The list with one pause more, in place of an earlier one of its subject. */
export function withPause(paused: readonly StanPause[], pause: StanPause): readonly StanPause[] {
  return [...withoutPause(paused, pause.subject), pause];
}

export function withoutPause(paused: readonly StanPause[], subject: string): readonly StanPause[] {
  return activePauses(paused).filter((one) => one.subject !== subject);
}

/** Names the one subject that an event of a control channel changes; empty if it only repeats what others have changed. */
const changedHeader = 'changed';

/** The headers of an event that changes the pause of this subject. */
export function encodeChangeHeader(control: string, subject: string): string {
  return encodeHeaders(control, new Map([[changedHeader, subject]]));
}

/**
 * The events of a control channel in their order. Each has the whole list, so of two people who change something at the same
 * time the second one would undo the change of the first. An event that does not name its change counts as a whole.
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

  /** The pauses after all changes, if the last event has others: then they are to be stored again. */
  undone(): readonly StanPause[] | undefined {
    const now = Date.now();
    const wanted = activePauses(this.all ?? [], now);
    return toText(wanted) === toText(activePauses(this.newest, now)) ? undefined : wanted;
  }
}

function toText(paused: readonly StanPause[]): string {
  return JSON.stringify(paused.map((pause) => JSON.stringify(pause)).sort());
}
