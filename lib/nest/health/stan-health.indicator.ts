import type { Observable, Subscription } from 'rxjs';

import type { StanStatus } from '../../core/driver/driver.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { assertObjectIfSet } from '../../core/options/read-options.js';
import { summarizeProblem } from '../../core/reports/problems.js';
import type { Problem } from '../../core/reports/problems.js';
import type { StanOutbox } from '../stan-outbox.js';
import { checkLag, parseLagRules } from './lag-health.js';
import type { HealthLagOptions, HealthSubscription, LagHealth, LagRules, SubscribedSource } from './lag-health.js';
import { createHealthCheckError, dropsDegraded, needsErrorIfDown } from './terminus.js';

// Symbols cannot clash with the members of a subclass.
const throwsIfDown = Symbol('throwsIfDown');
const readConnectionHealth = Symbol('readConnectionHealth');

/**
 * A health indicator for @nestjs/terminus: `up` only while each session is open, its transport is connected and every
 * subscription is active; otherwise `down`. It opens no connection itself, but a check makes a client connect that was
 * created with `new` and would otherwise wait for its first event.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor
 * @example
 * ```ts
 * const stan = app.get(StanHealthIndicator); // or inject it
 * await app.get(HealthCheckService).check([() => stan.check('stan')]);
 * ```
 * @publicApi
 */
export class StanHealthIndicator {
  private readonly latest = new Map<string, StanStatus>();
  private readonly subscriptions: Subscription[] = [];
  private readonly lag: LagRules | undefined;
  private readonly sources: Readonly<Record<string, StanHealthSource>>;
  private readonly outbox: StanOutbox | undefined;
  private readonly servers: readonly SubscribedSource[];
  /** Sources that have not started connecting. */
  private readonly idle = new Set<StanHealthSource>();
  /** The connections to other clusters, by their name in the result. */
  private readonly others = new Map<string, { readonly source: StanHealthSource; status?: StanStatus }>();
  private hasOldTerminus: boolean | undefined;
  private readonly [throwsIfDown] = needsErrorIfDown();

  /** @param sources - the connections to monitor, by their name in the result */
  constructor(sources: Readonly<Record<string, StanHealthSource>>, options: StanHealthOptions = {}) {
    assertObjectIfSet(options, owner);
    const { lag, outbox } = options;
    // Nest passes no argument if the class is listed in `providers`.
    if ((sources as object | undefined) === undefined)
      throw new InvalidOptionError('sources', sourcesExpected, sources, { owner });
    this.lag = lag === undefined ? undefined : parseLagRules(lag);
    this.sources = sources;
    this.outbox = outbox?.isEnabled === true ? outbox : undefined;
    this.servers = Object.values(sources).filter(isSubscribed);
    for (const [name, source] of Object.entries(sources)) {
      if (reservedNames.has(name))
        throw new InvalidOptionError(`sources.${name}`, `another name than ${[...reservedNames].join(', ')}`, name, {
          owner,
        });
      this.latest.set(name, 'connecting');
      this.idle.add(source);
      const onStatus = (status: StanStatus): void => {
        this.latest.set(name, status);
        this.idle.delete(source);
      };
      this.subscriptions.push(source.status.subscribe(onStatus));
    }
  }

  /**
   * Checks only the connections: `HealthCheckService.check([() => stan.isHealthy('stan')])`. Use it for readiness only:
   * in a liveness probe it would restart every pod while the broker is down. In an app with Terminus 10, it throws
   * if the result is `down`, as that version requires.
   */
  isHealthy<Key extends string = 'stan'>(
    key: Key = 'stan' as Key,
  ): Record<Key, { status: 'up' | 'down'; [connection: string]: string }> {
    const results = this[readConnectionHealth](key);
    if (this[throwsIfDown] && results[key].status === 'down') throw createHealthCheckError(results);
    return results;
  }

