import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import type { DeadLetterDetails, DeadLetterGroup, DeadLetterPage } from '../../admin/api/dead-letters.js';
import type { Overview } from '../../admin/api/overview.js';
import { covers } from '../../core/options/subject-patterns.js';
import { Empty, FilterInput, handleSubmit, Loaded, Unavailable } from './components.js';
import { DeadLetterList } from './dead-letter-list.js';
import { capitalize, formatAgo, formatCount, formatNumber } from './format.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { getQueueName, listQueues, mayHoldDeadLetters, otherGroup } from './queue.js';
import type { Queue } from './queue.js';
import { useSession } from './session.js';
import { useResource } from './use-resource.js';
import { useStableOrder } from './use-stable-order.js';

export function DeadLettersScreen({ filters }: { filters: Filters }): VNode {
  const { overview, info } = useSession();
  const queues = listQueues(overview.data?.deadLetters ?? []);
  const queue = useQueue(queues, filters);
  const { state, q } = filters;
  const show = (changes: Filters): void => navigate('dead-letters', { ...queue, state, q, ...changes });
  const searchLabel = info.payloads ? 'Search errors and payloads' : 'Search errors';
  const selected = queues.find((other) => other.service === queue?.service && other.queue === queue?.queue);
  return (
    <>
      <div class="row">
        <h1>Dead letters</h1>
        {queue !== undefined && (
          <>
            <select
              aria-label="Service"
              onChange={({ currentTarget }) => {
                const chosen = queues[currentTarget.selectedIndex];
                if (chosen !== undefined)
                  navigate('dead-letters', { service: chosen.service, queue: chosen.queue, state, q });
              }}
            >
              {queues.map((other) => (
                <option selected={other === selected} key={getQueueName(other)}>
                  {getQueueName(other)} ({formatNumber(other.open)})
                </option>
              ))}
              {selected === undefined && <option selected>{queue.queue ?? queue.service}</option>}
            </select>
            <select
              aria-label="State"
              value={state ?? 'open'}
              onChange={({ currentTarget: { value } }) => show({ state: value === 'open' ? undefined : value })}
            >
              {['open', 'replayed', 'dropped', 'all'].map((value) => (
                <option value={value} key={value}>
                  {capitalize(value)}
                </option>
              ))}
            </select>
            <form class="end" role="search" onSubmit={handleSubmit(show)}>
              <FilterInput name="q" label={searchLabel} value={q} isSearch />
            </form>
          </>
        )}
      </div>
      {queue === undefined ? (
        <Loaded resource={overview} name="Dead letters">
          {(data) => <NoQueue overview={data} />}
        </Loaded>
      ) : (
        <QueueView queue={queue} filters={filters} key={getQueueName(queue)} />
      )}
    </>
  );
}

/** The queue that the URL names, or else the fullest. It stays selected when the counts change. */
function useQueue(queues: ReturnType<typeof listQueues>, { service, queue }: Filters): Queue | undefined {
  const fullest = useRef<Queue | undefined>(undefined);
  if ((service ?? queue) !== undefined) return { service, queue };
  fullest.current ??= queues.toSorted((a, b) => b.open - a.open)[0];
  return fullest.current && { service: fullest.current.service, queue: fullest.current.queue };
}

function NoQueue({ overview }: { overview: Overview }): VNode {
  const sources = overview.unavailable.filter(mayHoldDeadLetters);
  if (sources.length > 0) return <Unavailable sources={sources} />;
  return (
    <div class="card">
      <Empty title="No dead letters">An event appears here when its handler has failed permanently.</Empty>
    </div>
  );
}

