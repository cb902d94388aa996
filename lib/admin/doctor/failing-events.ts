// The rules for events that are past `maxDeliveries`, are being retried, or hang. Each gives one finding per handler.
import { longFailureMs, maxReportedPerHandler } from '../../core/instances/instance-query.js';
import type { FailingEvent } from '../../core/instances/instance-query.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { formatAge, formatCount } from '../../core/util/format.js';
import { adviseOnFailure, adviseOnHanging, adviseOnRetries, describeHanging, toEvent } from './event-advice.js';
import type { NamedEvent, Remedy } from './event-advice.js';
import { countFailing, findReported, findSubscriptions, isEventAcked } from './reported-events.js';
import { toKey } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

/** Events that are past `maxDeliveries` and still unacked. */
export function checkFailing(snapshot: Snapshot): Observation[] {
  return groupByHandler(findFailed(snapshot).filter(isExhausted)).map((events) => {
    const [first] = events;
    const deliveries = formatCount(first.deliveries, 'delivery', 'deliveries');
    const finding = `event ${first.sequence} is past maxDeliveries and still unacked after ${deliveries} (${first.error})`;
    return toObservation(first, finding + describeOthers(events, 'so are'), adviseOnFailure(snapshot, first));
  });
}

/** Events that have deliveries left, and wait in backoff or have been failing for long. */
export function checkRetrying(snapshot: Snapshot): Observation[] {
  const retrying = findFailed(snapshot)
    .filter((event) => !isExhausted(event))
    // An event in backoff has no `forMs`.
    .filter(({ isStalled, forMs }) => isStalled === true || forMs === undefined || forMs >= longFailureMs);
  const reported = groupByHandler(retrying).map((events) =>
    toObservation(events[0], describeRetrying(snapshot, events), adviseOnFailure(snapshot, events[0])),
  );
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
      return toObservation(event, finding, adviseOnRetries(snapshot, event));
    });
}

/** Handlers that do not return and that `findStall()` leaves out, such as those of parked and replayed events. */
export function checkHanging(snapshot: Snapshot): Observation[] {
  const hanging = (snapshot.failing ?? [])
    .filter(({ state }) => state === 'hanging')
    .filter((event) => event.isStalled !== true || isEventAcked(snapshot, event));
  return groupByHandler(hanging).map((events) =>
    toObservation(events[0], describeHanging(events[0]) + describeOthers(events, 'so have'), {
      remedy: adviseOnHanging(events[0]),
    }),
  );
}

/** Leaves out acked events, since another instance may have succeeded after the reported failure. */
function findFailed(snapshot: Snapshot): FailingEvent[] {
  return (snapshot.failing ?? []).filter((event) => event.state !== 'hanging' && !isEventAcked(snapshot, event));
}

function isExhausted({ deliveries, maxDeliveries = Infinity }: FailingEvent): boolean {
  return deliveries >= maxDeliveries;
}

type EventGroup = [FailingEvent, ...FailingEvent[]];

function groupByHandler(events: readonly FailingEvent[]): EventGroup[] {
  const groups = Map.groupBy(events, ({ service, subject, pattern }) => JSON.stringify([service, pattern ?? subject]));
  return [...groups.values()] as EventGroup[];
}

function toObservation(event: NamedEvent, finding: string, remedy: Remedy): Observation {
  return { subject: event.subject, service: event.service, finding, ...remedy, ...toEvent(event) };
}

function describeRetrying(snapshot: Snapshot, events: EventGroup): string {
  const [{ sequence, forMs, error }] = events;
  if (forMs !== undefined)
    return `event ${sequence} has been failing for ${formatAge(forMs)} (${error})${describeOthers(events, 'so have')}`;
  const counts = findSubscriptions(snapshot, events[0]).map((subscription) => countFailing(snapshot, subscription));
  return describeWaiting(Math.max(events.length, ...counts), error);
}

function describeOthers({ length }: EventGroup, verb: string): string {
  return length === 1 ? '' : `; ${verb} ${length >= maxReportedPerHandler ? 'at least ' : ''}${length - 1} more`;
}

function describeWaiting(count: number, error: string): string {
  return `${formatCount(count, 'event waits', 'events wait')} for another attempt (${error})`;
}
