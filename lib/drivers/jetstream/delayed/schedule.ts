import { decodeHeaders, unlessMissing } from '../connection/jetstream-api.js';
import type { JetStreamApi, StoredEvent } from '../connection/jetstream-api.js';
import { ttlName } from '../nats-headers.js';
import { toDueSubject } from '../streams/delayed-subjects.js';

/** The header lines that turn a message into a schedule. */
export function createScheduleHeaders(subject: string, atMs: number, ttl: string | undefined): string {
  const ttlLine = ttl === undefined ? '' : `Nats-Schedule-TTL: ${ttl}\r\n`;
  const time = new Date(atMs).toISOString();
  // `never` exempts the schedule from an operator's max_age, until the server restarts.
  return `Nats-Schedule: @at ${time}\r\nNats-Schedule-Target: ${toDueSubject(subject)}\r\n${ttlName}: never\r\n${ttlLine}`;
}

/** The server counts a TTL in whole seconds. */
export function formatTtl(ttlMs: number): string {
  return `${Math.ceil(ttlMs / 1_000)}s`;
}

/** A schedule that has not fired yet. */
export interface Schedule {
  readonly sequence: number;
  /** RFC 3339. */
  readonly dueAt: string;
}

export async function getSchedule(api: JetStreamApi, stream: string, subject: string): Promise<Schedule | undefined> {
  const event = await unlessMissing(api.getEvent(stream, { last_by_subj: subject }));
  if (event === undefined) return undefined;
  return { sequence: event.message.seq, dueAt: getDueTime(event) };
}

export function getDueTime(event: StoredEvent): string {
  return findDueTime(event) ?? event.message.time;
}

/** Undefined for a message of another client, such as a repeating schedule. */
export function findDueTime(event: StoredEvent): string | undefined {
  return /^Nats-Schedule: @at (\S+)/m.exec(decodeHeaders(event))?.[1];
}
