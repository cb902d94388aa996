import { checkCounters } from './counters.js';
import { Epochs } from './epochs.js';
import type { CountersRecord, HistoryRecord } from './history.js';
import { checkGaps } from './gaps.js';
import { consumers } from './history.js';
import type { Run } from './runs.js';
import { auditKey, groupBy, messageKey, processMessageKey, readRuns, subscriptionKey } from './runs.js';

/** An invariant and its violations. */
export interface Check {
  readonly name: string;
  readonly violations: readonly string[];
}

/** The totals of a run. */
export interface HistoryCounts {
  readonly publishes: {
    readonly tried: number;
    readonly resolved: number;
    readonly sentAgain: number;
    readonly rejected: number;
    readonly notStored: number;
    readonly unknown: number;
  };
  readonly deliveries: {
    readonly handled: number;
    readonly events: number;
    readonly duplicates: number;
    readonly failed: number;
    readonly excused: number;
  };
  /** How often each kind of fault was injected. */
  readonly faults: ReadonlyMap<string, number>;
  /** The final metrics of each consumer. */
  readonly counted: readonly CountersRecord[];
  readonly links: number;
  readonly servers: number;
  readonly epochs: number;
}

type RecordOf<Type extends HistoryRecord['type']> = Extract<HistoryRecord, { readonly type: Type }>;

/** How long before and after a fault it can explain a lost ack. Unit: milliseconds. */
const reach = {
  /** An ack may be in flight, and a killed server also forgets acks that it had not yet written. */
  before: 2_000,
  beforeRestart: 15_000,
  /** A process that resumes after a SIGSTOP handles its buffered events until it notices that its session is dead. */
  after: 6_000,
  /** A resumed leader keeps delivering, even events that are stored just then, until it learns of its successor. */
  stepDown: 500,
} as const;

/** What differs between the brokers. */
export interface BrokerRules {
  /** The broker deduplicates a retried publish. */
  readonly storesOnce?: boolean;
  /**
   * A leader that resumes after a freeze sends the deliveries that it had prepared, although its successor has sent the
   * same events. They are first deliveries, as after a reset of the consumer, so the driver has to run them.
   * Source: nats-server 2.15.2 server/jetstream_cluster.go (pendingDeliveries).
   */
  readonly resendsAfterFreeze?: boolean;
}

/** Checks the history of a finished run. `stalls` are the reasons why it did not complete. */
export function checkHistory(
  history: readonly HistoryRecord[],
  stalls: readonly string[],
  { storesOnce = false, resendsAfterFreeze = false }: BrokerRules = {},
): { readonly checks: readonly Check[]; readonly counts: HistoryCounts } {
  const of = <Type extends HistoryRecord['type']>(type: Type) =>
    history.filter((record): record is RecordOf<Type> => record.type === type);
  const epochs = new Epochs(history);
  const runs = readRuns(history, epochs);
  const [resolved, rejected] = [of('resolved'), of('rejected')];
  const completeness = checkCompleteness(resolved, runs, epochs);
  const resent = findResentRuns(runs, resendsAfterFreeze ? of('leaderResumes') : []);
  const mayBeResent = (run: Run): boolean => resent.has(run);
  const reruns = findRerunsAfterServerFaults(runs, of('fault'));
  const checks: Check[] = [
    { name: 'at least one publish resolves and is handled', violations: checkNotEmpty(resolved, runs) },
    { name: 'every publish that resolved is handled by every subscription', violations: completeness.violations },
    {
      name: 'a subscription without a durable skips nothing while its process lives',
      violations: checkGaps(runs, epochs, of('exit')),
    },
    { name: 'no publish that was rejected as not stored is handled', violations: checkRejected(rejected, runs) },
    { name: 'nothing is handled that was not published', violations: checkOrigin(of('publish'), runs) },
    storesOnce
      ? { name: 'an event is stored once, however often it is sent', violations: checkSingleCopies(runs) }
      : { name: 'an event that was sent once is stored once', violations: checkCopies(resolved, runs) },
    {
      name: 'first deliveries come in order',
      violations: checkOrder(runs, (run) => mayBeResent(run) || reruns.has(run)),
    },
    {
      name: 'no process handles an event twice, in sequence or concurrently',
      violations: checkOnce(runs, mayBeResent),
    },
    {
      name: 'every redelivery of a handled event is explained by a fault',
      violations: checkDuplicates(runs, of('fault')),
    },
    { name: 'no process exits unexpectedly', violations: checkExits(of('exit')) },
    { name: 'the metrics of each consumer match its recorded runs', violations: checkCounters(history) },
    { name: 'the run completes: all events handled, all clients closed and unregistered', violations: stalls },
  ];
  return {
    checks,
    counts: {
      publishes: countPublishes(of('publish').length, resolved, rejected),
      deliveries: { ...countDeliveries(runs), excused: completeness.excused },
      faults: new Map([...groupBy(of('fault'), ({ kind }) => kind)].map(([kind, all]) => [kind, all.length])),
      counted: of('counters'),
      links: of('link').length,
      servers: epochs.serverCount,
      epochs: epochs.last + 1,
    },
  };
}

