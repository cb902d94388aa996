import type { RefObject, VNode } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type {
  DeadLetterDetails,
  DeadLetterGroup,
  DeadLetterPage,
  DeadLetterSummary,
} from '../../admin/api/dead-letters.js';
import { Empty, PastTheEnd, Loaded, Table } from './components.js';
import { createDropAction, createReplayAction, selectEntries, selectGroup } from './dead-letter-actions.js';
import { DeadLetterEntry, StateTag } from './dead-letter-entry.js';
import { capitalize, formatBytes, formatError, formatNumber, formatTime } from './format.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { getQueueName, otherGroup } from './queue.js';
import type { Queue } from './queue.js';
import { useSession } from './session.js';
import { RefreshContext, useResource } from './use-resource.js';
import type { Resource } from './use-resource.js';
import { isInUse } from './use-stable-order.js';

interface DeadLetterListProps {
  queue: Queue;
  /** Absent for a search, and for states other than open. */
  group?: DeadLetterGroup | undefined;
  filters: Filters;
  /** The dead letter that the URL names. */
  linked: Resource<DeadLetterDetails>;
}

const pageSize = 8;

export function DeadLetterList(props: DeadLetterListProps): VNode {
  const { queue, group, filters } = props;
  const { info } = useSession();
  const list = useList(props);
  const { shown, entry, isLinked } = useShownEntry(props, list);
  const actionGroup = isLinked && filters['group'] === undefined ? undefined : group;
  return (
    <section class="card" aria-labelledby="list-title">
      <div class="pad stack">
        <div class="row">
          <Title group={group} filters={filters} />
          {!info.readOnly && <Buttons queue={queue} group={actionGroup} checked={list.checked} />}
        </div>
        {group !== undefined && <Histogram group={group} />}
      </div>
      <Loaded resource={list.page} name="The list">
        {(page) => (
          <div ref={list.table}>
            {page.items.length === 0 ? (
              <EmptyPage queue={queue} list={list} page={page} />
            ) : (
              <Rows queue={queue} group={group} list={list} page={page} shown={shown} />
            )}
            <Pager group={group} list={list} page={page} />
          </div>
        )}
      </Loaded>
      {shown !== undefined && <DeadLetterEntry queue={queue} entry={entry} isLinked={isLinked} />}
    </section>
  );
}

interface ListState {
  query: Filters;
  cursor: string | undefined;
  /** Changes with the query, the cursor and each action of the user, but not with a poll. */
  view: string;
  page: Resource<DeadLetterPage<DeadLetterSummary>>;
  table: RefObject<HTMLDivElement | null>;
  checked: readonly DeadLetterSummary[];
  toggle: (item: DeadLetterSummary, isChecked: boolean) => void;
}

function useList({ queue, group, filters }: DeadLetterListProps): ListState {
  const { revision } = useContext(RefreshContext);
  const { state, q } = filters;
  // A cursor belongs to the group that it was made for.
  const cursor = filters['group'] === group?.id ? filters['cursor'] : undefined;
  const query = { ...queue, in: group?.queue, group: group?.id, state, q };
  const [checked, setChecked] = useState<readonly DeadLetterSummary[]>([]);
  const table = useRef<HTMLDivElement>(null);
  const page = useResource<DeadLetterPage<DeadLetterSummary>>(
    'dead-letters',
    { ...query, in: undefined, queue: group?.queue ?? queue.queue, cursor, limit: pageSize },
    {
      polls: q === undefined,
      isHeld: () => isInUse(table.current) || table.current?.matches(':has(:checked)') === true,
    },
  );
  const view = JSON.stringify([query, cursor, revision]);
  useEffect(() => setChecked([]), [view]);
  const toggle = (item: DeadLetterSummary, isChecked: boolean): void =>
    setChecked([...checked.filter((other) => !isSame(item, other)), ...(isChecked ? [item] : [])]);
  return { query, cursor, view, page, table, checked, toggle };
}

