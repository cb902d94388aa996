import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import type { RetryGroup, RetryGroupPage, RetryItem, RetryPage } from '../../admin/api/retries.js';
import {
  Card,
  Empty,
  FilterInput,
  handleSubmit,
  Loaded,
  Pager,
  PastTheEnd,
  Table,
  Tag,
  Unavailable,
  Views,
} from './components.js';
import { formatCount, formatDue, formatNumber } from './format.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { ServiceName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { useResource } from './use-resource.js';
import { useStableOrder } from './use-stable-order.js';

const views = { error: 'By error', key: 'By key', event: 'Events' };

export function Retries({ filters }: { filters: Filters }): VNode {
  const { info } = useSession();
  const { service, subject, q, retries: cursor } = filters;
  const by = filters['by'] === 'key' || filters['by'] === 'event' ? filters['by'] : 'error';
  const group = by === 'event' ? filters['group'] : undefined;
  const query = { service, subject, q, cursor, limit: 10 };
  const groups = useResource<RetryGroupPage>(by === 'event' ? undefined : 'retries/groups', { ...query, by });
  const events = useResource<RetryPage>(by === 'event' ? 'retries' : undefined, { ...query, group });
  const table = useRef<HTMLDivElement>(null);
  const rows = useStableOrder<RetryGroup | RetryItem>(table, (groups.data ?? events.data)?.items ?? [], toKey);
  const change = (changes: Filters): Filters => ({ ...filters, retries: undefined, ...changes });
  const links = Object.entries(views).map(
    ([name, label]) => [label, href('waiting', change({ by: name, group: undefined }))] as const,
  );
  const { total = 0, partial = false } = groups.data ?? {};
  const columns = [
    ...['Service', by === 'event' ? 'Event' : 'Subject', 'Key', 'Error', by === 'event' ? '>Failures' : '>Events'],
    ...['Next try', ...(info.readOnly ? [] : ['_Actions'])],
  ];
  const hint = (
    <>
      {total > 0 && <span class="count">{formatNumber(total) + (partial ? '+' : '')}</span>}
      {group === undefined ? (
        'failed in a handler with backoffMs or perKey'
      ) : (
        <span>
          of one group · <a href={href('waiting', change({ group: undefined, by: undefined }))}>Show all</a>
        </span>
      )}
    </>
  );
  const aside = (
    <>
      <Views links={Object.fromEntries(links)} current={views[by]} />
      <form
        class="search"
        role="search"
        aria-label="Retries"
        onSubmit={handleSubmit((fields) => navigate('waiting', change(fields)))}
      >
        <FilterInput name="q" label={searchLabel} value={q} isSearch />
      </form>
    </>
  );
  const renderEmpty = (hasMore: boolean): VNode => {
    if (hasMore) return <Empty title="No match among the retries read so far" />;
    if (cursor !== undefined) return <PastTheEnd />;
    const isFiltered = (service ?? subject ?? q ?? group) !== undefined;
    return <Empty title={isFiltered ? 'No matching events' : 'No events are waiting in a backoff'} />;
  };
  return (
    <Card title="Retries" hint={hint} aside={aside}>
      <Loaded<RetryGroupPage | RetryPage> resource={by === 'event' ? events : groups} name="Retries">
        {({ next, unavailable }) => (
          <div ref={table}>
            <Unavailable sources={unavailable} />
            {rows.length > 0 && (
              <Table label="Table of retries" columns={columns}>
                {rows.map((row) =>
                  'id' in row ? (
                    <GroupRow group={row} filters={filters} key={toKey(row)} />
                  ) : (
                    <EventRow item={row} key={toKey(row)} />
                  ),
                )}
              </Table>
            )}
            {rows.length + unavailable.length === 0 && renderEmpty(partial || next !== undefined)}
            <Pager cursor={cursor} next={next} toHref={(to) => href('waiting', change({ retries: to }))} />
          </div>
        )}
      </Loaded>
    </Card>
  );
}

const searchLabel = 'Filter by error or key';

const toKey = (row: RetryGroup | RetryItem): string =>
  [row.service, row.subject, 'id' in row ? row.id : row.sequence].join();

