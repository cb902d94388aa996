import type { ComponentChildren, VNode } from 'preact';
import { useRef } from 'preact/hooks';
import type { DelayedItem, OutboxItem, ParkedItem, WaitingPage } from '../../admin/api/waiting.js';
import { Empty, FilterInput, handleSubmit, Loaded, Pager, PastTheEnd, Table, Tag, Unavailable } from './components.js';
import { formatAge, formatBytes, formatCount, formatDue, formatNumber, formatTime, getAgeMs } from './format.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { listQueues } from './queue.js';
import { Redeliveries } from './redeliveries.js';
import { describeRetry, Retries } from './retries.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { useResource } from './use-resource.js';
import { useStableOrder } from './use-stable-order.js';

export function WaitingScreen({ filters }: { filters: Filters }): VNode {
  const { info } = useSession();
  const actions = info.readOnly ? [] : ['_Actions'];
  const { service = '', subject = '' } = filters;
  return (
    <>
      <div class="row">
        <h1 class="grow">Waiting events</h1>
        <form class="row" role="search" onSubmit={handleSubmit((fields) => navigate('waiting', fields))}>
          <FilterInput name="service" label="Service" value={service} />
          <FilterInput name="subject" label="Subject" value={subject} />
          <button>Filter</button>
        </form>
      </div>
      {info.driver === 'jetstream' && <Retries filters={filters} />}
      <Redeliveries filters={filters} />
      <Section<OutboxItem>
        route="outbox"
        title="Outbox"
        hint="committed, but not published yet"
        empty="No events are waiting in an outbox"
        columns={['Service', 'Subject', 'Event id', 'State', '>Waiting', '>Size', ...actions]}
        filters={filters}
        getKey={(item) => [item.service, item.subject, item.id].join()}
        isListed={({ state }) => state !== 'later'}
        Row={OutboxRow}
      />
      <Section<ParkedItem>
        route="parked"
        title="Parked events"
        hint="arrived before an earlier version of their entity"
        empty="No events are parked"
        columns={['Service', 'Entity', 'Subject', 'State', '>Events', '>Waiting', ...actions]}
        filters={filters}
        getKey={(item) => [item.service, item.stream, item.key].join()}
        Row={ParkedRow}
      />
      <Section<DelayedItem>
        route="delayed"
        title="Delayed events"
        hint="published when they are due"
        empty="No events are delayed"
        columns={['Subject', 'Event id', 'Stored in', 'Due', '>Size']}
        filters={filters}
        getKey={(item) => [item.service, item.subject, item.id].join()}
        Row={DelayedRow}
      >
        {info.driver === 'jetstream' && service !== '' && (
          <div class="foot row">
            <p class="grow dim small">
              The delayed events in the broker belong to no service, so this filter leaves them out.
            </p>
            <a class="button quiet" href={href('waiting', { subject })}>
              Show all services
            </a>
          </div>
        )}
      </Section>
    </>
  );
}

interface SectionProps<Item> {
  route: 'outbox' | 'parked' | 'delayed';
  title: string;
  hint: string;
  empty: string;
  columns: readonly string[];
  filters: Filters;
  getKey: (item: Item) => string;
  /** An outbox returns its delayed events last. They are left to their own section. */
  isListed?: (item: Item) => boolean;
  /** `isRepeated`: an earlier row has the same key. */
  Row: (props: { item: Item; isRepeated: boolean }) => VNode;
  children?: ComponentChildren;
}

