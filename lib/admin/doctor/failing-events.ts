import { deadLetterCommand, formatShellOption } from '../../core/errors/shell-command.js';
import { longFailureMs, maxReportedPerHandler } from '../../core/instances/instance-query.js';
import type { FailingEvent } from '../../core/instances/instance-query.js';
import { getControlSubject } from '../../core/options/service.js';
import { getServiceName, isAcked } from '../../core/reports/channel-info.js';
import type { SubscriptionFacts } from '../../core/reports/channel-info.js';
import { formatAge, formatCount } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { findControl } from '../pauses/control-channel.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import type { Session } from '../shared/session.js';
import { countRetries } from '../waiting/retry-counts.js';
import type { SubscriptionRetries } from '../waiting/retry-counts.js';
import { findProblems, isHandlerStall, toFinding } from './reported-problems.js';
import { findHandler, toKey } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

/** Events that are past `maxDeliveries` and still unacked. */
export function checkFailing(snapshot: Snapshot): Observation[] {
  return groupEvents(snapshot, (event) => getKind(event) === 'exhausted').map((events) => {
    const [{ sequence, deliveries, error }] = events;
    const finding = `event ${sequence} is past maxDeliveries and still unacked after ${formatCount(deliveries, 'delivery', 'deliveries')} (${error})`;
    return toObservation(events, finding + describeOthers(events, 'so are'), adviseOnFailure(snapshot, events[0]));
  });
}

/** Events that have deliveries left, and wait in backoff or have been failing for long. */
export function checkRetrying(snapshot: Snapshot): Observation[] {
  const isWanted = (event: FailingEvent): boolean =>
    getKind(event) === 'retrying' && (event.isStalled === true || (event.forMs ?? Infinity) >= longFailureMs);
  const reported = groupEvents(snapshot, isWanted).map((events) => {
    const [{ sequence, forMs, error }] = events;
    const counts = findSubscriptions(snapshot, events[0]).map((subscription) => countFailing(snapshot, subscription));
    const count = Math.max(events.length, ...counts);
    const finding =
      forMs === undefined
        ? describeWaiting(count, error)
        : `event ${sequence} has been failing for ${formatAge(forMs)} (${error})${describeOthers(events, 'so have')}`;
    return toObservation(events, finding, adviseOnFailure(snapshot, events[0]));
  });
  return [...reported, ...checkRetryRecords(snapshot)];
}

/** An instance reports only its own failures, so after a restart only the retry records show the events in backoff. */
function checkRetryRecords(snapshot: Snapshot): Observation[] {
  return snapshot.channels
    .flatMap(({ subscriptions }) => subscriptions)
    .flatMap((subscription) => {
      const newest = snapshot.retries?.get(toKey(subscription))?.newest;
      if (newest === undefined || subscription.isOffline || findReported(snapshot, subscription).length > 0) return [];
      const event = { ...newest, service: getServiceName(subscription) };
      const finding = describeWaiting(countFailing(snapshot, subscription), event.error);
      return toObservation([event], finding, adviseOnRetries(snapshot, event));
    });
}

/**
 * The unacked events that have failed. Retry records give the exact number. Without them it is the sum over the instances,
 * which list only some of their events.
 */
export function countFailing(snapshot: Snapshot, subscription: SubscriptionFacts): number {
  const listed = findReported(snapshot, subscription);
  const recorded = snapshot.retries?.get(toKey(subscription))?.count ?? 0;
  const counted = recorded > 0 || listed.length === 0 ? recorded : sumFailing(snapshot, subscription);
  return Math.min(subscription.unacked, Math.max(listed.length, counted));
}

function sumFailing({ instances = [] }: Pick<Snapshot, 'instances'>, subscription: SubscriptionFacts): number {
  return instances.reduce((sum, instance) => sum + (findHandler(instance, subscription)?.failing ?? 0), 0);
}

/**
 * Counts the retry records, and corrects the reports of instances with them: after an operator's retry, an instance
 * does not learn that another has handled its event.
 */
