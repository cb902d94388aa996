import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DeadLetterSummary } from '../../admin/api/dead-letters.js';
import type { EventPage, EventSearchResult } from '../../admin/api/events.js';
import { Empty, handleSubmit, Loaded, Tag, Unavailable } from './components.js';
import type { Tone } from './components.js';
import { capitalize, formatBytes, formatCount, formatError, formatList, formatTime } from './format.js';
import { FoundEventCard } from './found-event.js';
import { href, navigate } from './location.js';
import type { Filters } from './location.js';
import { useSession } from './session.js';
import { useResource } from './use-resource.js';

const selectors = {
  id: ['Event id', 'ord_88412'],
  key: ['Key', 'customer-5521'],
  where: ['Payload field', 'customer.name=Ann'],
  sequence: ['Sequence', '88412'],
} as const;

type Selector = keyof typeof selectors;
type Result = EventPage & Partial<EventSearchResult>;

const periods = { '': 'Any time', '1h': 'The last hour', '1d': 'The last day', '7d': 'The last week' };

export function FindScreen({ filters }: { filters: Filters }): VNode {
  const { info, overview } = useSession();
  const names = (Object.keys(selectors) as Selector[]).filter(
    (name) => info.payloads || name === 'id' || name === 'sequence',
  );
  const { subject, since, cursor } = filters;
  const selector = names.find((name) => filters[name] !== undefined) ?? 'id';
  const query = { subject, [selector]: filters[selector], since };
  // A subject may contain a comma, but no space.
  const subjects = subject?.split(/,?\s+/).filter(Boolean) ?? [];
  const isComplete = filters[selector] !== undefined;
  const lacksSubject = selector === 'sequence' && subjects.length !== 1;
  const [route, scope] =
    subjects.length === 1
      ? (['events', { subject: subjects[0], order: 'newest', cursor, limit: 20 }] as const)
      : (['search', { subject: undefined, subjects: subjects.join(' ') }] as const);
  const result = useResource<Result>(
    isComplete && !lacksSubject ? route : undefined,
    { ...query, ...scope },
    { polls: false },
  );

  // The fields follow the URL, and keep what the user types while the page refreshes.
  const fromUrl = {
    subject: subject ?? '',
    by: selector as string,
    value: filters[selector] ?? '',
    since: since ?? '',
  };
  const [fields, setFields] = useState(fromUrl);
  useEffect(() => setFields(fromUrl), [href('find', query)]);
  const bind = (name: keyof typeof fields) => ({
    name,
    value: fields[name],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => {
      const { value } = currentTarget;
      setFields((last) => ({ ...last, [name]: value }));
    },
  });
  const search = handleSubmit(({ by = 'id', value, ...given }) => {
    const next = { subject: given['subject'], [by]: value, since: given['since'] };
    if (href('find', next) === location.hash) result.reload();
    else navigate('find', next);
  });

  return (
    <>
      <h1>Find an event</h1>
      <form class="card pad row" role="search" onSubmit={search}>
        <label>
          Subjects
          <input {...bind('subject')} class="wide mono" list="subjects" autocomplete="off" placeholder="All subjects" />
        </label>
        <datalist id="subjects">
          {[...new Set(overview.data?.subscriptions.map((row) => row.subject))].sort().map((name) => (
            <option value={name} key={name} />
          ))}
        </datalist>
        <label>
          By
          <select {...bind('by')}>
            {names.map((name) => (
              <option value={name} key={name}>
                {selectors[name][0]}
              </option>
            ))}
          </select>
        </label>
        <label class="grow title">
          Value
          <input {...bind('value')} class="mono" placeholder={selectors[fields.by as Selector][1]} required />
        </label>
        <label>
          Within
          <select {...bind('since')}>
            {Object.entries({ ...(since && { [since]: `The last ${since}` }), ...periods }).map(([value, label]) => (
              <option value={value} key={value}>
                {label}
              </option>
            ))}
          </select>
        </label>
        <button class="primary">Find</button>
      </form>
      {lacksSubject ? (
        <Empty title="A search by sequence needs exactly one subject">Each stream numbers its own events.</Empty>
      ) : isComplete ? (
        <Loaded resource={result} name="The search result">
          {(page) => (
            <Results
              page={page}
              nextHref={href('find', { ...query, cursor: page.next })}
              deadLetter={filters['deadLetter']}
            />
          )}
        </Loaded>
      ) : (
        <Empty title="Follow one event across services">
          See which services have handled it, which are failing on it, and whether it is still waiting to be published.
          Separate several subjects with spaces, or leave the field empty to search them all.
        </Empty>
      )}
    </>
  );
}

