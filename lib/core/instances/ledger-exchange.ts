import { randomUUID } from 'node:crypto';

import type { Driver } from '../driver/driver.js';
import { maxRanges } from '../reports/sequence-ranges.js';
import type { SequenceRange } from '../reports/sequence-ranges.js';
import type { Clock } from '../util/clock.js';
import { isInstanceActivity } from './activity.js';
import { discoverySubject } from './group-members.js';
import { hasTypes, toFields } from './reply-fields.js';
import type { Fields } from './reply-fields.js';

/**
 * Lets the members of a queue group compare their ledgers, since no broker records which member has acked an event. It
 * also tracks who the members are, including those of earlier releases, which keep no ledger and never reply.
 */
export class LedgerExchange {
  private readonly ledgers = new Map<string, SharedLedger>();
  private readonly rounds = new Map<string, Round>();
  /** The other instances of each service, by run id, with the time of the last message from each. */
  private readonly peers = new Map<string, Map<string, number>>();
  /** Whether the instances that started before this one have been asked to identify themselves. */
  private knowsPeers = false;
  private send: (message: object) => void = () => undefined;

  constructor(
    private readonly own: { readonly runId: string; readonly clientId: string; readonly cluster: string },
    private readonly clock: Clock,
  ) {}

  /** Returns a driver whose discovery subscription also serves this exchange: an account may limit subscriptions. */
  share(driver: DiscoveryDriver): DiscoveryDriver {
    return {
      maxDataBytes: (subject, headerBytes) => driver.maxDataBytes(subject, headerBytes),
      openDiscovery: (subject, onMessage) => {
        const send = driver.openDiscovery(subject, (data) => {
          onMessage(data);
          this.receive(data);
        });
        this.send = (message) => {
          const data = Buffer.from(JSON.stringify({ ...message, cluster: this.own.cluster }));
          // The server disconnects a client that exceeds max_payload.
          if (data.length <= (driver.maxDataBytes(discoverySubject, 0) ?? 0)) send(data);
        };
        return send;
      },
    };
  }

  register(ledger: SharedLedger): void {
    this.ledgers.set(ledger.key, ledger);
    if (!this.peers.has(ledger.service)) this.peers.set(ledger.service, new Map());
  }

  /** Whether the service may have had another instance since the given time. */
  mayHavePeers(service: string, sinceMs: number): boolean {
    return this.listPeers(service, sinceMs).length > 0 || (!this.knowsPeers && sinceMs === -Infinity);
  }

  /**
   * Asks the other members for their part of a range, which `SharedLedger.merge()` receives. Resolves with whether the
   * query got through, and every instance that has sent a message since `sinceMs` has replied.
   */
  async ask({ key, service }: SharedLedger, range: SequenceRange, sinceMs: number): Promise<boolean> {
    const id = randomUUID();
    const round: Round = { replied: new Set(), hasEcho: false };
    const startMs = this.clock.nowMs();
    this.rounds.set(id, round);
    // Instances of 0.4.0 reply to an activity query, and so reveal themselves.
    this.send({
      ledgerQuery: { ...this.own, id, key, service, ...range },
      ...(!this.knowsPeers && { activityQuery: id }),
    });
    const listSilent = (): [string, number][] =>
      this.listPeers(service, sinceMs).filter(([runId]) => !round.replied.has(runId));
    // A busy member replies late, and without its reply the events cannot be reported.
    for (let waits = 0; waits < maxReplyWaits && (!round.hasEcho || waits === 0 || listSilent().length > 0); waits += 1)
      await new Promise<void>((resolve) => void this.clock.startTimer(replyWaitMs, resolve).unref());
    this.rounds.delete(id);
    if (!round.hasEcho) return false;
    const silent = listSilent();
    // An instance that is still running replies to the next activity query.
    for (const [runId, atMs] of silent) if (atMs <= startMs) this.peers.get(service)?.delete(runId);
    this.knowsPeers = silent.length === 0;
    return silent.length === 0;
  }

  /** Sends a part unasked: a loss, or the last state of a member that stops. */
  publish({ key, service }: Pick<SharedLedger, 'key' | 'service'>, part: LedgerPart, header: object = {}): void {
    const lists = Object.entries(part).map(([name, ranges]) => [name, encodeRanges(ranges)] as const);
    this.send({ ledgerPart: { ...this.own, key, service, ...header, ...Object.fromEntries(lists) } });
  }

  /** Call it after the last ack. */
  leave(): void {
    for (const ledger of this.ledgers.values()) this.publish(ledger, ledger.describeLast());
    if (this.ledgers.size > 0) this.send({ ledgerEnd: this.own.runId });
  }

