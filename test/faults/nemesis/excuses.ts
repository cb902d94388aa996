// On a leader change a cluster can lose or reorder events, which no client can detect or undo. Such a violation is
// excused only if the server traces prove it.
import type { Check } from './checker.js';
import type { HistoryRecord } from './history.js';
import type { Sent, ServerRecord } from './server-record.js';
import { keyOfAck } from './sent-acks.js';

/** A violation that the server traces explain. */
export interface Excuse {
  readonly violation: string;
  readonly proof: string;
  /** True for an unhandled event, false for one out of order. */
  readonly isLoss: boolean;
}

/** The details of a loss or reordering. */
interface Claim {
  readonly violation: string;
  readonly key: string;
  /** Every sequence under which the event was seen. */
  readonly missing?: readonly number[];
  readonly outOfOrder?: Disorder;
}

/** The first delivery of `sequence` arrived at this time, after that of `after`. */
interface Disorder {
  readonly sequence: number;
  readonly after: number;
  readonly at: number;
}

const neverHandled = /^event (\d+), resolved at \d+, was never handled by (.+)$/;
const leftOut = /^(watch of [^#]+)#\d+: event \d+:(\d+) was left out$/;
const cameAfter =
  /^(group|audit of \S+|watch of [^#]+)(?:#\d+)? in \S+, stretch \d+, epoch \d+: (\d+) came first after (\d+) at (\d+)$/;

/** Removes the violations that the servers provably caused. `read` is called once, with the sequences in question. */
export async function excuseServers(
  checks: readonly Check[],
  history: readonly HistoryRecord[],
  read: (sequences: ReadonlySet<number>) => Promise<ServerRecord>,
): Promise<{ readonly checks: readonly Check[]; readonly excuses: readonly Excuse[] }> {
  const violations = checks.flatMap((check) => check.violations);
  const claims = readClaims(violations, history);
  if (claims.length === 0) return { checks, excuses: [] };
  const asked = claims.flatMap(({ missing = [], outOfOrder }) =>
    outOfOrder ? [outOfOrder.sequence, outOfOrder.after] : missing,
  );
  const record = await read(new Set(asked));
  const acks = new Set(history.flatMap((it) => (it.type === 'ack' ? [keyOfAck(it)] : [])));
  const excuses = claims.flatMap((claim) => {
    const proof = proofOf(claim, record, acks);
    return proof === undefined ? [] : [{ violation: claim.violation, proof, isLoss: claim.outOfOrder === undefined }];
  });
  const excused = new Set(excuses.map(({ violation }) => violation));
  const left = checks.map((check) => ({ ...check, violations: check.violations.filter((it) => !excused.has(it)) }));
  return { checks: left, excuses };
}

function readClaims(violations: readonly string[], history: readonly HistoryRecord[]): Claim[] {
  const sequences = sequencesOf(history, violations);
  return violations.flatMap((violation): Claim[] => {
    const [, id, key] = neverHandled.exec(violation) ?? [];
    if (id !== undefined && key !== undefined)
      return [{ violation, key, missing: [...(sequences.get(Number(id)) ?? [])] }];
    const [, watch, sequence] = leftOut.exec(violation) ?? [];
    if (watch !== undefined) return [{ violation, key: watch, missing: [Number(sequence)] }];
    const [, subscription, first, after, at] = cameAfter.exec(violation) ?? [];
    if (subscription === undefined) return [];
    return [
      { violation, key: subscription, outOfOrder: { sequence: Number(first), after: Number(after), at: Number(at) } },
    ];
  });
}

/** The sequences under which any subscription saw the missing events. */
function sequencesOf(history: readonly HistoryRecord[], violations: readonly string[]): Map<number, Set<number>> {
  const ids = violations.flatMap((violation) => neverHandled.exec(violation)?.[1] ?? []);
  const found = new Map(ids.map((id) => [Number(id), new Set<number>()]));
  for (const record of history) if (record.type === 'start') found.get(record.id)?.add(record.sequence);
  return found;
}

function proofOf(claim: Claim, record: ServerRecord, acks: ReadonlySet<string>): string | undefined {
  const { key, missing = [], outOfOrder } = claim;
  if (outOfOrder) return proofOfTwoReigns(key, outOfOrder, record);
  const proofs = missing.map((sequence) => proofOfForgetting(key, sequence, record, acks));
  return proofs.length > 0 && proofs.every((proof) => proof !== undefined) ? proofs.join('; ') : undefined;
}

/**
 * Lost by the servers [STAN-FO-5, STAN-FO-6]: a leader sent the event to this subscription, no ack was sent or
 * received, and a later leader served the subscription to the end without resending it. Or [STAN-FO-9]: a leader sent
 * it to a member during its promotion, removed that member, and did not reassign the event.
 */
function proofOfForgetting(
  key: string,
  sequence: number,
  record: ServerRecord,
  acks: ReadonlySet<string>,
): string | undefined {
  const last = record.sentTo(key, sequence).at(-1);
  const isAcked = record.hasAck(key, sequence) || acks.has(`${key} ${String(sequence)}`);
  if (last === undefined || isAcked) return undefined;
  if (last.isDuringPromotion && record.wasRemovedFromGroup(last.subId))
    return (
      `sequence ${String(sequence)} was sent last to member ${last.subId} at ${String(last.at)}, during the promotion of leader ` +
      `${String(last.term)}, never acked, and not sent to another member when that one was removed`
    );
  const servedUntil = record.lastTermFor(key);
  if (servedUntil <= last.term) return undefined;
  return (
    `sequence ${String(sequence)} was sent to ${key} last at ${String(last.at)} by leader ${String(last.term)}, never acked, ` +
    `and not sent again by the leaders after it, up to ${String(servedUntil)}`
  );
}

/**
 * Each leader sends in order, but a new one resends the old leader's messages as first deliveries [STAN-FO-4]. The
 * earlier delivery must have gone to the same subscription (in a group, the same member) before the event arrived.
 */
function proofOfTwoReigns(key: string, { sequence, after, at }: Disorder, record: ServerRecord): string | undefined {
  const firstOf = (one: number): readonly Sent[] =>
    record.sentTo(key, one).filter((sent) => sent.isFirst && sent.at <= at);
  for (const later of firstOf(sequence)) {
    const earlier = firstOf(after).find(({ subId, term }) => subId === later.subId && term < later.term);
    if (earlier)
      return (
        `subscription ${later.subId} was sent ${String(after)} first by leader ${String(earlier.term)} at ${String(earlier.at)}, ` +
        `and ${String(sequence)} first by leader ${String(later.term)} at ${String(later.at)}`
      );
  }
  return undefined;
}
