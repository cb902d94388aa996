import type { VNode } from 'preact';
import type { EventState } from '../../admin/api/events.js';
import type { ScheduleItem, SchedulePage, ScheduleRun } from '../../admin/api/schedules.js';
import { Empty, Loaded, Pager, Table, Tag, Unavailable } from './components.js';
import type { Tone } from './components.js';
import { formatAge, formatTime, getAgeMs } from './format.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { ServiceName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { useResource } from './use-resource.js';

export function SchedulesScreen({ filters: { cursor } }: { filters: Filters }): VNode {
  const { info } = useSession();
  const page = useResource<SchedulePage>('schedules', { cursor });
  const columns = ['Service', 'Job', 'Last run', 'Result', 'Next run', ...(info.readOnly ? [] : ['_Actions'])];
  return (
    <>
      <h1>Schedules</h1>
      <Loaded resource={page} name="The schedules">
        {({ items, next, unavailable }) => (
          <div class="card">
            <Unavailable sources={unavailable} />
            {items.length > 0 && (
              <Table label="Table of schedules" columns={columns}>
                {items.map((item) => (
                  <Row item={item} key={`${item.service} ${item.subject}`} />
                ))}
              </Table>
            )}
            {items.length + unavailable.length === 0 && (
              <Empty title="No schedules">
                A job appears here once a service has started with <code>@StanCron</code>.
              </Empty>
            )}
            <Pager cursor={cursor} next={next} toHref={(to) => href('schedules', { cursor: to })} />
          </div>
        )}
      </Loaded>
    </>
  );
}

function Row({ item }: { item: ScheduleItem }): VNode {
  const { info } = useSession();
  const { service, subject, expression, timeZone, lastRun } = item;
  return (
    <tr>
      <th scope="row">
        <ServiceName of={item} />
      </th>
      <td>
        <a class="mono subject" href={href('subscription', { service, subject })}>
          {subject}
        </a>
        <div class="dim small">
          {expression} ({timeZone})
        </div>
      </td>
      <td class="line" data-label="Last run">
        {lastRun === undefined ? <span class="dim">None stored</span> : <RunTime subject={subject} run={lastRun} />}
      </td>
      <td class={lastRun === undefined ? 'optional' : 'wrap line'}>
        {lastRun !== undefined && <RunResult run={lastRun} />}
      </td>
      <td data-label="Next run">
        <NextRun item={item} />
      </td>
      {!info.readOnly && (
        <td class="num">
          <RunButton service={service} subject={subject} isQuiet />
        </td>
      )}
    </tr>
  );
}

function NextRun({ item: { service, subject, state, nextDueAt } }: { item: ScheduleItem }): VNode {
  const isLeftover = useIsLeftover(service, subject);
  if (state === 'off') return <Tag tone="paused">Switched off</Tag>;
  if (state === 'stopped') return <Tag tone="warning">{isLeftover ? 'No handler' : 'Not scheduled'}</Tag>;
  if (nextDueAt === undefined) return <span class="dim">Unknown</span>;
  const leftMs = -getAgeMs(nextDueAt);
  return (
    <>
      {formatTime(nextDueAt)} <span class="dim small">{leftMs < 1_000 ? 'now' : `in ${formatAge(leftMs)}`}</span>
    </>
  );
}

export function RunTime({ subject, run }: { subject: string; run: ScheduleRun }): VNode {
  return (
    <span>
      <a href={href('find', { subject, sequence: run.sequence })}>{formatTime(run.storedAt)}</a>
      {run.isManual && ', manual'}
    </span>
  );
}

const results: Partial<Record<EventState, readonly [Tone, string]>> = {
  sent: ['waiting', 'Running'],
  failing: ['warning', 'Failing'],
  acked: ['info', 'Ended'],
  handled: ['ok', 'Succeeded'],
  'handled-after-replay': ['ok', 'Succeeded after a replay'],
  'dead-lettered': ['error', 'Failed'],
};

export function RunResult({ run: { state, error, awaitsRedelivery } }: { run: ScheduleRun }): VNode {
  const isInterrupted = state === 'sent' && awaitsRedelivery === true;
  const [tone, label] = isInterrupted
    ? (['warning', 'Interrupted'] as const)
    : (results[state] ?? ['waiting', 'Waiting']);
  return (
    <>
      <Tag tone={tone}>
        {label}
        {awaitsRedelivery && ', runs again'}
      </Tag>
      {error !== undefined && <span class="clamp dim small">{error}</span>}
    </>
  );
}

interface RunButtonProps {
  service: string;
  subject: string;
  isQuiet?: boolean;
}

export function RunButton({ service, subject, isQuiet = false }: RunButtonProps): VNode | null {
  const { info, confirm } = useSession();
  if (useIsLeftover(service, subject) || info.readOnly) return null;
  const action: Action = {
    title: `Run ${subject} now?`,
    content: <p>One instance of {service} runs the job. Its schedule does not change.</p>,
    confirmLabel: 'Run',
    route: 'schedules/run',
    body: () => ({ service, subject }),
    describeResult: () => `A run of ${subject} was requested.`,
  };
  return (
    <button class={isQuiet ? 'quiet' : undefined} aria-label={`Run now: ${subject}`} onClick={() => confirm(action)}>
      Run now…
    </button>
  );
}

function useIsLeftover(service: string, subject: string): boolean {
  const rows = useSession().overview.data?.subscriptions ?? [];
  return rows.some((row) => row.isLeftover === true && row.service === service && row.subject === subject);
}
