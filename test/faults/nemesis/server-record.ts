// Parses the deliveries and acks in the traces of a cluster's servers: the evidence for blaming a loss or reordering on
// them.
import { createReadStream, openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';

/** Makes a server trace its deliveries and acks. */
export const traceFlags = ['-SD', '-SV'] as const;

/** Opens the trace file of all servers. The returned function returns false for lines that are not traces. */
export function openServerRecord(path: string): (line: string, node: number) => boolean {
  const file = openSync(path, 'a');
  return (line, node) => {
    const isTrace = line.includes('[TRC] STREAM: ');
    // Of the debug lines, keep only those that map a subscription id to its client.
    if (isTrace ? line.includes(' seq=') : /subid=|leader (promotion|stepdown) actions/.test(line))
      writeSync(file, `${String(node)} ${line}\n`);
    return isTrace || line.includes('[DBG] STREAM: ');
  };
}

/** A delivery that a server has sent. */
export interface Sent {
  readonly at: number;
  /** The server's subscription id: one per group member, and one per session for a non-durable subscription. */
  readonly subId: string;
  readonly isFirst: boolean;
  /** The leadership term, counted across all servers. */
  readonly term: number;
  /** Whether the server had been elected, but had not finished its promotion. */
  readonly isDuringPromotion: boolean;
}

/** The traces of selected sequences. Subscriptions use the checker's keys, a `watch` without its incarnation. */
export class ServerRecord {
  private readonly sent = new Map<string, Sent[]>();
  private readonly acked = new Set<string>();
  private readonly lastReign = new Map<string, number>();
  private readonly removedMembers = new Set<string>();

  /** Reads the lines about these sequences, and the last term in which each subscription was served. */
  static async read(path: string, sequences: ReadonlySet<number>): Promise<ServerRecord> {
    const record = new ServerRecord();
    const keys = await readSubscriptions(path);
    const reigns = new Map<string, number>();
    const promoting = new Set<string>();
    let count = 0;
    for await (const line of linesOf(path)) {
      const node = line.slice(0, line.indexOf(' '));
      if (line.includes('server became leader')) {
        reigns.set(node, (count += 1));
        promoting.add(node);
      } else if (line.includes('finished leader promotion')) promoting.delete(node);
      const member = removedMember.exec(line)?.[1];
      if (member !== undefined) record.removedMembers.add(member);
      const [, at, what, subId = '', sequence] = deliveryOrAck.exec(line) ?? [];
      const key = keys.get(subId);
      if (at === undefined || key === undefined) continue;
      const term = reigns.get(node) ?? 0;
      if (what !== 'Processing ack for') record.lastReign.set(key, term);
      if (!sequences.has(Number(sequence))) continue;
      const isFirst = what === 'Delivering msg to';
      const sent = { at: parseTime(at), subId, isFirst, term, isDuringPromotion: promoting.has(node) };
      if (what === 'Processing ack for') record.acked.add(`${key} ${sequence ?? ''}`);
      else record.add(key, Number(sequence), sent);
    }
    return record;
  }

  sentTo(key: string, sequence: number): readonly Sent[] {
    return this.sent.get(`${key} ${String(sequence)}`) ?? [];
  }

  /** Whether a server has received an ack for the sequence, from any member of a group. */
  hasAck(key: string, sequence: number): boolean {
    return this.acked.has(`${key} ${String(sequence)}`);
  }

  /** The last term in which this subscription received anything. */
  lastTermFor(key: string): number {
    return this.lastReign.get(key) ?? 0;
  }

  /** Whether this member left its queue group while other members remained. */
  wasRemovedFromGroup(subId: string): boolean {
    return this.removedMembers.has(subId);
  }

  private add(key: string, sequence: number, sent: Sent): void {
    const of = `${key} ${String(sequence)}`;
    const all = this.sent.get(of);
    if (all) all.push(sent);
    else this.sent.set(of, [sent]);
  }
}

const deliveryOrAck =
  /^\d+ \[\d+\] (\S+ \S+) \[TRC\] STREAM: \[Client:\S+\] (Delivering msg to|Redelivering msg to|Processing ack for) subid=(\d+), subject=\S+, seq=(\d+)/;

const removedMember = /Removed member from durable queue subscription, .* subid=(\d+)/;

const subscription = /\[Client:(\S+)\] .*subscription, subject=\S+, inbox=\S+,( durable=| queue=)?.* subid=(\d+)/;

/**
 * The periods without a leader, from one stepping down (if it logged that) until the next one served. On a loaded
 * machine a leader can also step down without an injected fault.
 */
export async function readLeaderChanges(path: string): Promise<{ readonly at: number; readonly until: number }[]> {
  const changes: { at: number; until: number }[] = [];
  let lostAt: number | undefined;
  for await (const line of linesOf(path)) {
    const [, time, what] = leadership.exec(line) ?? [];
    if (time === undefined) continue;
    const at = parseTime(time);
    if (what === 'server lost leadership') lostAt ??= at;
    else if (what === 'server became leader') changes.push({ at: lostAt ?? at, until: at });
    else {
      const last = changes.at(-1);
      if (last) last.until = at;
      lostAt = undefined;
    }
  }
  return changes;
}

/**
 * The periods in which a leader ignored the acks of a group member that had joined during its promotion [STAN-FO-10]. Each
 * lasts until the member leaves or the next leader takes over.
 */
export async function readIgnoredMembers(path: string): Promise<IgnoredMember[]> {
  const periods: IgnoredMember[] = [];
  const open = new Map<string, IgnoredMember>();
  let promoting: string | undefined;
  for await (const line of linesOf(path)) {
    const node = line.slice(0, line.indexOf(' '));
    const [, changedAt = '', change] = leadership.exec(line) ?? [];
    if (change === 'server became leader') {
      for (const period of open.values()) period.until = parseTime(changedAt);
      open.clear();
      promoting = node;
    } else if (change === 'finished leader promotion' && node === promoting) promoting = undefined;

    const [, time, client = '', action, subId = ''] = memberChange.exec(line) ?? [];
    if (time === undefined) continue;
    if (action === 'Removed' || action === 'Suspended') {
      const period = open.get(subId);
      if (period) period.until = parseTime(time);
      open.delete(subId);
    } else if (node === promoting) {
      const period = { client, at: parseTime(time), until: Infinity };
      periods.push(period);
      open.set(subId, period);
    }
  }
  return periods;
}

interface IgnoredMember {
  readonly client: string;
  readonly at: number;
  until: number;
}

const memberChange =
  /^\d+ \[\d+\] (\S+ \S+) \[DBG\] STREAM: \[Client:(\S+)\] (\w+) [\w ]*queue subscription, .* subid=(\d+)/;

const leadership =
  /^\d+ \[\d+\] (\S+ \S+) \[INF\] STREAM: (server lost leadership|server became leader|finished leader promotion)/;

/** Maps subscription ids to their owners. The ids are the same on all servers of a cluster. */
async function readSubscriptions(path: string): Promise<Map<string, string>> {
  const keys = new Map<string, string>();
  for await (const line of linesOf(path)) {
    const [, client, kind, subId] = subscription.exec(line) ?? [];
    if (client === undefined || subId === undefined) continue;
    keys.set(subId, kind === ' queue=' ? 'group' : `${kind === ' durable=' ? 'audit' : 'watch'} of ${client}`);
  }
  return keys;
}

function linesOf(path: string): AsyncIterable<string> {
  return createInterface({ input: createReadStream(path), crlfDelay: Infinity });
}

/** `2026/11/26 04:45:46.321215`, local time. */
function parseTime(text: string): number {
  return Date.parse(text.replaceAll('/', '-').replace(' ', 'T'));
}
