import { formatShellCommand, formatShellOption } from '../../../core/errors/shell-command.js';
import { getMinAckFloor } from '../ack-floor.js';
import { mayLoseEventsInScaleUp } from '../connection/server-version.js';
import { configurationError, unlessMissing } from '../connection/jetstream-api.js';
import type {
  ConsumerInfo,
  JetStreamApi,
  JetStreamApiError,
  StoredEvent,
  StreamInfo,
} from '../connection/jetstream-api.js';
import { replicaCheck } from '../streams/replica-advice.js';
import type { DueSource } from './due-sources.js';
import { findDueTime } from './schedule.js';
import { formatStepDown, schedulePrefix, toDueSubject, toEventSubject } from '../streams/delayed-subjects.js';
import { afterRepair, assertDeliversDelayed } from './server-support.js';

const maxOverdueMs = 30_000;

export interface DeliveryCheck {
  readonly api: JetStreamApi;
  readonly later: StreamInfo;
  readonly version: string;
  /** Returns the source of a subject, after repairing it if the caller may. Rejects if there is none. */
  getSource(target: StreamInfo, subject: string): Promise<DueSource>;
}

/**
 * Checks that the delayed events of a subject or pattern will reach a stream, that no due event has been waiting for its ack
 * for 30 s, and that the oldest stored schedule is not 30 s overdue. Resolves with false if there are no such events. Rejects
 * with a `JetStreamApiError` that names the problem.
 */
export async function checkDelivery(check: DeliveryCheck, pattern: string): Promise<boolean> {
  const { api, later } = check;
  const getNext = async (filter: string, seq: number): Promise<StoredEvent['message'] | undefined> => {
    const request = api.getEvent(later.config.name, { seq, next_by_subj: filter });
    return (await unlessMissing(request))?.message;
  };
  // In this order, so that an event that falls due between the two requests is found by one of them.
  const schedule = await getNext(`${schedulePrefix}.${pattern}${pattern.endsWith('>') ? '' : '.*'}`, 1);
  let due = await getNext(toDueSubject(pattern), 1);
  if (due === undefined) {
    if (schedule === undefined) return false;
    await findSource(check, toEventSubject(schedule.subject));
  }
  while (due !== undefined) {
    const { target, consumer } = await findSource(check, toEventSubject(due.subject));
    if (consumer === undefined) break;
    const ackFloor = getMinAckFloor(consumer);
    if (due.seq > ackFloor) {
      if (Date.parse(later.ts ?? '') - Date.parse(due.time) >= getStallTimeoutMs(consumer))
        throw toStalledError(check, target, due);
      break;
    }
    due = await getNext(toDueSubject(pattern), ackFloor + 1);
  }
  if (schedule !== undefined) assertNotOverdue(check, schedule);
  return true;
}

/**
 * A leader never retries a schedule that it could not store when it fired, as while the store is full.
 * Source: nats-server 2.15.2 server/scheduler.go (markInflight).
 */
function assertNotOverdue(check: DeliveryCheck, message: StoredEvent['message']): void {
  const { later } = check;
  const dueAt = findDueTime({ message });
  if (dueAt === undefined) return;
  // An event may be emitted with a time in the past.
  const overdueMs = Date.parse(later.ts ?? '') - Math.max(Date.parse(dueAt), Date.parse(message.time));
  if (overdueMs >= maxOverdueMs) {
    const { name } = later.config;
    throw configurationError(
      `the server has not released event ${message.seq} of "${name}", due since ${dueAt}`,
      `make sure that the server has free space, and then ${describeRelease(later, check)}; the events are kept in "${name}"`,
    );
  }
}

/** A stream with one replica accepts a step-down, but ignores it. */
function describeRelease({ config, cluster }: StreamInfo, { later, version }: DeliveryCheck): string {
  const caution = mayLoseEventsInScaleUp(version)
    ? `, but first ${replicaCheck}, since a replica that was added before nats-server 2.15 may lack older events`
    : '';
  if ((config.num_replicas ?? 1) > 1) return `run "${formatStepDown(config.name)}"${caution}`;
  return afterRepair(
    later.config,
    `restart the server${cluster?.name === undefined ? '' : ` "${cluster.leader ?? ''}"`}`,
  );
}

/** Events that come just under a second apart are acked only once `max_ack_pending` of them are pending. */
function getStallTimeoutMs({ config }: ConsumerInfo): number {
  return Math.max(maxOverdueMs, (config.max_ack_pending + 10) * 1_000);
}

async function findSource(check: DeliveryCheck, subject: string): Promise<DueSource & { readonly target: StreamInfo }> {
  assertDeliversDelayed(check.version, check.later.config);
  const target = await check.api.findStream(subject);
  if (target === undefined) throw toNoStreamError(check.later, subject);
  return { ...(await check.getSource(target, subject)), target };
}

export function toNoStreamError({ config: { name } }: StreamInfo, subject: string): JetStreamApiError {
  const purges = [`${schedulePrefix}.${subject}.*`, toDueSubject(subject)].map(
    (filter) => `"${formatShellCommand('nats stream purge', [name], [formatShellOption('subject', filter)])}"`,
  );
  return configurationError(
    `they are kept in "${name}", but no stream has the subject "${subject}"`,
    `add the subject to a stream, or delete its delayed events with ${purges.join(' and ')}; a purge without ` +
      'a subject deletes the delayed events of all services',
  );
}

function toStalledError(check: DeliveryCheck, stream: StreamInfo, due: StoredEvent['message']): JetStreamApiError {
  const [name, target] = [check.later.config.name, stream.config.name];
  return configurationError(
    `the stream "${target}" has not stored event ${due.seq} of "${name}", due since ${due.time}, and later ones are queued behind it`,
    `check the max_msg_size and the limits of "${target}" and the server's log; if they are fine, ` +
      `${describeRelease(stream, check)}; the events are kept in "${name}"`,
  );
}