  private [readConnectionHealth]<Key extends string>(
    key: Key,
  ): Record<Key, { status: 'up' | 'down'; [connection: string]: string }> {
    for (const source of this.idle) source.onApplicationBootstrap?.();
    const used = [...this.latest].filter(([name]) => needsConnection(this.sources[name]));
    const connections = Object.fromEntries(used);
    const isUp = used.every(([, status]) => status === 'connected');
    const result = { ...connections, status: isUp ? 'up' : 'down' } as const;
    return { [key]: result } as unknown as Record<Key, { status: 'up' | 'down'; [connection: string]: string }>;
  }

  /**
   * Checks the connections, their problems and, with the option `lag`, the lag of the subscriptions. Use it for
   * readiness only: in a liveness probe a backlog would restart every replica at once, and grow with each restart.
   * It rejects only in an app with Terminus 10, for a `down` result, which is then in the error's `causes`.
   * If the monitoring port does not respond, the result is `degraded`. `Status` exists for Terminus 11,
   * whose types allow only `up` and `down`. That version drops a `degraded` result, so in an app that has it, the result is
   * repeated as `up` under `<key>Degraded`.
   */
  async check<Key extends string = 'stan', Status extends StanHealthStatus = StanHealthStatus>(
    key: Key = 'stan' as Key,
  ): Promise<Record<Key, StanHealthResult<Status>>> {
    const { status, ...connections } = (
      this[throwsIfDown] ? this[readConnectionHealth]('stan') : this.isHealthy('stan')
    ).stan;
    const { status: lagStatus, ...lagDetails } =
      this.lag === undefined ? noLag : await checkLag(this.lag, this.lag.subscriptions ?? this.subscribed());
    const others = [...this.others].filter(([, { source, status }]) => status !== 'closed' && needsConnection(source));
    const sources = { ...this.sources, ...Object.fromEntries(others.map(([name, { source }]) => [name, source])) };
    const openGaps = Object.values(sources)
      .filter(isSubscribed)
      .reduce((sum, server) => sum + (server.openGapCount?.() ?? 0), 0);
    // An outbox exists to accept requests while the broker is down, so a lost connection must not turn them away.
    const isOutageTolerated =
      status === 'down' &&
      this.outbox !== undefined &&
      Object.values(connections).every((state) => state === 'connected' || state === 'reconnecting');
    const problems = [
      ...(isOutageTolerated ? ['the connection to the broker is lost; new events wait in the outbox'] : []),
      ...others.flatMap(([name, { status = 'connecting' }]) =>
        status === 'connected' ? [] : `the connection "${name}" to another cluster is ${status}`,
      ),
      ...summarizeProblems('outbox', this.outbox),
      // A server and its client report the same problem while the broker is down.
      ...new Set(Object.entries(sources).flatMap(([name, source]) => summarizeProblems(name, source))),
    ];
    const live = lagStatus === 'up' && (openGaps > 0 || problems.length > 0) ? 'degraded' : lagStatus;
    const result = {
      ...(problems.length > 0 && { problems: truncateProblems(problems) }),
      ...connections,
      ...Object.fromEntries(others.map(([name, { status = 'connecting' }]) => [name, status])),
      ...lagDetails,
      ...(openGaps > 0 && { openGaps }),
      status: status === 'down' && !isOutageTolerated ? 'down' : live,
    };
    const results = { [key]: result } as unknown as Record<Key, StanHealthResult<Status>>;
    if (this[throwsIfDown] && result.status === 'down') throw createHealthCheckError(results);
    if (result.status !== 'degraded' || !(this.hasOldTerminus ??= dropsDegraded())) return results;
    // Terminus reads the entries. A controller that returns the result itself sends it without the copy.
    const withCopy = { ...results, [`${key}Degraded`]: { ...result, status: 'up' } };
    return Object.defineProperty(withCopy, 'toJSON', { value: () => results });
  }

