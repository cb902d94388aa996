import { getServiceName, isAcked } from '../../core/channel-info.js';
import type { SubscriptionFacts } from '../../core/channel-info.js';
import { plural } from '../../core/errors/describe.js';
import { deadLetterCommand, formatShellOption } from '../../core/errors/shell-command.js';
import { longFailureMs, maxReportedPerHandler } from '../../core/failing-events.js';
import type { FailingEvent } from '../../core/failing-events.js';
import { getControlSubject } from '../../core/options/service.js';
import { findControl } from '../pauses/control-channel.js';
import { formatAge } from '../shared/format.js';
import type { Observation, Snapshot } from './snapshot.js';

/** Events that are past `maxDeliveries` and still unacked. */
export function checkFailing(snapshot: Snapshot): Observation[] {
  return groupEvents(snapshot, (event) => getKind(event) === 'exhausted').map((events) => {
    const [{ sequence, deliveries, error }] = events;
    const finding = `event ${sequence} is past maxDeliveries and still unacked after ${plural(deliveries, 'delivery', 'deliveries')} (${error})`;
    return toObservation(events, finding + describeOthers(events, 'so are'), adviseOnFailure(snapshot, events[0]));
  });
}

/** Events that have been failing for minutes, and have deliveries left. */
export function checkRetrying(snapshot: Snapshot): Observation[] {
  const isOld = (event: FailingEvent): boolean => getKind(event) === 'retrying' && (event.forMs ?? 0) >= longFailureMs;
  return groupEvents(snapshot, isOld).map((events) => {
    const [{ sequence, forMs = 0, error }] = events;
    const finding = `event ${sequence} has been failing for ${formatAge(forMs)} (${error})`;
    return toObservation(events, finding + describeOthers(events, 'so have'), adviseOnFailure(snapshot, events[0]));
  });
}

/** Handlers that do not return and that `findStall()` leaves out, such as those of parked and replayed events. */
export function checkHanging(snapshot: Snapshot): Observation[] {
  const isWanted = (event: FailingEvent): boolean =>
    getKind(event) === 'hanging' && (event.isStalled !== true || isEventAcked(snapshot, event));
  return groupEvents(snapshot, isWanted).map((events) =>
    toObservation(events, describeHanging(events[0]) + describeOthers(events, 'so have'), hangingAdvice),
  );
}

/** Why a subscription makes no progress; `undefined` if it does. */
export function findStall(snapshot: Snapshot, subscription: SubscriptionFacts): Observation | undefined {
  const { unacked, total } = subscription;
  const blocking = findReported(snapshot, subscription).filter(({ isStalled }) => isStalled === true);
  const hanging = blocking.find(({ state }) => state === 'hanging');
  const [failing] = blocking;
  const start = `it makes no progress, with ${plural(total, 'event')} to handle`;
  if (hanging !== undefined)
    return { finding: `${start}: ${describeHanging(hanging)}`, weight: total, remedy: hangingAdvice };
  // A single failing event holds nothing up, and has rules of its own.
  if (failing !== undefined && total > 1) {
    const finding = `${start}: event ${failing.sequence} keeps failing (${failing.error})`;
    return { finding, weight: total, remedy: adviseOnFailure(snapshot, failing) };
  }
  if (snapshot.stuck?.has(subscription) !== true) return undefined;
  return {
    finding: `it gets nothing new: ${plural(unacked, 'event')} ${unacked === 1 ? 'is' : 'are'} unacked`,
    weight: total,
    remedy: 'its handlers fail or are too slow: read its log; set maxDeliveries and deadLetter',
  };
}

/** The events of a subscription that instances report. An instance does not learn that another has handled one since. */
export function findReported({ failing = [] }: Snapshot, subscription: SubscriptionFacts): FailingEvent[] {
  return failing.filter((event) => isSubscriptionFor(subscription, event) && !isAcked(subscription, event.sequence));
}

/** The flags that direct a command to a service. */
export function getServiceFlags({ instances = [], typedFlags = [] }: Snapshot, service: string): string[] {
  const control = findControl({ instances }, service);
  return [...(control === getControlSubject(service) ? [] : [formatShellOption('control', control)]), ...typedFlags];
}

const hangingAdvice =
  'find what the handler waits for, such as a lock or an exhausted pool, and give that call a timeout; ' +
  'if it is only slow, raise ackWaitMs';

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

function isEventAcked({ channels }: Snapshot, event: FailingEvent): boolean {
  const own = channels.flatMap(({ subscriptions }) => subscriptions.filter((one) => isSubscriptionFor(one, event)));
  return own.length > 0 && own.every((one) => isAcked(one, event.sequence));
}

export function isSubscriptionFor(subscription: SubscriptionFacts, event: FailingEvent): boolean {
  const filter = subscription.pattern ?? subscription.subject;
  return getServiceName(subscription) === event.service && filter === (event.pattern ?? event.subject);
}

function toObservation([{ subject, service }]: EventGroup, finding: string, remedy: string): Observation {
  return { subject, service, finding, remedy };
}

function describeOthers({ length }: EventGroup, verb: string): string {
  return length === 1 ? '' : `; ${verb} ${length >= maxReportedPerHandler ? 'at least ' : ''}${length - 1} more`;
}

function describeHanging({ handler = 'its handler', sequence, forMs = 0 }: FailingEvent): string {
  return `event ${sequence} has been running in ${handler} for ${formatAge(forMs)}`;
}

function adviseOnFailure(snapshot: Snapshot, { service, subject, sequence, canDeadLetter }: FailingEvent): string {
  if (!canDeadLetter) return 'fix the handler, or give it the option deadLetter';
  const add = deadLetterCommand(subject, service, sequence, getServiceFlags(snapshot, service));
  return `fix what the handler depends on, or if the event itself is bad: ${add}`;
}