/** All other checks hold for an empty history. */
function checkNotEmpty(resolved: readonly RecordOf<'resolved'>[], runs: readonly Run[]): string[] {
  const ids = new Set(resolved.map(({ id }) => id));
  if (runs.some(({ id, doneAt }) => doneAt !== undefined && ids.has(id))) return [];
  return [`the history has ${String(resolved.length)} resolved publishes and ${String(runs.length)} runs`];
}

function checkCompleteness(resolved: readonly RecordOf<'resolved'>[], runs: readonly Run[], epochs: Epochs) {
  const handled = new Set(
    runs.filter(({ doneAt }) => doneAt).map((run) => `${subscriptionKey(run)} ${String(run.id)}`),
  );
  const keys = ['group', ...consumers.map(auditKey)];
  const violations: string[] = [];
  let excused = 0;
  for (const { id, server, at } of resolved) {
    for (const key of keys.filter((one) => !handled.has(`${one} ${String(id)}`))) {
      if (epochs.servedBy(server) === undefined)
        violations.push(`event ${String(id)} was acknowledged by no server of this run`);
      else if (epochs.mayBeLost(server, at)) excused += 1;
      else violations.push(`event ${String(id)}, resolved at ${String(at)}, was never handled by ${key}`);
    }
  }
  return { violations, excused };
}

function checkRejected(rejected: readonly RecordOf<'rejected'>[], runs: readonly Run[]): string[] {
  const delivered = new Set(runs.map(({ id }) => id));
  return rejected
    .filter(({ id, mayBeStored }) => !mayBeStored && delivered.has(id))
    .map(({ id, code }) => `event ${String(id)} was rejected with ${code} as not stored, and was delivered`);
}

function checkOrigin(publishes: readonly RecordOf<'publish'>[], runs: readonly Run[]): string[] {
  const published = new Map(publishes.map(({ id, at }) => [id, at]));
  return runs
    .filter(({ id, startedAt }) => !((published.get(id) ?? Infinity) <= startedAt))
    .map((run) => `event ${String(run.id)} (${messageKey(run)}) was delivered and not published before`);
}

function checkCopies(resolved: readonly RecordOf<'resolved'>[], runs: readonly Run[]): string[] {
  const copies = copiesOf(runs, ({ id }) => String(id));
  return resolved
    .filter(({ id, attempts }) => (copies.get(String(id))?.size ?? 0) > attempts)
    .map(
      ({ id, attempts }) =>
        `event ${String(id)} was sent ${String(attempts)} times and stored as ${[...(copies.get(String(id)) ?? [])].join(', ')}`,
    );
}

/** Each epoch is checked separately, because a server that has lost its state cannot deduplicate. */
function checkSingleCopies(runs: readonly Run[]): string[] {
  return [...copiesOf(runs, ({ id, epoch }) => `${String(id)} in epoch ${String(epoch)}`)]
    .filter(([, copyKeys]) => copyKeys.size > 1)
    .map(([event, copyKeys]) => `event ${event} was stored as ${[...copyKeys].join(', ')}`);
}

function copiesOf(runs: readonly Run[], keyOf: (run: Run) => string): Map<string, Set<string>> {
  const copies = new Map<string, Set<string>>();
  for (const run of runs) {
    const known = copies.get(keyOf(run)) ?? new Set();
    copies.set(keyOf(run), known.add(`${String(run.epoch)}:${String(run.sequence)}`));
  }
  return copies;
}

/**
 * The runs that a resumed leader may have caused. It continues from where it froze, so its events cannot have run long
 * before that, and each resume explains one repeat of an event.
 */
function findResentRuns(runs: readonly Run[], resumes: readonly RecordOf<'leaderResumes'>[]): Set<Run> {
  const resent = new Set<Run>();
  for (const all of groupBy(runs, messageKey).values()) {
    const first = all[0]!;
    for (const { frozenAt, at } of resumes) {
      if (first.startedAt < frozenAt - reach.before) continue;
      const followsResume = ({ redelivered, storedAt, startedAt }: Run): boolean =>
        !redelivered && storedAt <= at + reach.stepDown && at <= startedAt && startedAt <= at + reach.after;
      // A first run is no repeat, but it may be out of order.
      if (followsResume(first)) resent.add(first);
      const repeat = all.find((run) => followsResume(run) && !resent.has(run));
      if (repeat !== undefined) resent.add(repeat);
    }
  }
  return resent;
}

/**
 * After a restart or failover, a server resends the deliveries that it had not recorded as first deliveries. A failed event
 * then runs again, on the same link if the consumer was already reconnecting. Each fault explains one rerun of an event.
 */
