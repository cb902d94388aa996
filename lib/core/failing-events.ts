import { randomUUID } from 'node:crypto';

import { systemClock } from './clock.js';
import type { Driver } from './driver/driver.js';
import { discoverySubject } from './group-members.js';

/*
 * Neither broker reports which unacked events keep failing, so the commands ask the running instances. Query and replies
 * are plain NATS messages on the discovery subject; releases that do not know them ignore them.
 */

/** An event that has failed in an instance and is awaiting redelivery. */
export interface FailingEvent {
  readonly service: string;
  readonly subject: string;
  /** The handler's subject, if it is a pattern. */
  readonly pattern?: string | undefined;
  readonly sequence: number;
  readonly deliveries: number;
  readonly maxDeliveries?: number | undefined;
  /** Whether the handler has the option `deadLetter`. */
  readonly canDeadLetter: boolean;
  /** The start of the last error. */
  readonly error: string;
  /** `Class.method`. Older releases send neither this nor the following fields. */
  readonly handler?: string;
  /** `hanging`: its handler has been running for three ack waits. */
  readonly state?: 'failing' | 'hanging';
  /** The time since its first failure in that instance, or since its handler started. */
  readonly forMs?: number;
  /** Whether the instance's health reports a stall because of it. */
  readonly isStalled?: boolean;
}

/** Selects events of one subject by sequence. A query without it selects all events past their `maxDeliveries`. */
interface EventFilter {
  readonly subject: string;
  readonly sequences: readonly number[];
}

/** An instance reports at most this many events per handler, lowest sequences first. */
export const maxReportedPerHandler = 20;

type DiscoveryDriver = Pick<Driver, 'openDiscovery' | 'maxDataBytes'>;

/**
 * Replies to queries for as long as the driver is connected.
 * @param cluster - the STAN cluster id; empty for JetStream
 * @param list - the failing events of each handler
 */
export function serveFailingEvents(
  driver: DiscoveryDriver,
  cluster: string,
  list: () => readonly (readonly FailingEvent[])[],
): void {
  const send = driver.openDiscovery(discoverySubject, (data) => {
    const { failingQuery: id, cluster: queried, filter } = parseObject(data);
    if (typeof id !== 'string' || queried !== cluster) return;
    const isSelected = toPredicate(filter);
    let events = list().flatMap((ofHandler) =>
      ofHandler
        .filter(isSelected)
        .sort((one, other) => one.sequence - other.sequence)
        .slice(0, maxReportedPerHandler),
    );
    // The server disconnects a client that exceeds its maximum payload.
    const maxBytes = driver.maxDataBytes(discoverySubject, 0) ?? 0;
    for (; events.length > 0; events = events.slice(0, Math.floor(events.length / 2))) {
      const reply = Buffer.from(JSON.stringify({ failingReply: id, events }));
      if (reply.length > maxBytes) continue;
      send(reply);
      return;
    }
  });
}

/** Asks all running instances, and collects replies for a second. An event that several report is listed once. */
export async function queryFailingEvents(
  driver: DiscoveryDriver,
  cluster: string,
  filter?: EventFilter,
): Promise<FailingEvent[]> {
  const id = randomUUID();
  const found = new Map<string, FailingEvent>();
  const send = driver.openDiscovery(discoverySubject, (data) => {
    const { failingReply, events } = parseObject(data);
    if (failingReply !== id || !Array.isArray(events)) return;
    for (const event of events.filter(isFailingEvent)) {
      const key = JSON.stringify([event.service, event.subject, event.pattern, event.sequence]);
      if (event.deliveries > (found.get(key)?.deliveries ?? -1)) found.set(key, event);
    }
  });
  send(Buffer.from(JSON.stringify({ failingQuery: id, cluster, filter })));
  await new Promise<void>((resolve) => void systemClock.startTimer(replyTimeoutMs, resolve));
  return [...found.values()].sort((one, other) => one.sequence - other.sequence);
}

const replyTimeoutMs = 1_000;

function toPredicate(filter: unknown): (event: FailingEvent) => boolean {
  const { subject, sequences } = (filter ?? {}) as Record<string, unknown>;
  if (!Array.isArray(sequences)) return ({ deliveries, maxDeliveries = Infinity }) => deliveries >= maxDeliveries;
  const wanted = new Set<unknown>(sequences);
  return (event) => event.subject === subject && wanted.has(event.sequence);
}

function parseObject(data: Uint8Array): Record<string, unknown> {
  try {
    return { ...(JSON.parse(Buffer.from(data).toString('utf8')) as object) };
  } catch {
    return {};
  }
}

function isFailingEvent(value: unknown): value is FailingEvent {
  const { service, subject, error, sequence, deliveries, maxDeliveries = 0 } = (value ?? {}) as Record<string, unknown>;
  return (
    [service, subject, error].every((field) => typeof field === 'string') &&
    [sequence, deliveries, maxDeliveries].every(Number.isSafeInteger)
  );
}
