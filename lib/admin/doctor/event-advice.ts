// What the doctor says about an event that fails or hangs.
import { deadLetterCommand, formatShellOption } from '../../core/errors/shell-command.js';
import type { FailingEvent } from '../../core/instances/instance-query.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { formatAge } from '../../core/util/format.js';
import { findProblems } from './reported-problems.js';
import { getAddress } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

export type NamedEvent = Pick<FailingEvent, 'service' | 'subject' | 'sequence' | 'canDeadLetter'>;
export type Remedy = Pick<Observation, 'remedy' | 'advice'>;

export function adviseOnFailure(snapshot: Snapshot, event: FailingEvent): Remedy {
  const { service, subject, sequence, canDeadLetter } = event;
  // `dead-letters add` would take effect only when the backoff ends.
  if (event.hasRecord === true) return adviseOnRetries(snapshot, event);
  if (!canDeadLetter) return { remedy: 'fix the handler, or give it the option deadLetter' };
  const { name, flags } = getAddress(snapshot, service, subject);
  const add = deadLetterCommand(subject, name, sequence, flags);
  const start = 'fix what the handler depends on, or if the event itself is bad';
  return { remedy: `${start}: ${add}`, advice: `${start}, dead-letter it` };
}

export function adviseOnRetries(snapshot: Snapshot, { service, subject, canDeadLetter }: NamedEvent): Remedy {
  const flags = [
    formatShellOption('service', getAddress(snapshot, service, subject).name),
    formatShellOption('subject', subject),
  ];
  const list = ['nestjs-stan retries list', ...flags, ...(snapshot.typedFlags ?? [])].join(' ');
  const advice = `fix what the handler depends on, then retry the events${canDeadLetter ? ', or dead-letter them' : ''}`;
  return { remedy: `${advice}; to list them: ${list}`, advice };
}

export function adviseOnHanging({ timeoutMs }: FailingEvent): string {
  const advice =
    'find what the handler waits for, such as a lock or an exhausted pool, and pass context.signal to that call';
  return timeoutMs === undefined ? `${advice}; set timeoutMs to the time that the handler may take` : advice;
}

/** Only the instance knows whether `dead-letters add` can end the run, and says so in its health problem. */
export function adviseOnStalledRun(snapshot: Snapshot, subscription: SubscriptionDetails, event: FailingEvent): Remedy {
  const { service, subject, sequence } = event;
  const advice = adviseOnHanging(event);
  const canSkip = findProblems(snapshot, subscription).some(
    (one) => one.sequence === sequence && one.command !== undefined,
  );
  if (!canSkip) return { remedy: advice };
  const { name, flags } = getAddress(snapshot, service, subject);
  const add = deadLetterCommand(subject, name, sequence, flags);
  return { remedy: `${advice}; or skip the event: ${add}`, advice: `${advice}; or dead-letter the event` };
}

export function describeHanging({ handler = 'its handler', sequence, forMs = 0 }: FailingEvent): string {
  return `event ${sequence} has been running in ${handler} for ${formatAge(forMs)}`;
}

export function toEvent({ subject, sequence }: NamedEvent): Pick<Observation, 'event'> {
  return { event: { subject, sequence } };
}
