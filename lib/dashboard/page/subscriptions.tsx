import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { Throughput } from '../../admin/api/activity.js';
import type { Overview, SubscriptionState } from '../../admin/api/overview.js';
import { covers } from '../../core/options/subject-patterns.js';
import { Empty, Table, Tag } from './components.js';
import type { Tone } from './components.js';
import { isAbout } from './findings.js';
import { formatAge, formatDuration, formatGroup, formatNumber, formatTime } from './format.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { mayHoldDeadLetters, toQueue } from './queue.js';
import { ServiceName, toActionName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { describeRates } from './throughput.js';
import { getGrowth, toRows, Trend } from './trend.js';
import type { SubscriptionRow } from './trend.js';
import { useStableOrder } from './use-stable-order.js';

const states: Readonly<Record<SubscriptionState, readonly [Tone, string]>> = {
  losing: ['error', 'Events lost'],
  stalled: ['error', 'Stalled'],
  offline: ['error', 'Offline'],
  failing: ['warning', 'Failing'],
  paused: ['paused', 'Paused'],
  behind: ['waiting', 'Behind'],
  ok: ['ok', 'Up to date'],
};

const columns = [
  'Service',
  'Subject',
  'State',
  '>Handled/s',
  '>Failed/s',
  '>Behind',
  '>Unacked',
  '>Oldest',
  'Trend',
  '>Dead letters',
];

/** Subscriptions that are up to date are folded away beyond this many rows. */
const minShownRows = 10;
const maxShownDelays = 5;

interface SubscriptionsProps {
  overview: Overview;
  throughput: Throughput | undefined;
  filters: Filters;
}

export function Subscriptions({ overview, throughput, filters }: SubscriptionsProps): VNode {
  const { info } = useSession();
  const filter = filters['q'] ?? '';
  const [isExpanded, setExpanded] = useState(false);
  const table = useRef<HTMLDivElement>(null);
  const rates = new Map(throughput?.subscriptions.map((found) => [`${found.service} ${found.subject}`, found]));
  const ranked = toRows(overview).map((row) => ({
    ...row,
    rank: Object.keys(states).indexOf(row.state),
    backlog: row.state === 'ok' ? 0 : row.behind + row.unacked,
    failed: rates.get(`${row.service} ${row.subject}`)?.failedPerSecond ?? 0,
    open: findDeadLetters(row, overview).open,
  }));
  // The API orders by state and backlog only. In an `ok` row, events in flight must not outweigh failures.
  ranked.sort((a, b) => a.rank - b.rank || b.backlog - a.backlog || b.failed - a.failed || b.open - a.open);
  const rows = useStableOrder(table, ranked, ({ key }) => key).filter((row) =>
    `${formatGroup(row)} ${row.subject}`.toLowerCase().includes(filter.trim().toLowerCase()),
  );
  const hasDeadLetters = ({ service }: SubscriptionRow): boolean =>
    overview.deadLetters.some((queue) => Object.hasOwn(queue.byService, service));
  const first = rows.filter((row, index) => row.state !== 'ok' || index < minShownRows || hasDeadLetters(row));
  return (
    <section class="card" aria-labelledby="subscriptions">
      <div class="head row">
        <h2 id="subscriptions">Subscriptions</h2>
        <span class="grow dim small">worst first</span>
        <input
          type="search"
          class="wide"
          aria-label="Filter by service or subject"
          placeholder="Filter by service or subject"
          value={filter}
          onInput={(event) => navigate('', { ...filters, q: event.currentTarget.value }, true)}
        />
      </div>
      <div class="dense" ref={table}>
        {rows.length === 0 ? (
          <NoSubscriptions overview={overview} />
        ) : (
          <Table label="Table of subscriptions" columns={info.readOnly ? columns : [...columns, '_Actions']}>
            {(isExpanded ? rows : first).map((row) => (
              <Row row={row} overview={overview} throughput={throughput} key={row.key} />
            ))}
          </Table>
        )}
      </div>
      {rows.length > first.length && (
        <div class="foot">
          <button class="quiet" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            {isExpanded ? 'Hide' : 'Show'} {formatNumber(rows.length - first.length)} more, all up to date
          </button>
        </div>
      )}
    </section>
  );
}

function NoSubscriptions({ overview: { subscriptions, findings, unavailable } }: { overview: Overview }): VNode {
  if (subscriptions.length > 0) return <Empty title="No subscription matches the filter" />;
  if (unavailable.some(({ source }) => source === 'broker' || source === 'stream'))
    return <Empty title="Subscriptions are unavailable">They appear as soon as the broker responds.</Empty>;
  if (findings.some(({ rule }) => rule === 'standby' || rule === 'not-the-leader'))
    return <Empty title="Subscriptions are unavailable">Only the active server or the leader reports them.</Empty>;
  return <Empty title="No subscriptions yet">A service appears here once it has started with an event handler.</Empty>;
}

function Row({ row, overview, throughput }: { row: SubscriptionRow } & Omit<SubscriptionsProps, 'filters'>): VNode {
  const { info } = useSession();
  const { service, subject, behind, unacked, oldestAt } = row;
  const [tone] = describeState(row, overview);
  const [handled, failed] = describeRates(row, throughput);
  return (
    <tr>
      <th scope="row">
        <ServiceName of={row} />
      </th>
      <td>
        <a class="mono subject" href={href('subscription', { service, subject })}>
          {subject}
        </a>
        {describeTiming(row).map((line) => (
          <div class="dim small lines" key={line}>
            {line}
          </div>
        ))}
      </td>
      <td class="line">
        <StateTag row={row} overview={overview} />
      </td>
      <td data-label="Handled/s" class={`num ${/[1-9]/.test(handled) ? '' : 'dim'}`}>
        {handled}
      </td>
      <td data-label="Failed/s" class={`num ${/[1-9]/.test(failed) ? 'bad' : 'dim'}`}>
        {failed}
      </td>
      <td data-label="Behind" class={`num ${behind === 0 ? 'dim' : tone === 'error' ? 'bad' : ''}`}>
        {formatBehind(row)}
      </td>
      <td data-label="Unacked" class={`num ${unacked === 0 ? 'dim' : ''}`}>
        {formatNumber(unacked)}
      </td>
      <td data-label="Oldest" class={`num ${oldestAt === undefined ? 'dim optional' : ''}`}>
        {oldestAt === undefined ? '–' : formatAge(Date.parse(overview.at) - Date.parse(oldestAt))}
      </td>
      <td class="optional">
        <Trend row={row} />
      </td>
      <td data-label="Dead letters" class="num">
        <DeadLetterCount row={row} overview={overview} />
      </td>
      {!info.readOnly && (
        <td class="num">
          <PauseButton row={row} isQuiet />
        </td>
      )}
    </tr>
  );
}

/** The direction of a backlog is that of its trend. It takes a finding to make it a warning, since bursts are normal. */
function describeState(row: SubscriptionRow, { findings }: Overview): readonly [Tone, string] {
  if (row.isLeftover === true) return [row.behind + row.unacked > 0 ? 'error' : 'info', 'No handler'];
  if (row.state !== 'behind') return states[row.state];
  const isReported = findings.some((finding) => finding.rule === 'backlog-growing' && isAbout(finding, row));
  const growth = getGrowth(row) ?? 0;
  if (growth < 0) return ['waiting', 'Catching up'];
  return isReported || growth > 0 ? [isReported ? 'warning' : 'waiting', 'Falling behind'] : states.behind;
}

export function StateTag({ row, overview }: { row: SubscriptionRow; overview: Overview }): VNode {
  const { state, pause, failing = 0 } = row;
  const [tone, label] = describeState(row, overview);
  return (
    <Tag tone={tone}>
      {state === 'failing' && failing > 0 ? `${formatNumber(failing)} failing` : label}
      {state !== 'paused' && pause !== undefined && ', paused'}
      {pause?.by !== undefined && ` by ${pause.by}`}
      {pause?.until !== undefined && ` until ${formatTime(pause.until, 'minutes')}`}
    </Tag>
  );
}

export function PauseButton({ row, isQuiet = false }: { row: SubscriptionRow; isQuiet?: boolean }): VNode | null {
  const { confirm, run, overview } = useSession();
  const { subject } = row;
  const service = toActionName(row, overview.data);
  const isPaused = row.pause !== undefined;
  // The service has paused itself, and only it can resume.
  if (row.state === 'paused' && !isPaused) return null;
  if ((row.isLeftover ?? row.isReplay) === true && !isPaused) return null;
  const resume = (): void => run('resume', { service, subject }, () => `${service} has resumed ${subject}.`);
  return (
    <button
      class={isQuiet ? 'quiet' : undefined}
      aria-label={`${isPaused ? 'Resume' : 'Pause'} ${service} on ${subject}`}
      onClick={isPaused ? resume : () => confirm(createPauseAction(service, row))}
    >
      {isPaused ? 'Resume' : 'Pause…'}
    </button>
  );
}

export function formatBehind({ behind, isUnsubscribed }: SubscriptionRow): string {
  return isUnsubscribed === true ? 'unknown' : formatNumber(behind);
}

export function describeTiming({
  cron,
  backoffMs,
  rateLimit,
  perSecond,
  offline,
  isLeftover,
  isReplay,
}: SubscriptionRow): string[] {
  if (isReplay === true) return ['Replayed dead letters'];
  if (isLeftover === true) return [];
  const delays = backoffMs?.slice(0, maxShownDelays).map(formatDuration) ?? [];
  if (backoffMs !== undefined && backoffMs.length > maxShownDelays) delays.push('…');
  return [
    ...(cron === undefined
      ? []
      : [`${cron.expression} (${cron.timeZone}), ${offline ? 'due' : 'next'} at ${formatTime(cron.nextDueAt)}`]),
    ...(delays.length === 0 ? [] : [`Retries after ${delays.join(', ')}`]),
    ...(perSecond === undefined ? [] : [`Rate limit: ${perSecond} a second`]),
    ...(rateLimit === undefined ? [] : [`Rate limit: ${rateLimit}`]),
  ];
}

function findDeadLetters(row: SubscriptionRow, overview: Overview) {
  const queues = overview.deadLetters.filter(
    ({ service, byService }) => service === (row.owner ?? row.service) || Object.hasOwn(byService, row.service),
  );
  const counts = queues.map(({ byService }) =>
    Object.entries(byService[row.service]?.bySubject ?? {}).reduce(
      (sum, [subject, count]) => sum + (covers(row.subject, subject) ? count : 0),
      0,
    ),
  );
  return { queues, queue: queues[counts.findIndex(Boolean)], open: counts.reduce((sum, count) => sum + count, 0) };
}

export function DeadLetterCount({ row, overview }: { row: SubscriptionRow; overview: Overview }): VNode {
  const { queues, queue, open } = findDeadLetters(row, overview);
  const isIncomplete =
    queues.some(({ partial }) => partial) || (queues.length === 0 && overview.unavailable.some(mayHoldDeadLetters));
  if (queue === undefined) return <span class="dim">{isIncomplete ? 'unknown' : 0}</span>;
  return (
    <a href={href('dead-letters', { ...toQueue(queue), subject: row.subject })}>
      {formatNumber(open) + (isIncomplete ? '+' : '')}
    </a>
  );
}

const pauseMinutes = { '15 minutes': 15, '1 hour': 60, '4 hours': 240, '1 day': 1_440 };

function createPauseAction(service: string, { subject, isTemporary }: SubscriptionRow): Action {
  return {
    title: `Pause ${service} on ${subject}?`,
    content: (
      <>
        <p class="dim">
          All instances of {service} stop handling <code>{subject}</code>, even after a restart.{' '}
          {isTemporary !== true && 'New events wait in the broker, within its retention limits. '}
          Other services and groups are not affected.
        </p>
        {isTemporary === true && (
          <p class="note warning small">
            This handler has no durable. An instance catches up when the pause ends, but if it restarts before that, it
            never gets the events that it has missed.
          </p>
        )}
        <label>
          Resume
          <select name="minutes">
            <option value="">Manually</option>
            {Object.entries(pauseMinutes).map(([label, minutes]) => (
              <option value={minutes} key={label}>
                After {label}
              </option>
            ))}
          </select>
        </label>
      </>
    ),
    confirmLabel: 'Pause',
    route: 'pause',
    body: (form) => ({ service, subject, forMs: Number(form.get('minutes')) * 60_000 || undefined }),
    describeResult: () => `${service} is paused on ${subject}.`,
  };
}
