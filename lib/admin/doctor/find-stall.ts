import { isAcked } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { formatCount } from '../../core/util/format.js';
import { adviseOnFailure, adviseOnStalledRun, describeHanging, toEvent } from './event-advice.js';
import { findReported } from './reported-events.js';
import { findProblems, isHandlerStall, toFinding } from './reported-problems.js';
import type { Observation, Snapshot } from './snapshot.js';
import { findThrottle, listThrottles } from './throttles.js';

/** Why a subscription makes no progress, with the most specific cause that is known; `undefined` if it does. */
export function findStall(snapshot: Snapshot, subscription: SubscriptionDetails): Observation | undefined {
  const stall =
    findBlockingEvent(snapshot, subscription) ??
    findThrottle(snapshot, subscription, true) ??
    findStallInHealth(snapshot, subscription) ??
    // A short throttle can fill the window too.
    (listThrottles(snapshot, subscription).length > 0 ? undefined : findStallOnBroker(snapshot, subscription));
  return stall === undefined ? undefined : { ...stall, weight: subscription.total };
}

/** An instance names an event that hangs or keeps failing. */
function findBlockingEvent(snapshot: Snapshot, subscription: SubscriptionDetails): Observation | undefined {
  const blocking = findReported(snapshot, subscription).filter(({ isStalled }) => isStalled === true);
  const backlog = `with ${formatCount(subscription.total, 'event')} to handle`;
  const hanging = blocking.find(({ state }) => state === 'hanging');
  // The other events may still be handled.
  if (hanging !== undefined)
    return {
      finding: `${describeHanging(hanging)}, ${backlog}`,
      ...adviseOnStalledRun(snapshot, subscription, hanging),
      ...toEvent(hanging),
    };
  const [failing] = blocking;
  // A single failing event holds nothing up, and has rules of its own.
  if (failing === undefined || subscription.total <= 1) return undefined;
  const finding = `it makes no progress, ${backlog}: event ${failing.sequence} keeps failing (${failing.error})`;
  return { finding, ...adviseOnFailure(snapshot, failing), ...toEvent(failing) };
}

/** An instance has a stall among its health problems. */
function findStallInHealth(snapshot: Snapshot, subscription: SubscriptionDetails): Observation | undefined {
  const reported = findReported(snapshot, subscription);
  for (const stall of findProblems(snapshot, subscription).filter(isHandlerStall)) {
    const { sequence = 0 } = stall;
    // Another instance may have acked the event since.
    if (isAcked(subscription, sequence)) continue;
    const event = reported.find((candidate) => candidate.sequence === sequence);
    // A failing or deferred event holds nothing up while no other event waits.
    if (event !== undefined && subscription.behind <= 0) continue;
    return { ...toFinding(stall, 'read its log'), ...(event !== undefined && toEvent(event)) };
  }
  return undefined;
}

/** No instance reports, but the broker shows that the subscription is blocked. */
function findStallOnBroker({ stuck }: Snapshot, subscription: SubscriptionDetails): Observation | undefined {
  if (stuck?.has(subscription) !== true) return undefined;
  const { unacked } = subscription;
  return {
    finding: `it receives no new events: ${formatCount(unacked, 'event')} ${unacked === 1 ? 'is' : 'are'} unacked`,
    remedy: 'its handlers fail or are too slow: read its log; set maxDeliveries and deadLetter',
  };
}
