import { formatShellOption } from '../../core/errors/shell-command.js';
import { covers } from '../../core/options/subject-patterns.js';
import { maxOutboxAgeMs } from '../../core/outbox/outbox-monitor.js';
import { parseHandlerTiming } from '../../core/reports/handler-timing.js';
import { formatAge, formatCount, formatNumber } from '../../core/util/format.js';
import type { Observation, Snapshot } from './snapshot.js';

export function checkRefusedOutbox(snapshot: Snapshot): Observation[] {
  const { outboxes = [] } = snapshot;
  return outboxes
    .filter(({ refused }) => refused > 0)
    .map(({ service, refused, waiting, error = 'none' }) => ({
      service,
      finding: `the outbox has ${formatCount(refused, 'refused event')} and ${formatNumber(waiting)} waiting; the oldest refusal: ${error}`,
      ...withListCommand('fix the cause, or discard the event', snapshot, service),
    }));
}

export function checkStalledOutbox(snapshot: Snapshot): Observation[] {
  const { outboxes = [] } = snapshot;
  return outboxes
    .filter(({ refused, oldestMs }) => refused === 0 && oldestMs > maxOutboxAgeMs)
    .map(({ service, waiting, oldestMs }) => ({
      service,
      finding: `${waiting === 1 ? 'an event' : `the oldest of ${formatCount(waiting, 'event')}`} in the outbox has waited for ${formatAge(oldestMs)}`,
      ...withListCommand('check that the service is running and can reach the broker', snapshot, service),
    }));
}

export function checkOverdueSchedules({
  overdueSchedules = [],
  databaseFlags = ['--database URL'],
}: Snapshot): Observation[] {
  const advice =
    'check that an instance of the newest release is running; if the service was renamed, move them as ' +
    'docs/reference/outbox.md#renaming-a-service describes; if it is retired, cancel its schedules';
  return overdueSchedules.map(({ service, count, dueAtMs }) => {
    const command = ['nestjs-stan schedules cancel', ...databaseFlags, formatShellOption('service', service)].join(' ');
    return {
      service,
      finding: `the outbox has ${formatCount(count, 'overdue schedule')}; the oldest was due ${formatAge(Date.now() - dueAtMs)} ago`,
      remedy: `${advice}: ${command}`,
      advice,
    };
  });
}

export function checkUnservedOutbox(snapshot: Snapshot): Observation[] {
  return describeUnserved(snapshot, 'stopped', 'no relay of this service is running');
}

/** Not a warning, because events may be added before the first relay of a service starts. */
export function checkUnknownRelay(snapshot: Snapshot): Observation[] {
  return describeUnserved(snapshot, undefined, 'no relay of this service has ever recorded a heartbeat');
}

function describeUnserved(snapshot: Snapshot, state: 'stopped' | undefined, cause: string): Observation[] {
  const { outboxes = [] } = snapshot;
  return outboxes
    .filter(({ relay }) => relay === state)
    .map(({ service, waiting, refused, later }) => ({
      service,
      finding: `the outbox has ${formatCount(waiting + refused + later, 'event')} (${formatNumber(later)} delayed), but ${cause}`,
      ...withListCommand(renameAdvice, snapshot, service),
    }));
}

const renameAdvice =
  'start the service; if it was renamed, run it under this name until they are published, or move them as ' +
  'docs/reference/outbox.md#renaming-a-service describes';

/** The URL is left out because it may contain a password. */
function withListCommand(
  advice: string,
  { databaseFlags = ['--database URL'] }: Snapshot,
  service: string,
): Pick<Observation, 'remedy' | 'advice'> {
  const command = ['nestjs-stan outbox list', ...databaseFlags, formatShellOption('service', service)].join(' ');
  return { remedy: `${advice}; to list them: ${command}`, advice };
}

export function checkMissingVersions({ parked = [] }: Snapshot): Observation[] {
  return oldestPerStream(parked.filter(({ version, expected }) => version > expected)).map(
    ([{ consumer, subject, stream, key, expected, version, parked: count, ageMs }, others]) => {
      const upTo = version - 1;
      const skip = { service: consumer, stream, key, upTo };
      const [versions, has, it] =
        expected === upTo ? [`version ${upTo}`, 'has', 'it'] : [`versions ${expected} to ${upTo}`, 'have', 'them'];
      return {
        service: consumer,
        subject,
        weight: ageMs,
        finding: `${versions} of ${stream} ${key} ${has} been missing for ${formatAge(ageMs)}, with ${formatCount(count, 'event')} parked behind ${it}${others}`,
        remedy:
          `unless "retries list" shows ${it} waiting for a retry, or "lag" shows a backlog, publish ${it} again, ` +
          `or replay ${it} from the dead letters; to continue without ever handling ${it}, ` +
          `skip ${it} in the dashboard or with StanAdmin: parked.skip(${JSON.stringify(skip)})`,
        advice: `unless a retry or a backlog is waiting, publish ${it} again, or replay ${it} from the dead letters; skip ${it} only as a last resort`,
      };
    },
  );
}

/** @param hasBackoff - selects the events of handlers with `backoffMs`, or the others */
export function checkFailingParked({ parked = [], instances = [] }: Snapshot, hasBackoff: boolean): Observation[] {
  const backoffs = instances
    .flatMap(({ timings = [] }) => timings)
    .filter(({ timing }) => parseHandlerTiming(timing).backoffMs !== undefined);
  const isWanted = ({ consumer, subject, version, expected, attempts }: Entity): boolean =>
    version <= expected &&
    attempts > 0 &&
    backoffs.some((one) => one.service === consumer && covers(one.subject, subject)) === hasBackoff;
  return oldestPerStream(parked.filter(isWanted)).map(
    ([{ consumer, subject, stream, key, version, attempts, lastError = '', ageMs }, others]) => ({
      service: consumer,
      subject,
      weight: ageMs,
      finding: `parked version ${version} of ${stream} ${key} has failed ${formatCount(attempts, 'time')} (${lastError})${others}`,
      remedy:
        'fix the handler; if the event itself is bad, delete it by skipping it in the dashboard or with ' +
        `StanAdmin: parked.skip(${JSON.stringify({ service: consumer, stream, key, upTo: version, ifParked: 'delete' })})`,
      advice: 'fix the handler and retry the event; skip it only if the event itself is bad',
    }),
  );
}

type Entity = NonNullable<Snapshot['parked']>[number];

/** The oldest entity of each service and stream, with a remark about the others. */
function oldestPerStream(entities: readonly Entity[]): [Entity, string][] {
  const groups = Map.groupBy(entities, ({ consumer, stream }) => JSON.stringify([consumer, stream]));
  return [...groups.values()].map(([oldest, ...others]) => [
    oldest as Entity,
    others.length === 0 ? '' : `; the same for at least ${formatCount(others.length, 'other key')}`,
  ]);
}