function Section<Item>(props: SectionProps<Item>): VNode {
  const { route, title, hint, empty, columns, filters, getKey, isListed = () => true, Row, children } = props;
  const { info, overview } = useSession();
  const { service, subject, [route]: cursor } = filters;
  const hasSource = info.stores > 0 || (route === 'delayed' && info.driver === 'jetstream');
  const page = useResource<WaitingPage<Item>>(hasSource ? route : undefined, { service, subject, cursor, limit: 10 });
  const section = useRef<HTMLElement>(null);
  const listed = page.data?.items.filter(isListed) ?? [];
  // Events may share an id.
  const countEarlier = (item: Item): number => listed.filter((other) => getKey(other) === getKey(item)).indexOf(item);
  const getRowKey = (item: Item): string => `${getKey(item)},${countEarlier(item)}`;
  const items = useStableOrder(section, listed, getRowKey);
  const next = items.length === page.data?.items.length ? page.data.next : undefined;
  const isFiltered = (service ?? subject) !== undefined;
  const total = isFiltered ? 0 : (overview.data?.waiting[route] ?? 0);
  return (
    <section class="card" aria-labelledby={route} ref={section}>
      <div class="head row">
        <h2 id={route}>{title}</h2>
        {total > 0 && items.length > 0 && <span class="count">{formatNumber(total)}</span>}
        <span class="dim small">{hint}</span>
      </div>
      {hasSource ? (
        <Loaded resource={page} name={title}>
          {({ unavailable }) => (
            <>
              <Unavailable sources={unavailable} />
              {items.length > 0 && (
                <Table label={`Table: ${title}`} columns={columns}>
                  {items.map((item) => (
                    <Row item={item} isRepeated={countEarlier(item) > 0} key={getRowKey(item)} />
                  ))}
                </Table>
              )}
              {items.length + unavailable.length === 0 &&
                (cursor === undefined ? <Empty title={isFiltered ? 'No matching events' : empty} /> : <PastTheEnd />)}
              <Pager cursor={cursor} next={next} toHref={(to) => href('waiting', { ...filters, [route]: to })} />
            </>
          )}
        </Loaded>
      ) : (
        <Empty title="No database is connected">
          Start the command with <code>--database</code>, or give the module <code>admin.stores</code>.
        </Empty>
      )}
      {children}
    </section>
  );
}

/** Discarding deletes the first event with an id, so later ones have no button. */
function OutboxRow({ item, isRepeated }: { item: OutboxItem; isRepeated: boolean }): VNode {
  const { info, confirm, run } = useSession();
  const { service, subject, id, state, waitingSince } = item;
  const retry = (): void => run('outbox/retry', { service, subject, id }, describeRetry);
  return (
    <tr>
      <th scope="row">{service}</th>
      <td class="mono">
        <span class="subject">{subject}</span>
      </td>
      <td class="mono cut id" title={id}>
        {id}
      </td>
      <td class="wrap line">
        {state === 'refused' ? (
          <Tag tone="error">Refused {formatCount(item.refusals, 'time')}</Tag>
        ) : (
          <Tag tone="waiting">Waiting</Tag>
        )}
        {item.error !== undefined && <span class="clamp dim small">{item.error}</span>}
      </td>
      <td class="num" data-label="Waiting">
        {waitingSince === undefined ? '–' : formatAge(getAgeMs(waitingSince))}
      </td>
      <td class="num">{formatBytes(item.bytes)}</td>
      {!info.readOnly && (
        <td class="num">
          {state === 'refused' && (
            <button class="quiet" aria-label={`Retry ${id}`} onClick={retry}>
              Retry
            </button>
          )}
          {!isRepeated && (
            <button class="quiet" aria-label={`Discard ${id}`} onClick={() => confirm(createDiscardAction(item))}>
              Discard…
            </button>
          )}
        </td>
      )}
    </tr>
  );
}

function createDiscardAction({ service, subject, id }: OutboxItem): Action {
  return {
    title: `Discard 1 event from the outbox of ${service}?`,
    content: (
      <p>
        The <code>{subject}</code> event <code>{id}</code> is deleted, and no service will receive it. Events that wait
        behind it are then published. This cannot be undone.
      </p>
    ),
    confirmLabel: 'Discard 1',
    isDestructive: true,
    route: 'outbox/discard',
    body: () => ({ service, subject, id }),
    describeResult: (done) => `Discarded ${formatCount(done, 'event')}.`,
  };
}