interface ResultsProps {
  page: Result;
  nextHref: string;
  /** The sequence of the dead letter whose link led here. */
  deadLetter: string | undefined;
}

function Results({ page, nextHref, deadLetter }: ResultsProps): VNode {
  const { info } = useSession();
  const {
    items,
    outbox,
    delayed,
    deadLetters: expired = [],
    searched,
    unreadable,
    unavailable,
    warnings,
    next,
    subjects,
  } = page;
  const count = items.length + outbox.length + delayed.length + expired.length;
  const isAvailable = (...sources: string[]): boolean => !unavailable.some(({ source }) => sources.includes(source));
  const sources = [
    // A lookup by sequence counts nothing as searched.
    formatCount(Math.max(searched, items.length), 'stored event') +
      (subjects === undefined ? '' : ` on ${formatCount(subjects.length, 'subject')}`) +
      (unreadable > 0 ? ` (${unreadable} not JSON)` : ''),
    ...(info.stores > 0 && isAvailable('store') ? ['the outbox'] : []),
    ...(info.driver === 'jetstream' && isAvailable('broker', 'delayed') ? ['delayed events'] : []),
  ];
  const isPartial = next !== undefined || unavailable.length > 0;
  const isUnrelated =
    deadLetter !== undefined &&
    items.some(({ deadLetters }) => !deadLetters.some(({ sequence }) => String(sequence) === deadLetter));
  return (
    <>
      <p class="dim small" role="status">
        {count === 0 ? 'No matches' : formatCount(count, 'match', 'matches')}
        {isPartial && ' so far'}
        {subjects !== undefined && items.length > 1 && ', oldest first'}. Searched {formatList(sources)}.
      </p>
      <Unavailable sources={unavailable} />
      {warnings.map((warning) => (
        <p class="note warning" key={warning}>
          {capitalize(warning)}
        </p>
      ))}
      {isUnrelated && (
        <p class="note warning">
          This may not be the event of dead letter {deadLetter}: a recreated stream reuses sequences.
        </p>
      )}
      {items.map((event) => (
        <FoundEventCard event={event} key={`${event.subject} ${event.sequence}`} />
      ))}
      {expired.map((item) => (
        <ExpiredEvent deadLetter={item} key={`${item.queue} ${item.sequence}`} />
      ))}
      {outbox.map((item) => (
        <Unpublished
          item={item}
          tone={item.state === 'refused' ? 'error' : 'waiting'}
          label={`In the outbox of ${item.service}`}
          key={`${item.subject} ${item.id}`}
        />
      ))}
      {delayed.map((item) => (
        <Unpublished item={item} tone="waiting" label="Delayed" key={`${item.subject} ${item.id}`} />
      ))}
      {next !== undefined && (
        <p>
          <a class="button" href={nextHref}>
            Search older events
          </a>
        </p>
      )}
    </>
  );
}

function ExpiredEvent({ deadLetter }: { deadLetter: DeadLetterSummary }): VNode {
  const { subject, eventSequence, service, queue, sequence, failedAt, error } = deadLetter;
  return (
    <div class="card pad row">
      <h2>
        <code>{subject}</code> #{eventSequence}
      </h2>
      <Tag tone="error">Dead letter of {service}</Tag>
      <span class="grow title clamp dim small">
        The event has expired from its stream. It failed at {formatTime(failedAt)} with {formatError(error)}
      </span>
      <a class="button quiet" href={href('dead-letters', { service, queue, sequence })}>
        Open {sequence}
      </a>
    </div>
  );
}

interface UnpublishedProps {
  item: Pick<EventPage['outbox'][number], 'subject' | 'bytes' | 'dueAt' | 'error'> & { service?: string | undefined };
  tone: Tone;
  label: string;
}

function Unpublished({ item: { service, subject, bytes, dueAt, error }, tone, label }: UnpublishedProps): VNode {
  return (
    <div class="card pad row">
      <h2>
        <code>{subject}</code>
      </h2>
      <Tag tone={tone}>{label}</Tag>
      <span class="grow title dim small">
        not published yet{dueAt !== undefined && `, due at ${formatTime(dueAt)}`}
        {error !== undefined && `: ${error}`} · {formatBytes(bytes)}
      </span>
      <a class="button quiet" href={href('waiting', { service, subject })}>
        {dueAt === undefined ? 'Open outbox' : 'Open delayed events'}
      </a>
    </div>
  );
}
