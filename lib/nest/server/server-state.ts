import { distinct, ReplaySubject } from 'rxjs';
import type { Observable } from 'rxjs';

import type { Driver } from '../../core/driver/driver.js';
import { getQueriedCluster, serveFailingEvents } from '../../core/instances/instance-query.js';
import type { RunningInstance } from '../../core/instances/instance-query.js';
import { getMetricsHooks } from '../../core/observe/metrics-hooks.js';
import type { RequestListener } from '../../core/observe/metrics-hooks.js';
import type { ServiceState, StateSource } from '../../core/observe/service-state.js';
import type { ResolvedServerOptions, StanLagSource } from '../../core/options/server-and-client.js';
import type { SubscriptionLag } from '../../core/reports/channel-info.js';
import { withoutDuplicates } from '../../core/reports/problems.js';
import type { Problem } from '../../core/reports/problems.js';
import { hideInternals } from '../../core/util/hide-internals.js';
import type { ServerEvents } from '../listeners/server-events.js';
import { describeInstance } from '../subscriptions/describe-instance.js';
import type { Subscriptions } from '../subscriptions/subscriptions.js';
import type { ServerRegistration } from './server-registration.js';

/**
 * What health, the metrics and `doctor` read from a server. It also identifies the server: monitoring agents wrap providers
 * in a Proxy, so two references to one `ServerStan` may differ, but they have the same state.
 */
export class ServerState<Server extends { readonly serverState: object }> implements StateSource {
  static {
    hideInternals(this.prototype);
  }

  readonly options: ResolvedServerOptions;
  readonly requestListeners = new Set<RequestListener>();
  private readonly foundServers = new ReplaySubject<Server>();
  /** Emits each of the app's other servers once, when this server starts. */
  readonly otherServers: Observable<Server> = this.foundServers.pipe(distinct(({ serverState }) => serverState));
  private readonly problemSources: ProblemSource[] = [this];

  constructor(
    private readonly registration: ServerRegistration,
    private readonly events: ServerEvents,
    private readonly getSubscriptions: () => Subscriptions | undefined,
  ) {
    this.options = registration.options;
    const metrics = getMetricsHooks(this.options.telemetry);
    metrics?.stateSources.add(this);
    if (metrics !== undefined) this.requestListeners.add(metrics.onRequest);
  }

  /** False for a service that only publishes, whose server does not connect. */
  isUsed(): boolean {
    return this.registration.isUsed();
  }

  addOtherServers(servers: readonly Server[]): void {
    for (const server of servers) this.foundServers.next(server);
  }

  /** Adds the client or the outbox of the service, whose problems the server reports with its own. */
  addProblemSource(source: ProblemSource): void {
    this.problemSources.push(source);
  }

  listProblems(): readonly Problem[] {
    if (this.options.publishOnly) return [];
    return [
      ...this.registration.checkSetup(),
      ...(this.getSubscriptions()?.listProblems() ?? []),
      ...this.events.lostEvents.listProblems(),
    ];
  }

  /** Everything that makes the health of the service `degraded`, except its lag. */
  listServiceProblems(): Problem[] {
    return withoutDuplicates(this.problemSources.flatMap((source) => source.listProblems()));
  }

  readState(): ServiceState {
    return { problems: this.listServiceProblems(), handlers: this.getSubscriptions()?.listHandlerStates() ?? [] };
  }

  /** The server of a service that only publishes has no connection, so it replies to `doctor` on that of the client. */
  servePublisherReports(clientDriver: Driver): void {
    if (this.isUsed()) return;
    const { connection, service = '' } = this.options;
    const describe = (): RunningInstance | undefined => {
      // The client may have connected before Nest registered the handlers.
      if (this.isUsed()) return undefined;
      const { clientId, problems = [] } = describeInstance(this.options, [], this.listServiceProblems());
      if (problems.length === 0) return undefined;
      return { clientId, services: [], problems: problems.map((problem) => ({ ...problem, service })) };
    };
    serveFailingEvents(clientDriver, getQueriedCluster(connection), describe, () => []);
  }

  /** The source that is checked for lost events. */
  get lagSource(): StanLagSource | undefined {
    return this.events.lagSource;
  }

  /** Has no effect if the option `lag` is set. */
  setLagSource(source: StanLagSource): void {
    this.events.lagSource ??= source;
  }

  /** Reports any lost events that the metrics have found while reading the lag. Each loss is reported once. */
  reportLag(lag: SubscriptionLag): void {
    this.events.lostEvents.observe(lag);
  }
}

interface ProblemSource {
  listProblems(): readonly Problem[];
}