function ParkedRow({ item }: { item: ParkedItem }): VNode {
  const { info, overview, confirm, run } = useSession();
  const { service, stream, key, state, expected, version } = item;
  const hasDeadLetters = listQueues(overview.data?.deadLetters ?? []).some(
    (queue) => queue.service === service && queue.open > 0,
  );
  const retry = (): void => run('parked/retry', { service, stream, key }, describeRetry);
  return (
    <tr>
      <th scope="row">{service}</th>
      <td class="mono cut id" title={key}>
        {stream} {key}
      </td>
      <td class="mono">{item.subject}</td>
      <td class="wrap line">
        {state === 'missing' && <Tag tone="warning">Missing {describeVersions(expected, version - 1)}</Tag>}
        {state === 'failing' && (
          <Tag tone="error">
            Version {version} failed {formatCount(item.attempts, 'time')}
          </Tag>
        )}
        {state === 'due' && <Tag tone="waiting">Version {version} runs next</Tag>}
        {item.error !== undefined && <span class="clamp dim small">{item.error}</span>}
      </td>
      <td class="num" data-label="Events">
        {formatNumber(item.parked)}
      </td>
      <td class="num" data-label="Waiting">
        {formatAge(getAgeMs(item.since))}
      </td>
      {!info.readOnly && (
        <td class="num">
          {state === 'failing' && (
            <button class="quiet" aria-label={`Retry ${stream} ${key}`} onClick={retry}>
              Retry
            </button>
          )}
          {state === 'missing' && hasDeadLetters && (
            <a class="button quiet" href={href('dead-letters', { service })}>
              Look in dead letters
            </a>
          )}
          {state !== 'due' && (
            <button class="quiet" aria-label={`Skip ${stream} ${key}`} onClick={() => confirm(createSkipAction(item))}>
              Skip…
            </button>
          )}
        </td>
      )}
    </tr>
  );
}

const describeVersions = (from: number, to: number): string =>
  from >= to ? `version ${to}` : `versions ${from} to ${to}`;

function createSkipAction({ service, stream, key, state, expected, version, parked }: ParkedItem): Action {
  const upTo = state === 'missing' ? version - 1 : version;
  const versions = describeVersions(expected, upTo);
  return {
    title: `Skip ${versions} of ${stream} ${key}?`,
    content: (
      <p>
        {service} records {versions} as applied without running its handler, even if the event arrives or is replayed
        later. It then continues with {formatCount(state === 'missing' ? parked : parked - 1, 'parked event')}. This
        cannot be undone, so first try to{' '}
        {state === 'missing' ? 'find the event among the retries, or to publish or replay it' : 'fix the handler'}.
      </p>
    ),
    confirmLabel: 'Skip',
    isDestructive: true,
    route: 'parked/skip',
    // A missing version may arrive while the dialog is open. It is then parked, or applied.
    body: () => ({ service, stream, key, upTo, ifParked: state === 'missing' ? 'reject' : 'delete' }),
    describeResult: (done) =>
      done === 0
        ? 'Nothing is left to skip.'
        : `Skipped ${describeVersions(upTo - done + 1, upTo)} of ${stream} ${key}.`,
  };
}

function DelayedRow({ item: { subject, id, service, dueAt, bytes } }: { item: DelayedItem }): VNode {
  return (
    <tr>
      <th scope="row" class="mono">
        <span class="subject">{subject}</span>
      </th>
      <td class="mono cut id" title={id}>
        {id}
      </td>
      <td>{service === undefined ? 'the broker' : `the outbox of ${service}`}</td>
      <td>
        {formatTime(dueAt)} <span class="dim small">{formatDue(dueAt)}</span>
      </td>
      <td class="num">{formatBytes(bytes)}</td>
    </tr>
  );
}
