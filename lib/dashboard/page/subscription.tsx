import type { VNode } from 'preact';
import type { Throughput } from '../../admin/api/activity.js';
import type { EventPage } from '../../admin/api/events.js';
import type { Overview } from '../../admin/api/overview.js';
import type { SchedulePage } from '../../admin/api/schedules.js';
import { isPattern } from '../../core/options/subject-patterns.js';
import { Card, Empty, Loaded, Table, Tag, Unavailable } from './components.js';
import { Findings, isAbout } from './findings.js';
import { ForgetButton } from './forget.js';
import { capitalize, formatAge, formatGroup, formatNumber, formatRate, formatTime, getAgeMs } from './format.js';
import { describeState, FailingEventActions } from './found-event.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { RunningEvents } from './running.js';
import { RunButton, RunResult, RunTime } from './schedules.js';
import { useSession } from './session.js';
import { DeadLetterCount, describeTiming, formatBehind, PauseButton, StateTag } from './subscriptions.js';
import { describeRates } from './throughput.js';
import { getRates, toRows, Trend } from './trend.js';
import type { SubscriptionRow } from './trend.js';
import { useResource } from './use-resource.js';

export function SubscriptionScreen({ filters: { service = '', subject = '' } }: { filters: Filters }): VNode {
  const { overview } = useSession();
  const throughput = useResource<Throughput>('throughput').data;
  return (
    <Loaded resource={overview} name="The subscription">
      {(data) => {
        // Without a queue group, each instance has a subscription of its own.
        const rows = toRows(data).filter((row) => row.service === service && row.subject === subject);
        if (rows.length === 0) return <Empty title={`No subscription of ${service} on ${subject} was found`} />;
        return (
          <>
            {rows.map((row, index) => (
              <Subscription row={row} overview={data} throughput={throughput} isFirst={index === 0} key={row.key} />
            ))}
            {!isPattern(subject) && <LatestEvents service={service} subject={subject} />}
          </>
        );
      }}
    </Loaded>
  );
}

interface SubscriptionProps {
  row: SubscriptionRow;
  overview: Overview;
  throughput: Throughput | undefined;
  isFirst: boolean;
}