export async function readRetryCounts(
  session: Session,
  snapshot: Snapshot,
): Promise<Pick<Snapshot, 'retries' | 'failing'>> {
  const rows = snapshot.channels
    .flatMap((channel) => channel.subscriptions.map((subscription) => ({ channel, subscription })))
    .filter(({ subscription }) => subscription.unacked > 0 && !isInternal(subscription));
  const found = new Map<string, SubscriptionRetries>();
  const handled = new Set<FailingEvent>();
  await inParallel(rows, readConcurrency, async ({ channel, subscription }) => {
    const retries = await countRetries(session, channel, subscription).catch(() => undefined);
    if (retries === undefined) return;
    found.set(toKey(subscription), retries);
    if (sumFailing(snapshot, subscription) <= retries.count) return;
    const recorded = findReported(snapshot, subscription).filter(({ hasRecord }) => hasRecord === true);
    await Promise.allSettled(
      recorded.map(async (event) => (await retries.read(event.sequence)) === undefined && handled.add(event)),
    );
  });
  return { retries: found, failing: snapshot.failing?.filter((event) => !handled.has(event)) };
}

/** Handlers that do not return and that `findStall()` leaves out, such as those of parked and replayed events. */
export function checkHanging(snapshot: Snapshot): Observation[] {
  const isWanted = (event: FailingEvent): boolean =>
    getKind(event) === 'hanging' && (event.isStalled !== true || isEventAcked(snapshot, event));
  return groupEvents(snapshot, isWanted).map((events) =>
    toObservation(events, describeHanging(events[0]) + describeOthers(events, 'so have'), { remedy: hangingAdvice }),
  );
}

/** Why a subscription makes no progress; `undefined` if it does. */
export function findStall(snapshot: Snapshot, subscription: SubscriptionFacts): Observation | undefined {
  const { unacked, total } = subscription;
  const reported = findReported(snapshot, subscription);
  const blocking = reported.filter(({ isStalled }) => isStalled === true);
  const hanging = blocking.find(({ state }) => state === 'hanging');
  const [failing] = blocking;
  const start = `it makes no progress, with ${formatCount(total, 'event')} to handle`;
  if (hanging !== undefined)
    return {
      finding: `${start}: ${describeHanging(hanging)}`,
      weight: total,
      remedy: hangingAdvice,
      ...toEvent(hanging),
    };
  // A single failing event holds nothing up, and has rules of its own.
  if (failing !== undefined && total > 1) {
    const finding = `${start}: event ${failing.sequence} keeps failing (${failing.error})`;
    return { finding, weight: total, ...adviseOnFailure(snapshot, failing), ...toEvent(failing) };
  }
  // Nor do deferred events while no other event waits. Another instance may have acked the event since.
  const stall = findProblems(snapshot, subscription)
    .filter(isHandlerStall)
    .find(
      ({ sequence = 0 }) =>
        !isAcked(subscription, sequence) &&
        (subscription.behind > 0 || !reported.some((event) => event.sequence === sequence)),
    );
  const named = reported.find(({ sequence }) => sequence === stall?.sequence);
  if (stall !== undefined)
    return { ...toFinding(stall, 'read its log'), weight: total, ...(named !== undefined && toEvent(named)) };
  if (snapshot.stuck?.has(subscription) !== true) return undefined;
  return {
    finding: `it gets nothing new: ${formatCount(unacked, 'event')} ${unacked === 1 ? 'is' : 'are'} unacked`,
    weight: total,
    remedy: 'its handlers fail or are too slow: read its log; set maxDeliveries and deadLetter',
  };
}

/** The events of a subscription that instances report. An instance does not learn that another has handled one since. */
export function findReported({ failing = [] }: Snapshot, subscription: SubscriptionFacts): FailingEvent[] {
  return failing.filter((event) => isSubscriptionFor(subscription, event) && !isAcked(subscription, event.sequence));
}

/** `retries` skips an event that is nearly due, and the dashboard shows a report for up to 30 s. */
export function isInLongBackoff({ hasRecord, retryInMs = 0 }: Pick<FailingEvent, 'hasRecord' | 'retryInMs'>): boolean {
  return hasRecord === true && retryInMs > 30_000;
}

/** The flags that direct a command to a service. */
export function getServiceFlags({ instances = [], typedFlags = [] }: Snapshot, service: string): string[] {
  const control = findControl({ instances }, service);
  return [...(control === getControlSubject(service) ? [] : [formatShellOption('control', control)]), ...typedFlags];
}