function QueueView({ queue, filters }: { queue: Queue; filters: Filters }): VNode {
  const { state = 'open', q, sequence } = filters;
  const groups = useResource<DeadLetterPage<DeadLetterGroup>>(state === 'open' ? 'dead-letters/groups' : undefined, {
    ...queue,
    limit: 200,
  });
  // A full page is followed only by the group "other".
  const cursor = groups.data?.next;
  const rest = useResource<DeadLetterPage<DeadLetterGroup>>(cursor && 'dead-letters/groups', { ...queue, cursor });
  const linked = useResource<DeadLetterDetails>(
    sequence === undefined ? undefined : 'dead-letters/entry',
    { ...queue, queue: filters['in'] ?? queue.queue, sequence },
    { polls: 'untilLoaded' },
  );
  const lastGroup = useRef<string | undefined>(undefined);
  if (state !== 'open') return <DeadLetterList queue={queue} filters={filters} linked={linked} />;
  return (
    <Loaded resource={groups} name="Dead letters">
      {({ items: largest, partial }) => {
        const items = [...largest, ...(rest.data?.items ?? [])];
        const unlisted = linked.data?.state === 'open' ? otherGroup : undefined;
        const named = filters['group'] ?? sequence;
        // Each queue of a service has its own groups and sequences.
        const home = filters['in'] ?? linked.data?.queue;
        const candidates = items.filter((group) => group.queue === (home ?? group.queue));
        const covered = candidates.filter(
          (group) => filters['subject'] === undefined || covers(filters['subject'], group.subject),
        );
        // A link selects only what it names, since the buttons act on the selection.
        const wanted = [filters['group'] ?? linked.data?.group, filters['group'] ?? unlisted];
        const [selected] =
          named === undefined
            ? [...covered.filter((group) => toKey(group) === lastGroup.current), ...covered]
            : wanted.flatMap((id) => candidates.filter((group) => group.id === id));
        const isGone =
          selected === undefined &&
          q === undefined &&
          sequence === undefined &&
          (named ?? filters['subject']) !== undefined;
        const group = q === undefined ? selected : undefined;
        lastGroup.current = selected && toKey(selected);
        const list = isGone ? (
          <div class="card">
            <Empty title={`This ${named === undefined ? 'subject' : 'cause'} has no open dead letters`}>
              They were replayed or dropped, or have expired.
            </Empty>
          </div>
        ) : (
          <DeadLetterList queue={queue} group={group} filters={filters} linked={linked} />
        );
        return (
          <>
            {partial && <p class="note warning">Not all dead letters have been read, so counts may be too low.</p>}
            {items.length > 0 ? (
              <div class="split">
                <Causes queue={queue} groups={items} selected={group} />
                {list}
              </div>
            ) : (
              !partial && list
            )}
          </>
        );
      }}
    </Loaded>
  );
}

const toKey = ({ queue, id }: Pick<DeadLetterGroup, 'queue' | 'id'>): string => `${queue} ${id}`;

interface CausesProps {
  queue: Queue;
  groups: readonly DeadLetterGroup[];
  selected: DeadLetterGroup | undefined;
}

function Causes({ queue, groups, selected }: CausesProps): VNode {
  const list = useRef<HTMLUListElement>(null);
  return (
    <section class="card" aria-labelledby="causes">
      <h2 id="causes" class="head">
        {groups.some(({ id }) => id === otherGroup)
          ? `More than ${formatCount(groups.length - 1, 'cause')}`
          : formatCount(groups.length, 'cause')}
      </h2>
      <ul class="groups" ref={list}>
        {useStableOrder(list, groups, toKey).map(({ id, queue: home, error, open, subject, lastAt }) => (
          <li key={toKey({ id, queue: home })}>
            <a
              href={href('dead-letters', { ...queue, in: home, group: id })}
              aria-current={(id === selected?.id && home === selected.queue) || undefined}
            >
              <span class="row">
                <b class="grow cut">{error.name}</b>
                <b>{formatNumber(open)}</b>
              </span>
              <span class="clamp small">{error.cause ?? error.message}</span>
              <span class="row dim small">
                <code class="grow cut">{subject}</code>
                last {formatAgo(lastAt)}
              </span>
            </a>
          </li>
        ))}
      </ul>
    </section>
  );
}
