import { randomUUID } from 'node:crypto';

import type { Driver } from '../driver/driver.js';
import { systemClock } from '../util/clock.js';

const replyDelayMs = 100;

/**
 * Lets the members of a queue group announce their handlers to each other. Members with different handlers take each
 * other's events, which no broker reports. Announcements are not stored.
 */
export class MemberDiscovery {
  private readonly id = randomUUID();
  private readonly send: (data: Buffer) => void;

  /**
   * @param cluster - the STAN cluster; empty for JetStream
   * @param own - what this process handles, by its queue groups
   * @param onMember - called with another member's handlers, and whether it requests a reply
   */
  constructor(
    driver: Pick<Driver, 'openDiscovery' | 'maxDataBytes'>,
    private readonly cluster: string,
    private readonly own: GroupHandlers,
    onMember: (groups: GroupHandlers, isAsking: boolean) => void,
  ) {
    const send = driver.openDiscovery(discoverySubject, (data) => {
      const announcement = parse(data);
      if (announcement !== undefined && announcement.id !== this.id && announcement.cluster === cluster)
        onMember(announcement.groups, announcement.isAsking);
    });
    this.send = (data) => {
      // The server disconnects a client that exceeds max_payload.
      if (data.length <= (driver.maxDataBytes(discoverySubject, 0) ?? 0)) send(data);
    };
  }

  /** Announces this process's handlers, and requests those of the other members. */
  ask(): void {
    this.announce(true);
  }

  /** Delayed, so that the other members have received the request by then. */
  reply(): void {
    systemClock.startTimer(replyDelayMs, () => this.announce(false)).unref();
  }

  private announce(isAsking: boolean): void {
    const { id, cluster, own } = this;
    const groups = Object.fromEntries([...own].map(([group, handlers]) => [group, [...handlers]]));
    this.send(Buffer.from(JSON.stringify({ id, cluster, isAsking, groups })));
  }
}

/** The handler of each subject, by queue group. */
export type GroupHandlers = ReadonlyMap<string, HandlerBySubject>;

/** `Class.method` by subject. */
export type HandlerBySubject = ReadonlyMap<string, string>;

/**
 * The handlers that only one of two members has. `undefined` if one member has all handlers of the other, as two
 * releases of a service may.
 */
export function diffHandlers(
  one: HandlerBySubject,
  other: HandlerBySubject,
): { readonly one: HandlerBySubject; readonly other: HandlerBySubject } | undefined {
  const onlyIn = (a: HandlerBySubject, b: HandlerBySubject): HandlerBySubject =>
    new Map([...a].filter(([subject, handler]) => b.get(subject) !== handler));
  const found = { one: onlyIn(one, other), other: onlyIn(other, one) };
  return found.one.size > 0 && found.other.size > 0 ? found : undefined;
}

/** Members without a common subject cannot take each other's events. */
export function haveCommonSubject(one: HandlerBySubject, other: HandlerBySubject): boolean {
  return [...one.keys()].some((subject) => other.has(subject));
}

/** Formats the first few handlers for a log message. */
export function listHandlers(handlers: HandlerBySubject): string {
  const texts = [...handlers].slice(0, maxListed).map(([subject, handler]) => `"${subject}" in ${handler}`);
  const more = handlers.size - texts.length;
  return texts.join(', ') + (more > 0 ? ` and ${more} more` : '');
}

const maxListed = 5;

/** Under `_INBOX`, which every client is allowed to use. */
export const discoverySubject = '_INBOX.nestjs-stan.members';

interface Announcement {
  readonly id: string;
  readonly cluster: string;
  readonly isAsking: boolean;
  readonly groups: GroupHandlers;
}

const maxNameLength = 500;

/** Any client can publish announcements, so names are sanitized against log injection. */
function toName(value: unknown): string {
  return String(value)
    .slice(0, maxNameLength)
    .replace(/\p{Cc}/gu, '?');
}

function parse(data: Uint8Array): Announcement | undefined {
  try {
    const { id, cluster, isAsking, groups } = JSON.parse(Buffer.from(data).toString('utf8')) as Record<string, unknown>;
    if (typeof id !== 'string' || typeof cluster !== 'string' || typeof groups !== 'object' || groups === null)
      return undefined;
    const read = Object.entries(groups).map(([group, handlers]): [string, HandlerBySubject] => {
      const pairs = (handlers as unknown[]).map((pair) => (pair as unknown[]).map(toName) as [string, string]);
      return [toName(group), new Map(pairs)];
    });
    return { id, cluster, isAsking: isAsking === true, groups: new Map(read) };
  } catch {
    return undefined;
  }
}