function useShownEntry(
  { queue, filters, linked }: DeadLetterListProps,
  { page, view }: ListState,
): { shown: EntryId | undefined; entry: Resource<DeadLetterDetails>; isLinked: boolean } {
  // Without a link, the newest entry is shown, and stays while newer ones arrive.
  const first = useRef<{ page?: unknown; view?: string; item?: DeadLetterSummary | undefined }>({});
  if (page.data !== undefined && first.current.view !== view && first.current.page !== page.data)
    first.current = { view, item: page.data.items[0] };
  first.current.page = page.data;
  first.current.item ??= page.data?.items[0];
  const isLinked = filters['sequence'] !== undefined;
  const shown = isLinked
    ? { queue: filters['in'] ?? linked.data?.queue, sequence: Number(filters['sequence']) }
    : page.data && first.current.item;
  const newest = useResource<DeadLetterDetails>(
    isLinked || shown === undefined ? undefined : 'dead-letters/entry',
    { ...queue, queue: shown?.queue, sequence: shown?.sequence },
    { polls: 'untilLoaded' },
  );
  return { shown, entry: isLinked ? linked : newest, isLinked };
}

/** Each queue of a service has its own sequences. */
interface EntryId {
  queue: string | undefined;
  sequence: number;
}

function isSame(item: EntryId, other: EntryId | undefined): boolean {
  return item.sequence === other?.sequence && item.queue === other.queue;
}

function Title({ group, filters: { state, q } }: Pick<DeadLetterListProps, 'group' | 'filters'>): VNode {
  return (
    <div class="grow title">
      <h2 id="list-title" class="clamp">
        {group !== undefined && formatError(group.error)}
        {group === undefined && `${capitalize(state ?? 'open')} dead letters${q ? ` that contain “${q}”` : ''}`}
      </h2>
      {group !== undefined && group.subject !== '' && (
        <p class="dim small">
          <code>{group.handler}</code> on <code>{group.subject}</code>
        </p>
      )}
    </div>
  );
}

interface PageProps extends Pick<DeadLetterListProps, 'queue' | 'group'> {
  list: ListState;
  page: DeadLetterPage<DeadLetterSummary>;
}

function EmptyPage({ queue, list, page: { next } }: PageProps): VNode {
  const { state, q } = list.query;
  if (list.cursor !== undefined && next === undefined) return <PastTheEnd />;
  return (
    <Empty title={next === undefined ? 'No dead letters' : 'No match among the dead letters searched so far'}>
      {q === undefined && state === undefined && `${getQueueName(queue)} has no open dead letters.`}
    </Empty>
  );
}

function Rows({ queue, group, list, page: { items }, shown }: PageProps & { shown: EntryId | undefined }): VNode {
  const { info } = useSession();
  const { query, cursor, checked, toggle } = list;
  const hasOneCause = group !== undefined && group.id !== otherGroup;
  const columns = [
    ...(info.readOnly ? [] : ['_Select']),
    ...['Dead letter', 'Failed', 'Event'],
    ...(hasOneCause ? ['Event id', '>Attempts used', '>Size'] : ['Error', 'State']),
  ];
  return (
    <Table label="Table of dead letters" columns={columns}>
      {items.map((item) => (
        <tr class={isSame(item, shown) ? 'picked' : undefined} key={`${item.queue} ${item.sequence}`}>
          {!info.readOnly && (
            <td class="check">
              <input
                type="checkbox"
                aria-label={`Select dead letter ${item.sequence}`}
                disabled={item.state !== 'open' || checked.some((other) => other.queue !== item.queue)}
                checked={checked.some((other) => isSame(item, other))}
                onChange={(event) => toggle(item, event.currentTarget.checked)}
              />
            </td>
          )}
          <th scope="row">
            <a href={href('dead-letters', { ...query, in: item.queue, cursor, sequence: item.sequence })}>
              {item.sequence}
            </a>
          </th>
          <Cells item={item} queue={queue} isInGroup={hasOneCause} />
        </tr>
      ))}
    </Table>
  );
}

