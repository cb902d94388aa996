import type { VNode } from 'preact';
import type { EventState } from '../../admin/api/events.js';
import type { ScheduleItem, SchedulePage, ScheduleRun } from '../../admin/api/schedules.js';
import { Empty, FilterInput, handleSubmit, Loaded, Pager, PastTheEnd, Table, Tag, Unavailable } from './components.js';
import type { Tone } from './components.js';
import { formatAge, formatTime, getAgeMs } from './format.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { OutboxSchedules } from './outbox-schedules.js';
import { ServiceName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { useResource } from './use-resource.js';

export function SchedulesScreen({ filters }: { filters: Filters }): VNode {
  const { service, subject, id, cursor } = filters;
  const { info } = useSession();
  const page = useResource<SchedulePage>('schedules', { service, subject, id, cursor });
  const jobs = page.data?.items.filter((item) => item.id === undefined) ?? [];
  const isFiltered = (service ?? subject ?? id) !== undefined;
  const columns = ['Service', 'Job', 'Last run', 'Result', 'Next run', ...(info.readOnly ? [] : ['_Actions'])];
  return (
    <>
      <div class="row">
        <h1 class="grow">Schedules</h1>
        <form class="row" role="search" onSubmit={handleSubmit((fields) => navigate('schedules', fields))}>
          <FilterInput name="service" label="Service" value={service} />
          <FilterInput name="subject" label="Subject" value={subject} />
          {info.stores > 0 && <FilterInput name="id" label="Schedule id" value={id} />}
          <button>Filter</button>
        </form>
      </div>
      <Loaded resource={page} name="The schedules">
        {({ items, next, unavailable }) => (
          <div class="card">
            <Unavailable sources={unavailable} />
            {jobs.length > 0 && (
              <section aria-labelledby="cron-jobs">
                <div class="head row">
                  <h2 id="cron-jobs">Cron jobs</h2>
                  <span class="dim small">declared with @StanCron</span>
                </div>
                <Table label="Table of schedules" columns={columns}>
                  {jobs.map((item) => (
                    <Row item={item} key={`${item.service} ${item.subject}`} />
                  ))}
                </Table>
              </section>
            )}
            <OutboxSchedules items={items.filter((item) => item.id !== undefined)} filters={filters} />
            {items.length + unavailable.length === 0 && cursor !== undefined && <PastTheEnd />}
            {items.length + unavailable.length === 0 && cursor === undefined && (
              <Empty title={isFiltered ? 'No matching schedules' : 'No schedules'}>
                {!isFiltered && (
                  <>
                    A job appears here once a service has started with <code>@StanCron</code>.
                  </>
                )}
                {info.stores === 0 && ' The schedules in an outbox need a connected database.'}
              </Empty>
            )}
            <Pager cursor={cursor} next={next} toHref={(to) => href('schedules', { ...filters, cursor: to })} />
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