  /**
   * Adds the server of another cluster to `check()`. Its outage is only `degraded`, since the first cluster is still
   * served. @internal
   */
  addOtherServer(source: StanHealthSource): void {
    const other: { readonly source: StanHealthSource; status?: StanStatus } = { source };
    this.others.set(`server_${this.others.size + 2}`, other);
    this.subscriptions.push(source.status.subscribe((status) => (other.status = status)));
  }

  /** Unsubscribes from the sources. */
  close(): void {
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  private subscribed(): readonly HealthSubscription[] {
    return this.servers.flatMap((server) => server.load());
  }
}

/** `problems()` decides whether there are any, since a subclass or a mock may replace it. Its text is never shown. */
function summarizeProblems(name: string, source: Omit<StanHealthSource, 'status'> & ProblemRecords = {}): string[] {
  const texts = source.problems?.() ?? [];
  if (texts.length === 0) return [];
  const records: unknown = (source.serverState ?? source.clientConnector ?? source).listProblems?.();
  const isComplete = Array.isArray(records) && records.length === texts.length;
  return isComplete ? (records as Problem[]).map(summarizeProblem) : [`see problems() of "${name}"`];
}

/** Probes run every few seconds, and a service may have thousands of handlers. */
function truncateProblems(problems: readonly string[]): readonly string[] {
  const rest = problems.length - maxProblems;
  return rest > 0 ? [...problems.slice(0, maxProblems), `and ${rest} more: see problems() of the server`] : problems;
}

const maxProblems = 20;

interface ProblemRecords {
  listProblems?(): readonly Problem[];
}

/** A connection to monitor: a `ServerStan`, a `ClientStan`, or a Nest app that runs on them. */
export interface StanHealthSource {
  readonly status: Observable<StanStatus>;
  /** Starts connecting. Nest calls it only on clients that are providers. */
  onApplicationBootstrap?(): void;
  /** Why it cannot handle or publish events. */
  problems?(): readonly string[];
  /** Only a `ServerStan` has it. @internal */
  readonly serverState?: { isUsed?(): boolean } & ProblemRecords;
  /** Only a `ClientStan` has it. @internal */
  readonly clientConnector?: ProblemRecords;
}

/**
 * Options of `StanHealthIndicator`.
 * @publicApi
 */
export interface StanHealthOptions {
  /** Makes `check()` include the lag of subscriptions. */
  readonly lag?: HealthLagOptions;
  /**
   * `check()` also reports the problems of this outbox, and is `degraded` instead of `down` while a lost connection is being
   * restored. `StanModule.forRoot()` sets it.
   */
  readonly outbox?: StanOutbox;
}

/**
 * `up`: everything works. `degraded`: events are late or unhandled, or the lag is unknown. `down`: a connection is
 * down.
 * @publicApi
 */
export type StanHealthStatus = 'up' | 'degraded' | 'down';

/**
 * One indicator's part of a health check. `degraded` responds with 200: Terminus 12 shows it, and Terminus 11 shows
 * a copy under `<key>Degraded`.
 * @publicApi
 */
export interface StanHealthResult<Status extends StanHealthStatus = StanHealthStatus> extends LagHealth {
  readonly status: Status;
  /** The state of each connection, under its name. */
  readonly [connection: string]: unknown;
}

const owner = 'StanHealthIndicator';

const sourcesExpected =
  'the connections to watch. With StanModule.forRoot() leave the class out of "providers": the module provides it; without, ' +
  'provide it as { provide: StanHealthIndicator, useFactory: () => new StanHealthIndicator({ server, client }) }';

/** Keys of the result that a source's name would overwrite. */
const reservedNames: ReadonlySet<string> = new Set(['status', 'openGaps', 'lag', 'lagError', 'lagStatus']);

/** False for the server of a service that only publishes. */
function needsConnection(source: StanHealthSource | undefined): boolean {
  return source?.serverState?.isUsed?.() !== false;
}

function isSubscribed(source: StanHealthSource): source is StanHealthSource & SubscribedSource {
  return 'load' in source && typeof source.load === 'function';
}

const noLag = { status: 'up' } as const;