  private listPeers(service: string, sinceMs: number): [string, number][] {
    return [...(this.peers.get(service) ?? [])].filter(([, atMs]) => atMs >= sinceMs);
  }

  private addPeer(runId: unknown, service: unknown): void {
    const peers = this.peers.get(service as string);
    if (typeof runId === 'string' && runId !== this.own.runId && peers !== undefined && peers.size < maxPeers)
      peers.set(runId.slice(0, maxIdLength), this.clock.nowMs());
  }

  private receive(data: Uint8Array): void {
    if (this.ledgers.size === 0) return;
    let message: Fields;
    try {
      message = toFields(JSON.parse(Buffer.from(data).toString('utf8')));
    } catch {
      return;
    }
    const { cluster, presence, activityReply, activity, ledgerQuery, ledgerPart, ledgerEnd } = message;
    if (this.rounds.has(activityReply as string) && isInstanceActivity(activity))
      for (const { service } of activity.handlers) this.addPeer(activity.runId, service);
    if (cluster !== this.own.cluster) return;
    const { runId, services } = toFields(presence);
    if (Array.isArray(services)) for (const service of services) this.addPeer(runId, service);
    if (ledgerQuery !== undefined) this.reply(toFields(ledgerQuery));
    if (ledgerPart !== undefined) this.merge(toFields(ledgerPart));
    if (typeof ledgerEnd === 'string') for (const peers of this.peers.values()) peers.delete(ledgerEnd);
  }

  private reply({ id, runId, key, service, from, to }: Fields): void {
    if (!hasTypes([id, runId, key, service], [from, to])) return;
    const round = this.rounds.get(id as string);
    if (round !== undefined) round.hasEcho = true;
    if (runId === this.own.runId || !this.peers.has(service as string)) return;
    this.addPeer(runId, service);
    // An instance of the service that lacks the handler has none of its events.
    const part = this.ledgers.get(key as string)?.describe({ from, to } as SequenceRange) ?? {};
    this.publish({ key, service } as SharedLedger, part, { id });
  }

  private merge(fields: Fields): void {
    const { id, runId, clientId, key, service } = fields;
    if (runId === this.own.runId || !hasTypes([runId, clientId, key, service], [])) return;
    const lists = partNames.map((name) => [name, decodeRanges(fields[name] ?? [])] as const);
    if (lists.some(([, ranges]) => ranges === undefined)) return;
    this.addPeer(runId, service);
    this.rounds.get(id as string)?.replied.add(runId as string);
    this.ledgers.get(key as string)?.merge(Object.fromEntries(lists), clientId as string);
  }
}

export interface SharedLedger {
  /** Identifies the subscription across instances. */
  readonly key: string;
  readonly service: string;
  describe(range: SequenceRange): LedgerPart;
  describeLast(): LedgerPart;
  merge(part: LedgerPart, clientId: string): void;
}

/**
 * What a member knows. Each list is in order.
 * - `received`: some member has received these. STAN only.
 * - `earlier`: these precede its first event, so an earlier run with its client id may have received them. STAN only.
 * - `acked`: it has acked these.
 * - `held`: these are waiting or running in it.
 * - `left`: it stops, and leaves these unacked.
 * - `lost`: these were dropped while they waited for a redelivery.
 */
export type LedgerPart = Partial<Record<(typeof partNames)[number], readonly SequenceRange[]>>;

const partNames = ['received', 'earlier', 'acked', 'held', 'left', 'lost'] as const;

type DiscoveryDriver = Pick<Driver, 'openDiscovery' | 'maxDataBytes'>;

interface Round {
  readonly replied: Set<string>;
  /** Without the echo of its own query, silence may mean a lost connection or a missing permission. */
  hasEcho: boolean;
}

const replyWaitMs = 1_000;
const maxReplyWaits = 8;

/** Any client can publish on the discovery subject. */
const maxPeers = 1_000;
const maxIdLength = 64;

/** Each range as its distance from the previous one and its length, which takes a few bytes. */
function encodeRanges(ranges: readonly SequenceRange[]): number[] {
  return ranges.flatMap(({ from, to }, index) => [from - (ranges[index - 1]?.to ?? 0), to - from]);
}

function decodeRanges(value: unknown): SequenceRange[] | undefined {
  if (!Array.isArray(value) || !hasTypes([], value) || value.length > 8 * maxRanges) return undefined;
  const numbers = value as number[];
  const ranges: SequenceRange[] = [];
  for (let index = 0; index < numbers.length; index += 2) {
    const [distance = -1, length = -1] = numbers.slice(index, index + 2);
    if (distance < 0 || length < 0) return undefined;
    const from = (ranges.at(-1)?.to ?? 0) + distance;
    ranges.push({ from, to: from + length });
  }
  return ranges;
}
