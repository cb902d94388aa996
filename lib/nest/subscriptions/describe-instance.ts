import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import type { HandlerActivity } from '../../core/instances/activity.js';
import { maxReportedPerHandler } from '../../core/instances/instance-query.js';
import type { EventFilter, RunningInstance } from '../../core/instances/instance-query.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { covers } from '../../core/options/subject-patterns.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { HandlerTiming } from '../../core/reports/handler-timing.js';
import type { Problem } from '../../core/reports/problems.js';
import type { HandlerSubscription } from './handler-subscription.js';

/** What an instance replies to `doctor` and the dashboard about itself. */
export function describeInstance(
  { connection: { clientId }, control, service: owner }: ResolvedServerOptions,
  handlers: readonly DescribedHandler[],
  problems: readonly Problem[],
  filter?: EventFilter,
): RunningInstance {
  const timings = handlers
    .filter(({ timing }) => Object.keys(timing).length > 0)
    .map(({ service, subject, timing }) => ({ service, subject, timing }));
  return {
    clientId,
    control,
    owner,
    services: [...new Set(handlers.map(({ service }) => service))],
    timings: timings.length === 0 ? undefined : timings.slice(0, maxHandlers),
    handlers: handlers.slice(0, maxHandlers).flatMap(({ service, subject, deadLetterSubject, subscription }) => {
      if (subscription === undefined) return [];
      const { handler, running, waiting } = subscription.load();
      const { isReceiving, pipeline } = subscription;
      const failing = pipeline.stalls.countFailing();
      const acked =
        filter !== undefined && covers(subject, filter.subject) ? listAcked(subscription, filter) : undefined;
      const held = pipeline.stalls.listHeld().slice(0, maxReportedPerHandler);
      const state = { isReceiving, isPaused: isPaused(subscription), isOverflowing: pipeline.isOverflowing() };
      const counts = { running, waiting, delayed: pipeline.delayedCount(), failing };
      const throttle = subscription.monitor.throttles.describe();
      return { service, subject, handler, ...state, ...counts, throttle, held, acked, deadLetterSubject };
    }),
    // A pause is no fault, and has a rule of its own.
    problems: problems.filter(({ kind }) => kind !== 'paused').slice(0, maxProblems),
  };
}

export function describeActivity(handlers: readonly DescribedHandler[]): HandlerActivity[] {
  return handlers.slice(0, maxHandlers).flatMap(({ service, subject, subscription }) => {
    if (subscription === undefined) return [];
    const runs = subscription.pipeline.listLongRuns(maxReportedPerHandler);
    return { service, subject, ...subscription.pipeline.counts, ...(runs.length > 0 && { runs }) };
  });
}

export function listAckedReplays(
  subscriptions: readonly HandlerSubscription[],
  clientId: string,
  filter: EventFilter | undefined,
): RunningInstance['ackedReplays'] {
  if (filter === undefined || replayedSubject(filter.subject) === undefined) return undefined;
  return subscriptions.flatMap((subscription) => {
    const { subject, queueGroup, durableName } = subscription.load();
    if (subject !== filter.subject) return [];
    return {
      service: getServiceName({ queueGroup, durableName, clientId }),
      sequences: listAcked(subscription, filter),
      skipped: [...(subscription.subscribed.skippedReplays?.values() ?? [])],
    };
  });
}

function listAcked({ pipeline }: HandlerSubscription, { sequences, timestampsNs = [] }: EventFilter): number[] {
  return sequences.filter((sequence, index) => pipeline.duplicates.hasAcked(sequence, timestampsNs[index] ?? NaN));
}

interface DescribedHandler {
  readonly service: string;
  readonly subject: string;
  readonly timing: HandlerTiming;
  readonly deadLetterSubject: string | undefined;
  /** `undefined` while the server starts. */
  readonly subscription: HandlerSubscription | undefined;
}

/** These keep the reply below the server's maximum payload. */
const maxHandlers = 500;
const maxProblems = 50;

function isPaused(subscription: HandlerSubscription | undefined): boolean {
  return subscription !== undefined && subscription.state !== 'running' && subscription.resumeError === undefined;
}
