import type { VNode } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { DeadLetterReplayOutcome } from '../../admin/api/dead-letters.js';
import type { Overview } from '../../admin/api/overview.js';
import type { DashboardInfo } from '../server/api-types.js';
import { ActionDialog } from './action-dialog.js';
import { post } from './api.js';
import type { Query } from './api.js';
import { Empty, Loaded } from './components.js';
import { DeadLettersScreen } from './dead-letters.js';
import { FindScreen } from './find.js';
import { capitalize, formatNumber, formatOutcome, formatTime, timeZone } from './format.js';
import { href, useLocation } from './location.js';
import { OverviewScreen } from './overview.js';
import { mayHoldDeadLetters } from './queue.js';
import { SchedulesScreen } from './schedules.js';
import { SessionContext } from './session.js';
import type { Action, Session } from './session.js';
import { SubscriptionScreen } from './subscription.js';
import { recordSamples } from './trend.js';
import { RefreshContext, useResource } from './use-resource.js';
import { WaitingScreen } from './waiting.js';

const screens = [
  { path: '', title: 'Overview', Screen: OverviewScreen },
  { path: 'dead-letters', title: 'Dead letters', Screen: DeadLettersScreen, getCount: countDeadLetters },
  { path: 'waiting', title: 'Waiting', Screen: WaitingScreen, getCount: countWaiting },
  { path: 'schedules', title: 'Schedules', Screen: SchedulesScreen },
  { path: 'find', title: 'Find', Screen: FindScreen },
];
const subscriptionScreen = { path: 'subscription', title: 'Subscription', Screen: SubscriptionScreen };

export function App(): VNode {
  const info = useResource<DashboardInfo>('info', {}, { polls: false });
  const [isRefreshing, setRefreshing] = useState(true);
  const [revision, setRevision] = useState(0);
  const refresh = useMemo(() => ({ isRefreshing, revision }), [isRefreshing, revision]);
  const reloadAll = (): void => setRevision((count) => count + 1);
  return (
    <Loaded resource={info} name="The dashboard">
      {(data) => (
        <RefreshContext.Provider value={refresh}>
          <Shell
            info={data}
            isRefreshing={isRefreshing}
            onToggleRefresh={() => {
              setRefreshing(!isRefreshing);
              if (!isRefreshing) reloadAll();
            }}
            onActed={reloadAll}
          />
        </RefreshContext.Provider>
      )}
    </Loaded>
  );
}

interface ShellProps {
  info: DashboardInfo;
  isRefreshing: boolean;
  onToggleRefresh: () => void;
  onActed: () => void;
}