function Subscription({ row, overview, throughput, isFirst }: SubscriptionProps): VNode {
  const { info } = useSession();
  const { subject, instances = [] } = row;
  // An event in a backoff belongs to no instance.
  const counts = ['running', 'waiting', ...(row.backoffMs === undefined ? (['failing'] as const) : [])] as const;
  const [rateIn] = getRates(row) ?? [];
  const [handled, failed] = describeRates(row, throughput);
  const figures = {
    'In per second': rateIn === undefined ? '…' : formatRate(rateIn),
    'Handled per second': handled,
    'Failed per second': failed,
    Behind: formatBehind(row),
    Unacked: formatNumber(row.unacked),
    'Dead letters': <DeadLetterCount row={row} overview={overview} />,
    Backlog: <Trend row={row} />,
  };
  return (
    <>
      <div class="row">
        <h1>
          {formatGroup(row)} on {subject}
        </h1>
        <StateTag row={row} overview={overview} />
        <span class="grow title dim small">{describeTiming(row).join(' · ')}</span>
        {row.state === 'offline' && row.isLeftover !== true && <ForgetButton row={row} />}
        {!info.readOnly && <PauseButton row={row} />}
      </div>
      {isFirst && <Findings findings={overview.findings.filter((finding) => isAbout(finding, row))} />}
      <dl class="card pad figures">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt class="dim small">{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {row.cron !== undefined && <Schedule row={row} />}
      {isFirst && <RunningEvents of={row} />}
      <FailingEvents row={row} />
      <Card title="Instances">
        {instances.length === 0 ? (
          <Empty
            title={
              row.offline
                ? `No instance ${row.isLeftover ? 'has this handler' : 'is running'}`
                : 'No instance has replied'
            }
          >
            {!row.offline && 'Clients other than nestjs-stan do not report their instances.'}
          </Empty>
        ) : (
          <Table
            label="Table of instances"
            columns={['Instance', 'Handler', ...counts.map((name) => `>${capitalize(name)}`)]}
          >
            {instances
              .toSorted((a, b) => a.clientId.localeCompare(b.clientId))
              .map(({ clientId, handler, ...load }) => (
                <tr key={clientId}>
                  <th scope="row">{clientId}</th>
                  <td class="mono line">{handler}</td>
                  {counts.map((name) => (
                    <td class="num" data-label={capitalize(name)} key={name}>
                      {formatNumber(load[name])}
                    </td>
                  ))}
                </tr>
              ))}
          </Table>
        )}
      </Card>
    </>
  );
}

function Schedule({ row: { service, subject } }: { row: SubscriptionRow }): VNode {
  const page = useResource<SchedulePage>('schedules', { service, subject });
  return (
    <Card title="Schedule" aside={<RunButton service={service} subject={subject} />}>
      <Loaded resource={page} name="The last run">
        {({ items: [{ lastRun } = {}], unavailable }) => {
          if (lastRun === undefined)
            return unavailable.length > 0 ? <Unavailable sources={unavailable} /> : <Empty title="No run is stored" />;
          return (
            <div class="pad row">
              Last run <RunTime subject={subject} run={lastRun} /> <RunResult run={lastRun} />
            </div>
          );
        }}
      </Loaded>
    </Card>
  );
}

function FailingEvents({ row }: { row: SubscriptionRow }): VNode | null {
  const { failing = 0, failingEvents = [] } = row;
  const { info } = useSession();
  if (failing === 0) return null;
  const shown = (
    <>
      <span class="dim small">
        {failingEvents.length} of {formatNumber(failing)}
      </span>
      {info.driver === 'jetstream' && (row.backoffMs !== undefined || failingEvents.length === 0) && (
        <a
          class="button"
          href={href('waiting', {
            service: formatGroup(row),
            subject: isPattern(row.subject) ? undefined : row.subject,
          })}
        >
          Open retries
        </a>
      )}
    </>
  );
  return (
    <Card title="Failing and waiting events" aside={shown}>
      {failingEvents.length === 0 ? (
        <Empty title="These events wait in backoff">
          They failed before the running instances started. The list of retries shows their errors.
        </Empty>
      ) : (
        <Table label="Table of failing events" columns={['Event', 'Error', '>Attempts used', 'Next try', '_Actions']}>
          {failingEvents.map((event) => {
            const { subject, sequence, state, error, deliveries, maxDeliveries, retryAt } = event;
            return (
              <tr key={sequence}>
                <th scope="row">
                  <a href={href('find', { subject, sequence })}>#{sequence}</a>
                </th>
                <td class="wrap small line">{state === 'hanging' ? 'Its handler does not return' : error}</td>
                <td class="num" data-label="Attempts used">
                  {deliveries}
                  {maxDeliveries !== undefined && ` of ${maxDeliveries}`}
                </td>
                <td data-label="Next try">{describeRetry(retryAt)}</td>
                <td class="num">
                  <FailingEventActions {...event} service={formatGroup(row)} />
                </td>
              </tr>
            );
          })}
        </Table>
      )}
    </Card>
  );
}

function describeRetry(retryAt: string | undefined): string {
  if (retryAt === undefined) return '–';
  const leftMs = -getAgeMs(retryAt);
  return leftMs > 0 ? `${formatTime(retryAt)}, in ${formatAge(leftMs)}` : 'due';
}

function LatestEvents({ service, subject }: { service: string; subject: string }): VNode {
  // Tracing events takes several requests, so this is not polled.
  const page = useResource<EventPage>('events', { subject, order: 'newest', limit: 10 }, { polls: false });
  return (
    <Card
      title="Latest events"
      aside={
        <button class="quiet" onClick={page.reload}>
          Refresh
        </button>
      }
    >
      <Loaded resource={page} name="The latest events">
        {({ items }) =>
          items.length === 0 ? (
            <Empty title="No events are stored" />
          ) : (
            <Table label="Table of latest events" columns={['Event', 'Stored', 'State', 'Payload']}>
              {items.map((event) => {
                const { sequence, storedAt, payload, deadLetters } = event;
                const at = event.services.find((one) => one.service === service);
                const [tone, label] =
                  at === undefined
                    ? (['info', 'Unknown'] as const)
                    : describeState(
                        event,
                        at,
                        deadLetters.findLast((one) => one.service === service),
                      );
                return (
                  <tr key={sequence}>
                    <th scope="row">
                      <a href={href('find', { subject, sequence })}>#{sequence}</a>
                    </th>
                    <td>{formatTime(storedAt)}</td>
                    <td>
                      <Tag tone={tone}>{label}</Tag>
                    </td>
                    <td class="mono cut fill line">{payload.text.slice(0, 200)}</td>
                  </tr>
                );
              })}
            </Table>
          )
        }
      </Loaded>
    </Card>
  );
}