function Pager({ group, list: { query, cursor }, page: { items, next } }: Omit<PageProps, 'queue'>): VNode | null {
  if (items.length === 0 && next === undefined && cursor === undefined) return null;
  return (
    <div class="foot row small">
      <span class="grow dim">
        {cursor === undefined ? `Newest ${items.length}` : `${items.length} older`}
        {group !== undefined && ` of ${formatNumber(Math.max(group.open, items.length))}`}
      </span>
      {cursor !== undefined && <PageLink to={href('dead-letters', query)} label="Newest" />}
      {next !== undefined && (
        <PageLink to={href('dead-letters', { ...query, cursor: next })} label={query['q'] ? 'Search older' : 'Older'} />
      )}
    </div>
  );
}

function PageLink({ to, label }: { to: string; label: string }): VNode {
  return (
    <a class="button quiet" href={to}>
      {label}
    </a>
  );
}

function Cells({ item, queue, isInGroup }: { item: DeadLetterSummary; queue: Queue; isInGroup: boolean }): VNode {
  const error = formatError(item.error);
  return (
    <>
      <td>{formatTime(item.failedAt)}</td>
      <td class="mono">{item.subject === '' ? '–' : `${item.subject} #${item.eventSequence}`}</td>
      {isInGroup ? (
        <>
          <td class="mono cut id fill line" title={item.eventId}>
            {item.eventId ?? '–'}
          </td>
          <td class="num" data-label="Attempts used">
            {formatNumber(item.deliveries)}
          </td>
          <td class="num">{formatBytes(item.bytes)}</td>
        </>
      ) : (
        <>
          <td class="cut fill line" title={error}>
            {item.state === 'open' ? (
              <a href={href('dead-letters', { ...queue, in: item.queue, group: item.group, sequence: item.sequence })}>
                {error}
              </a>
            ) : (
              error
            )}
          </td>
          <td>
            <StateTag entry={item} />
          </td>
        </>
      )}
    </>
  );
}

interface ButtonsProps {
  queue: Queue;
  group: DeadLetterGroup | undefined;
  checked: readonly DeadLetterSummary[];
}

/** The buttons apply to the checked rows, or else to the group. The entry that is shown has its own. */
function Buttons({ queue, group, checked }: ButtonsProps): VNode | null {
  const { confirm, overview } = useSession();
  const selection = checked.length > 0 ? selectEntries(checked) : group && selectGroup(group);
  if (selection === undefined) return null;
  const count = `${formatNumber(selection.count)}${checked.length > 0 ? ' selected' : ''}…`;
  return (
    <div class="row">
      <button class="primary" onClick={() => confirm(createReplayAction(queue, selection, overview.data))}>
        Replay {count}
      </button>
      <button onClick={() => confirm(createDropAction(queue, selection))}>Drop {count}</button>
    </div>
  );
}

function Histogram({ group: { perMinute, firstAt } }: { group: DeadLetterGroup }): VNode {
  const max = Math.max(1, ...perMinute);
  const active = perMinute.filter((count) => count > 0);
  const average = Math.round(active.reduce((sum, count) => sum + count, 0) / active.length);
  const rate = active.length > 1 ? `, about ${formatNumber(average)} a minute` : '';
  return (
    <div>
      <svg class="bars" viewBox={`0 0 ${perMinute.length * 10} 44`} preserveAspectRatio="none" aria-hidden="true">
        {perMinute.map((count, index) => {
          const height = count === 0 ? 0.7 : Math.max(3, (44 * count) / max);
          return <rect x={index * 10} y={44 - height} width={8} height={height} key={index} />;
        })}
      </svg>
      <p class="axis dim small">
        <span>{formatTime(Date.now() - perMinute.length * 60_000, 'minutes')}</span>
        <span>
          first at {formatTime(firstAt, 'minutes')}
          {active.length === 0 ? ', none in the last hour' : rate}
        </span>
        <span>{formatTime(Date.now(), 'minutes')}</span>
      </p>
    </div>
  );
}