function Shell({ info, isRefreshing, onToggleRefresh, onActed }: ShellProps): VNode {
  const { screen, filters } = useLocation();
  const overview = useResource<Overview>('overview');
  const [action, setAction] = useState<Action>();
  const [notice, setShownNotice] = useState<{ text: string; outcomeQuery: Query | undefined }>();
  const setNotice = (text: string | undefined, outcomeQuery?: Query): void =>
    setShownNotice(text === undefined ? undefined : { text, outcomeQuery });
  const main = useRef<HTMLElement>(null);
  const running = useRef(new Set<string>()).current;
  const current = [...screens, subscriptionScreen].find(({ path }) => path === screen);
  if (overview.data !== undefined) recordSamples(overview.data);

  useEffect(() => {
    document.title = [current?.title, info.label, 'nestjs-stan'].filter(Boolean).join(' · ');
    setNotice(undefined);
  }, [screen]);

  // A link or button disappears with its row or screen, and the keyboard must not have to start at the top again.
  useEffect(() => {
    if (action === undefined && notice !== undefined && document.activeElement === document.body)
      main.current?.focus({ preventScroll: true });
  });

  const finish = (result: string | undefined, outcomeQuery?: Query): void => {
    setAction(undefined);
    setNotice(result, outcomeQuery);
    onActed();
  };
  const session: Session = {
    info,
    overview,
    confirm: setAction,
    notify: setNotice,
    run(route, body, describeResult) {
      const key = JSON.stringify([route, body]);
      if (running.has(key)) return;
      running.add(key);
      void post(route, body)
        .then(
          ({ done, warnings = [] }) => finish([describeResult(done), ...warnings.map(capitalize)].join(' ')),
          (error: unknown) => finish(`Failed: ${(error as Error).message}`),
        )
        .finally(() => running.delete(key));
    },
  };

  return (
    <SessionContext.Provider value={session}>
      <header class="top row">
        <span class="brand" title={`Version ${info.version}`}>
          nestjs-stan
        </span>
        {info.label !== null && <span class="label">{info.label}</span>}
        <nav aria-label="Screens">
          {screens.map(({ path, title, getCount }) => {
            const count = overview.data === undefined ? undefined : getCount?.(overview.data);
            return (
              <a href={href(path)} aria-current={path === screen ? 'page' : undefined} key={path}>
                {title} {count !== undefined && <span class="count">{count}</span>}
              </a>
            );
          })}
        </nav>
        <div class="status row small">
          <span class={overview.error === undefined ? 'dim' : 'bad'}>
            {info.driver === 'stan' ? 'NATS Streaming' : 'JetStream'}
            {overview.data !== undefined &&
              ` · ${overview.error === undefined ? 'updated' : 'not updated since'} ${formatTime(overview.data.at)} ${timeZone}`}
          </span>
          <button class="quiet" onClick={onToggleRefresh}>
            {isRefreshing ? 'Stop refreshing' : 'Resume refreshing'}
          </button>
          {info.readOnly && (
            <span class="tag" title="Enable actions with --allow-writes, or with readOnly: false">
              Read-only
            </span>
          )}
          <span class="cut user">{info.user}</span>
        </div>
      </header>
      <main ref={main} tabIndex={-1} onClickCapture={ignoreSecondClick}>
        {current === undefined ? <Empty title="There is no such screen" /> : <current.Screen filters={filters} />}
        <div role="status" class="notice">
          {notice !== undefined && (
            <div class="row">
              <p class="grow">
                {notice.text} {notice.outcomeQuery !== undefined && <ReplayOutcome query={notice.outcomeQuery} />}
              </p>
              <button onClick={() => setNotice(undefined)}>Dismiss</button>
            </div>
          )}
        </div>
      </main>
      {action !== undefined && <ActionDialog action={action} onClose={finish} />}
    </SessionContext.Provider>
  );
}

/** An action may be over before the second click of a double click, which would then hit the button of another row. */
function ignoreSecondClick(event: MouseEvent): void {
  if (event.detail > 1 && (event.target as Element).closest('td button') !== null) event.stopPropagation();
}

function ReplayOutcome({ query }: { query: Query }): VNode {
  const isOver = useRef(false);
  const options = { everyMs: 1_000, isHeld: () => isOver.current };
  const { data } = useResource<DeadLetterReplayOutcome>('dead-letters/outcome', query, options);
  isOver.current = data?.pending === 0;
  return <b>{data !== undefined && formatOutcome(data)}</b>;
}

function countDeadLetters({ deadLetters, unavailable }: Overview): string | undefined {
  const isIncomplete = deadLetters.some(({ partial }) => partial) || unavailable.some(mayHoldDeadLetters);
  return formatBadge(
    deadLetters.map(({ open }) => open),
    isIncomplete,
  );
}

function countWaiting({ waiting, subscriptions, unavailable }: Overview): string | undefined {
  const isIncomplete = unavailable.some(({ source }) => ['broker', 'store', 'parked', 'delayed'].includes(source));
  const failed = subscriptions.map(({ failing = 0 }) => failing);
  return formatBadge([...Object.values(waiting), ...failed], isIncomplete);
}

function formatBadge(counts: readonly number[], isIncomplete: boolean): string | undefined {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return isIncomplete ? '?' : undefined;
  return formatNumber(total) + (isIncomplete ? '+' : '');
}