const hangingAdvice =
  'find what the handler waits for, such as a lock or an exhausted pool, and pass context.signal to that call; ' +
  'set timeoutMs to the time that the handler may take';

type EventGroup = [FailingEvent, ...FailingEvent[]];

function getKind({ state, deliveries, maxDeliveries = Infinity }: FailingEvent): 'hanging' | 'exhausted' | 'retrying' {
  if (state === 'hanging') return state;
  return deliveries >= maxDeliveries ? 'exhausted' : 'retrying';
}

/** One group per service and subject. */
function groupEvents(snapshot: Snapshot, isWanted: (event: FailingEvent) => boolean): EventGroup[] {
  const groups = new Map<string, EventGroup>();
  for (const event of snapshot.failing?.filter(isWanted) ?? []) {
    // A run that hangs is still going on, whereas a failure may have been followed by a success in another instance.
    if (event.state !== 'hanging' && isEventAcked(snapshot, event)) continue;
    const key = JSON.stringify([event.service, event.pattern ?? event.subject]);
    groups.set(key, [...(groups.get(key) ?? []), event] as EventGroup);
  }
  return [...groups.values()];
}

function findSubscriptions({ channels }: Snapshot, event: FailingEvent): SubscriptionFacts[] {
  return channels.flatMap(({ subscriptions }) => subscriptions.filter((one) => isSubscriptionFor(one, event)));
}

function isEventAcked(snapshot: Snapshot, event: FailingEvent): boolean {
  const own = findSubscriptions(snapshot, event);
  return own.length > 0 && own.every((one) => isAcked(one, event.sequence));
}

export function isSubscriptionFor(subscription: SubscriptionFacts, event: FailingEvent): boolean {
  const filter = subscription.pattern ?? subscription.subject;
  return getServiceName(subscription) === event.service && filter === (event.pattern ?? event.subject);
}

type NamedEvent = Pick<FailingEvent, 'service' | 'subject' | 'sequence' | 'canDeadLetter'>;

function toObservation([event]: readonly [NamedEvent, ...NamedEvent[]], finding: string, remedy: Remedy): Observation {
  return { subject: event.subject, service: event.service, finding, ...remedy, ...toEvent(event) };
}

type Remedy = Pick<Observation, 'remedy' | 'advice'>;

function toEvent({ subject, sequence }: NamedEvent): Pick<Observation, 'event'> {
  return { event: { subject, sequence } };
}

function describeOthers({ length }: EventGroup, verb: string): string {
  return length === 1 ? '' : `; ${verb} ${length >= maxReportedPerHandler ? 'at least ' : ''}${length - 1} more`;
}

function describeWaiting(count: number, error: string): string {
  return `${formatCount(count, 'event waits', 'events wait')} for another attempt (${error})`;
}

function describeHanging({ handler = 'its handler', sequence, forMs = 0 }: FailingEvent): string {
  return `event ${sequence} has been running in ${handler} for ${formatAge(forMs)}`;
}

function adviseOnFailure(snapshot: Snapshot, event: FailingEvent): Remedy {
  const { service, subject, sequence, canDeadLetter } = event;
  // `dead-letters add` would take effect only when the backoff ends.
  if (event.hasRecord === true) return adviseOnRetries(snapshot, event);
  if (!canDeadLetter) return { remedy: 'fix the handler, or give it the option deadLetter' };
  const add = deadLetterCommand(subject, service, sequence, getServiceFlags(snapshot, service));
  const start = 'fix what the handler depends on, or if the event itself is bad';
  return { remedy: `${start}: ${add}`, advice: `${start}, dead-letter it` };
}

function adviseOnRetries(snapshot: Snapshot, { service, subject, canDeadLetter }: NamedEvent): Remedy {
  const flags = [formatShellOption('service', service), formatShellOption('subject', subject)];
  const list = ['nestjs-stan retries list', ...flags, ...(snapshot.typedFlags ?? [])].join(' ');
  const advice = `fix what the handler depends on, then retry the events${canDeadLetter ? ', or dead-letter them' : ''}`;
  return { remedy: `${advice}; to list them: ${list}`, advice };
}