function GroupRow({ group, filters }: { group: RetryGroup; filters: Filters }): VNode {
  const { info, confirm } = useSession();
  const { id, service, subject, count, key, keys, error, errors, retryAt, canDeadLetter, upTo } = group;
  const { q } = filters;
  const isByKey = filters['by'] === 'key';
  const name = `${formatCount(count, 'event')} of ${isByKey ? (key ?? subject) : subject}`;
  const describe = (verb: string, effect: string): Pick<Action, 'title' | 'content' | 'confirmLabel' | 'body'> => ({
    title: `${verb} ${name} in ${service}?`,
    content: (
      <>
        <p class="dim small">
          {error}
          {errors > 1 && `, and ${formatCount(errors - 1, 'other error')}`}
        </p>
        <p>{effect} Events that have failed since this list was loaded are left out.</p>
      </>
    ),
    confirmLabel: `${verb} ${formatNumber(count)}`,
    body: () => ({ service, group: id, q, upTo }),
  });
  const retry = (): void =>
    confirm({
      ...describe('Retry', 'Their next attempt is made now, and an event that fails again has used that attempt.'),
      route: 'retries/retry',
      describeResult: describeRetry,
    });
  const giveUp = (): void =>
    confirm({
      ...describe('Dead-letter', 'They get no further attempt. You can replay their dead letters later.'),
      ...givingUp,
    });
  return (
    <tr>
      <th scope="row">
        <ServiceName of={group} />
      </th>
      <td class="mono">
        <span class="subject">{subject}</span>
      </td>
      <KeyCell value={key} fallback={keys === 0 ? undefined : formatCount(keys, 'key')} />
      <td class="wrap line small">
        <span class="clamp">
          {error}
          {errors > 1 && <span class="dim">, and {formatCount(errors - 1, 'other error')}</span>}
        </span>
      </td>
      <td class="num" data-label="Events">
        <a href={href('waiting', { service, q, group: id, by: 'event' })}>{formatNumber(count)}</a>
      </td>
      <td data-label="Next try">{formatDue(retryAt)}</td>
      {!info.readOnly && (
        <td class="num">
          <button class="quiet" aria-label={`Retry ${name}`} onClick={retry}>
            Retry…
          </button>
          {canDeadLetter && (
            <button class="quiet" aria-label={`Dead-letter ${name}`} onClick={giveUp}>
              Dead-letter…
            </button>
          )}
        </td>
      )}
    </tr>
  );
}

function KeyCell({ value, fallback }: { value: string | undefined; fallback?: string | undefined }): VNode {
  if (value === undefined) return <td class={fallback === undefined ? 'dim optional' : 'dim'}>{fallback ?? '–'}</td>;
  return (
    <td class="mono cut id" title={value}>
      {value}
    </td>
  );
}

function EventRow({ item }: { item: RetryItem }): VNode {
  const { info, confirm, run } = useSession();
  const { service, subject, sequence, key, failures, error, retryAt, deadLetterBy } = item;
  const name = `${subject} ${sequence}`;
  const retry = (): void => run('retries/retry', { service, subject, sequences: [sequence] }, describeRetry);
  return (
    <tr>
      <th scope="row">
        <ServiceName of={item} />
      </th>
      <td class="mono">
        <a href={href('find', { subject, sequence })}>
          {subject} #{sequence}
        </a>
      </td>
      <KeyCell value={key} />
      <td class="wrap line">
        {deadLetterBy !== undefined && <Tag tone="warning">Given up by {deadLetterBy}</Tag>}
        <span class="clamp small">{error}</span>
      </td>
      <td class="num" data-label="Failures">
        {formatNumber(failures)}
      </td>
      <td data-label="Next try">{formatDue(retryAt)}</td>
      {!info.readOnly && (
        <td class="num">
          <button class="quiet" aria-label={`Retry ${name}`} onClick={retry}>
            Retry
          </button>
          <button class="quiet" aria-label={`Dead-letter ${name}`} onClick={() => confirm(createGiveUpAction(item))}>
            Dead-letter…
          </button>
        </td>
      )}
    </tr>
  );
}

export const describeRetry = (done: number): string =>
  done === 0 ? 'Nothing is left to retry.' : `${formatCount(done, 'event')} will be retried now.`;

const givingUp = {
  isDestructive: true,
  route: 'retries/dead-letter',
  describeResult: (done: number) => `${formatCount(done, 'event')} will be dead-lettered.`,
};

export function createGiveUpAction(event: Pick<RetryItem, 'service' | 'subject' | 'sequence'>): Action {
  const { service, subject, sequence } = event;
  return {
    ...givingUp,
    title: `Dead-letter event ${sequence} of ${subject} in ${service}?`,
    content: <p>It gets no further attempt. You can replay its dead letter later.</p>,
    confirmLabel: 'Dead-letter 1',
    body: () => ({ service, subject, sequences: [sequence] }),
  };
}