function findRerunsAfterServerFaults(runs: readonly Run[], faults: readonly RecordOf<'fault'>[]): Set<Run> {
  // A single server forgets nothing while it is frozen.
  const serverFaults = faults.filter(({ kind, targets }) => targets.includes('server') && kind !== 'server SIGSTOP');
  const reruns = new Set<Run>();
  for (const all of groupBy(runs, messageKey).values()) {
    if (all.length === 1) continue;
    for (const { kind, at, until } of serverFaults) {
      const rerun = all.slice(1).find((run, index) => {
        const { startedAt, failedAt } = all[index]!;
        const mayBeForgotten = at - getReachBefore(kind) <= startedAt && startedAt <= until;
        const followsFault = at <= run.startedAt && run.startedAt <= until + reach.after;
        return failedAt !== undefined && mayBeForgotten && followsFault && !run.redelivered;
      });
      if (rerun !== undefined) reruns.add(rerun);
    }
  }
  return reruns;
}

function getReachBefore(faultKind: string): number {
  return faultKind.startsWith('restart') ? reach.beforeRestart : reach.before;
}

function checkOrder(runs: readonly Run[], mayBeResent: (run: Run) => boolean): string[] {
  const latest = new Map<string, number>();
  const violations: string[] = [];
  for (const run of runs.filter(({ redelivered }) => !redelivered)) {
    const stretch = `${subscriptionKey(run)} in ${run.process}#${String(run.incarnation)}, stretch ${String(run.link)}, epoch ${String(run.epoch)}`;
    const before = latest.get(stretch) ?? 0;
    if (run.sequence <= before && !mayBeResent(run))
      violations.push(
        `${stretch}: ${String(run.sequence)} came first after ${String(before)} at ${String(run.startedAt)}`,
      );
    latest.set(stretch, Math.max(before, run.sequence));
  }
  return violations;
}

function checkOnce(runs: readonly Run[], mayBeResent: (run: Run) => boolean): string[] {
  return [...groupBy(runs, processMessageKey)].flatMap(([key, all]) =>
    all.slice(1).flatMap((run, index) => {
      const before = all[index];
      const mayRunAgainAt = before?.failedAt ?? (mayBeResent(run) ? before?.doneAt : undefined);
      return mayRunAgainAt !== undefined && mayRunAgainAt <= run.startedAt
        ? []
        : [
            `${key}: event ${String(run.id)} ran again at ${String(run.startedAt)} after a run that ${before?.doneAt === undefined ? 'had not ended' : 'was done'}`,
          ];
    }),
  );
}

function checkDuplicates(runs: readonly Run[], faults: readonly RecordOf<'fault'>[]): string[] {
  return [...groupBy(runs, messageKey)].flatMap(([key, all]) =>
    all.slice(1).flatMap((again, index) => {
      const unexplained = all.slice(0, index + 1).find((run) => !mayComeAgain(run, again, faults));
      return unexplained === undefined
        ? []
        : [
            `${key}: event ${String(again.id)} came again in ${again.process} at ${String(again.startedAt)}, ` +
              `handled in ${unexplained.process} from ${String(unexplained.startedAt)} to ${String(unexplained.doneAt)}`,
          ];
    }),
  );
}

/** Whether the server may have missed the ack of this run. */
function mayComeAgain(run: Run, again: Run, faults: readonly RecordOf<'fault'>[]): boolean {
  if (run.failedAt !== undefined) return true;
  // Repeats within one process have their own check.
  if (run.process === again.process && run.incarnation === again.incarnation) return true;
  const ackedAt = run.doneAt ?? again.startedAt;
  return faults.some(({ kind, targets, at, until }) => {
    // A graceful shutdown acks everything that it has handled, so it explains no redelivery.
    if (kind === 'SIGTERM') return false;
    const hidAck = at - getReachBefore(kind) <= ackedAt && run.startedAt <= until + reach.after;
    const heldUp = at <= again.startedAt && again.startedAt <= until + reach.after;
    if (targets.includes('server')) return hidAck || heldUp;
    // The second run may be the older delivery, delayed by a fault.
    return (hidAck && targets.includes(run.process)) || (heldUp && targets.includes(again.process));
  });
}

function checkExits(exits: readonly RecordOf<'exit'>[]): string[] {
  return exits
    .filter(({ how }) => !['SIGKILL', 'SIGTERM', 'code 0'].includes(how))
    .map(({ process, incarnation, how }) => `${process}#${String(incarnation)} ended with ${how}`);
}

function countPublishes(
  tried: number,
  resolved: readonly RecordOf<'resolved'>[],
  rejected: readonly RecordOf<'rejected'>[],
): HistoryCounts['publishes'] {
  return {
    tried,
    resolved: resolved.length,
    sentAgain: resolved.filter(({ attempts }) => attempts > 1).length,
    rejected: rejected.length,
    notStored: rejected.filter(({ mayBeStored }) => !mayBeStored).length,
    unknown: tried - resolved.length - rejected.length,
  };
}

function countDeliveries(runs: readonly Run[]): Omit<HistoryCounts['deliveries'], 'excused'> {
  const done = runs.filter(({ doneAt }) => doneAt !== undefined);
  return {
    handled: done.length,
    events: new Set(done.map(({ id }) => id)).size,
    duplicates: done.length - new Set(done.map(messageKey)).size,
    failed: runs.filter(({ failedAt }) => failedAt !== undefined).length,
  };
}
