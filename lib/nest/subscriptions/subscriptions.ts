import { randomUUID } from 'node:crypto';
import pLimit from 'p-limit';

import { attemptLimitMs } from '../../core/cron/cron-publisher.js';
import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import { DeadLetterPublisher } from '../../core/dead-letters/dead-letter-publisher.js';
import type { Driver } from '../../core/driver/driver.js';
import { DrainTimeoutError, StanClosedError } from '../../core/errors/connection.js';
import { describeError } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { resumeCommand } from '../../core/errors/shell-command.js';
import { getQueriedCluster, serveFailingEvents } from '../../core/instances/instance-query.js';
import { broadcastGroup, findGroupPause } from '../../core/instances/pauses.js';
import { LedgerExchange } from '../../core/instances/ledger-exchange.js';
import { formatBackCommand, isSameDurable } from '../../core/instances/moved-durables.js';
import type { StanPause } from '../../core/instances/pauses.js';
import type { RecordedSubscription } from '../../core/instances/subscription-record.js';
import { selectsHandler } from '../../core/instances/throttle-requests.js';
import type { HandlerState } from '../../core/observe/service-state.js';
import { parseSetting } from '../../core/options/parse-settings.js';
import { assertBackoffWithin } from '../../core/options/backoff.js';
import { addressGroup, getServiceOfControl } from '../../core/options/service.js';
import { covers } from '../../core/options/subject-patterns.js';
import { getConfiguredAckWaitMs } from '../../core/options/timeout.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { HandlerTiming } from '../../core/reports/handler-timing.js';
import { describeProblem, ProblemRegistry } from '../../core/reports/problems.js';
import type { Problem } from '../../core/reports/problems.js';
import { isDoneWithin, systemClock } from '../../core/util/clock.js';
import { formatCount } from '../../core/util/format.js';
import { inParallel, subscribeConcurrency } from '../../core/util/in-parallel.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import type { CheckedHandlers } from '../handlers/check-handlers.js';
import { findHandlersWithServiceRecords } from '../handlers/pod-records.js';
import { isPodGroup, ReplayInbox, toReplayGroups } from '../handlers/replay-inbox.js';
import type { ReplayGroup } from '../handlers/replay-inbox.js';
import type { HandlerRunner } from '../handlers/run-handler.js';
import { toSubscriptionIdentity } from '../handlers/subscribable-handler.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';
import { forcedCloseTimeoutMs, recordServerStop } from '../shutdown/drain-budget.js';
import { ControlChannel } from './control-channel.js';
import { CronJobs } from './cron-jobs.js';
import { describeActivity, describeInstance, listAckedReplays } from './describe-instance.js';
import { HandlerFactory } from './handler-factory.js';
import type { HandlerLoad, HandlerSubscription, SubscriptionState } from './handler-subscription.js';
import { Pauses } from './pauses.js';
import type { PauseOptions } from './pauses.js';
import { Startup } from './startup.js';
import { StrandedEvents } from './stranded-events.js';
import { toProblemOwner } from './subscribed.js';
import type { ServerContext } from './subscribed.js';

/** A server's subscriptions to one driver, from `listen()` to `close()`: it subscribes, pauses and drains them. */
export class Subscriptions {
  readonly driver: Driver;
  readonly problems: ProblemRegistry;
  readonly cronJobs: CronJobs;
  readonly factory: HandlerFactory;
  private handlers: ReadonlyMap<SubscribableHandler, HandlerSubscription> = new Map();
  /** Includes the replay inboxes, but no subscription that the server rejected at the start. */
  private readonly open: HandlerSubscription[] = [];
  private readonly publisher: DeadLetterPublisher;
  private readonly control: ControlChannel | undefined;
  private readonly pauses: Pauses;
  private readonly startup: Startup;
  private readonly stranded: StrandedEvents;
  private readonly runId = randomUUID();
  private readonly ledgers: LedgerExchange;
  private lossChecks: PeriodicTask | undefined;
  private stallChecks: PeriodicTask | undefined;
  private announceStop: (() => void) | undefined;
  private draining: Promise<void> | undefined;
  /** Set when the drain has ended; `idle` resolves once no handler runs, which is later if the drain timed out. */
  private drained:
    { readonly tookMs: number; readonly hasTimedOut: boolean; readonly idle: Promise<unknown> } | undefined;

  constructor(
    private readonly context: ServerContext,
    runner: HandlerRunner,
  ) {
    const { driver, clock, options, events } = context;
    const { control, publish } = options;
    this.driver = driver;
    this.problems = new ProblemRegistry(clock);
    this.problems.watch(() => driver.problems?.());
    this.problems.watch(() => this.listPauses());
    this.problems.watch(() => this.open.flatMap((each) => this.findMove(each) ?? []));
    this.problems.watch(() => [...this.handlers.values()].flatMap(({ monitor }) => monitor.listProblems()));
    const { clientId } = options.connection;
    const cluster = getQueriedCluster(options.connection);
    this.ledgers = new LedgerExchange({ runId: this.runId, clientId, cluster }, driver, clock);
    this.startup = new Startup(context, this.problems);
    this.stranded = new StrandedEvents(context, this.problems);
    this.cronJobs = new CronJobs(context, this.problems, (handler) => this.handlers.get(handler)?.isReceiving === true);
    this.publisher = new DeadLetterPublisher(driver, publish);
    const isNewService = (): boolean => channel?.wasEmpty === true;
    this.factory = new HandlerFactory(
      { ...context, isNewService },
      runner,
      this.problems,
      this.publisher,
      this.cronJobs,
    );
    const onResumeFailure = (error: unknown): void => events.log.failed('resuming after a pause', error);
    const channel: ControlChannel | undefined =
      control === undefined
        ? undefined
        : new ControlChannel(
            driver,
            control,
            (subject, data, headerText) => this.publisher.storeBytes(subject, data, headerText),
            onResumeFailure,
            this.factory.deadLetterRequests,
          );
    this.control = channel;
    this.problems.watch(() => channel?.problem);
    this.pauses = new Pauses(channel, (paused) => this.applyPauses(paused), onResumeFailure);
  }

  /** Subscribes each handler, and a replay inbox for each service and dead-letter subject. */
  async start(checked: CheckedHandlers): Promise<void> {
    const { handlers } = checked;
    await this.startup.openChannels(handlers, this.pauses);
    await this.control?.record(this.listRecorded(handlers));
    await this.startup.waitFor(
      'the limits of its streams',
      Promise.all(handlers.map((handler) => checkStream(this.driver, handler))),
    );
    await this.startup.waitFor('the check of its schedules', this.cronJobs.check());
    await this.startup.waitFor('its waiting stream', this.factory.waiting.open(handlers));
    const withServiceRecords = await this.startup.waitFor('the event store', findHandlersWithServiceRecords(checked));
    // The app may begin to shut down while it is still starting.
    if (this.isDraining()) throw new StanClosedError('listen');

    this.handlers = this.factory.createSubscriptions(checked, withServiceRecords);
    this.startStallChecks(handlers);
    this.startLossChecks();
    this.stranded.start(handlers);
    const subscribing = Promise.all([
      ...[...this.handlers.values()].map((subscription) => this.subscribe(subscription)),
      ...toReplayGroups(handlers).map((group, _, groups) => this.openReplayInbox(group, groups)),
    ]);
    await this.startup.waitFor('its subscriptions', subscribing);
    this.factory.gates?.start();
    this.cronJobs.start();
  }

  /** Replies to `doctor` and the dashboard. Call it before `start()`, so that they can see what a slow start waits for. */
  serveReports({ handlers }: CheckedHandlers, listProblems: () => readonly Problem[]): void {
    const { options } = this.context;
    const describe = (handler: SubscribableHandler): Parameters<typeof describeInstance>[1][number] => ({
      service: handler.service,
      subject: handler.subject,
      timing: this.describeTiming(handler),
      deadLetterSubject: handler.options.deadLetter?.subject,
      subscription: this.handlers.get(handler),
    });
    const presence = { runId: this.runId, services: [...new Set(handlers.map(({ service }) => service))] };
    const startedAtMs = systemClock.nowMs();
    const describeRun = () => ({ runId: presence.runId, uptimeMs: Math.round(systemClock.nowMs() - startedAtMs) });
    const announce = serveFailingEvents(
      this.ledgers.shareDriver(),
      getQueriedCluster(options.connection),
      (filter) => ({
        ...describeInstance(options, handlers.map(describe), listProblems(), filter),
        ...describeRun(),
        ackedReplays: listAckedReplays(this.open, options.connection.clientId, filter),
      }),
      () => [...this.handlers.values()].map(({ monitor }) => monitor.listFailingEvents()),
      () => [...this.handlers.values()].flatMap(({ pipeline }) => pipeline.listRunningEvents()),
      () => ({
        ...describeRun(),
        clientId: options.connection.clientId,
        handlers: describeActivity(handlers.map(describe)),
      }),
      (filter) =>
        [...this.handlers].filter(
          ([handler, { monitor }]) => selectsHandler(filter, handler) && monitor.endThrottles(filter.keys),
        ).length > 0,
    );
    announce({ ...presence, isStopping: this.isDraining() });
    this.announceStop = () => announce({ ...presence, isStopping: true });
  }

  /** The driver knows only the subject of a problem, and a batch only its handler, so this adds the rest. */
  listProblems(): Problem[] {
    return this.problems.list().map((problem) => {
      const { service, subject, handler } = problem;
      if (subject === undefined ? handler === undefined : handler !== undefined) return problem;
      const [owner, other] = [...this.handlers.keys()].filter(
        (one) => (one.subject === subject || one.name === handler) && one.service === (service ?? one.service),
      );
      return owner === undefined || other !== undefined ? problem : { ...problem, ...toProblemOwner(owner) };
    });
  }

  listHandlerStates(): HandlerState[] {
    return [...this.handlers].map(([handler, { pipeline }]) => ({
      subject: handler.subject,
      handler: handler.name,
      backoffCount: pipeline.stalls.countDeferred(),
      job: this.cronJobs.getState(handler),
    }));
  }

  /** See `ServerStan.load()`. */
  load(): HandlerLoad[] {
    return this.open.map((subscription) => subscription.load());
  }

  /** See `ServerStan.subscriptions()`. */
  states(): SubscriptionInfo[] {
    const timings = new Map([...this.handlers].map(([handler, each]) => [each, this.describeTiming(handler)]));
    return this.open.map((each) => ({
      ...each.load(),
      ...timings.get(each),
      state: each.state,
      pause: findPause(this.pauses.active, each),
    }));
  }

  /** See `ServerStan.pause()`. */
  async pause({ subject, forMs: given, by = this.context.options.connection.clientId }: PauseOptions): Promise<void> {
    this.assertPausable(subject);
    const forMs = parseSetting(given, Number.isFinite) as number | undefined;
    if (typeof forMs === 'string')
      throw new InvalidOptionError('forMs', 'milliseconds', forMs, { owner: 'ServerStan.pause()' });
    if (this.draining !== undefined) {
      // No handler starts any more, and a stored pause would stop the other instances and the next release.
      const idle = this.open.filter((each) => each.subject === subject).map(({ pipeline }) => pipeline.whenIdle());
      await Promise.race([this.draining, Promise.all(idle)]);
      return;
    }
    const now = systemClock.epochMs();
    const until = forMs === undefined ? {} : { until: new Date(now + forMs).toISOString() };
    await this.pauses.pause({ subject, by, at: new Date(now).toISOString(), ...until });
  }

  /** See `ServerStan.resume()`. */
  async resume(subject: string): Promise<void> {
    await this.pauses.resume(subject);
  }

  /**
   * Starts no new handlers, and waits up to `drainTimeoutMs` for running ones. The session stays open, and so does each
   * subscription that has an event left to ack. Idempotent; never rejects.
   */
  drain(): Promise<void> {
    this.draining ??= this.stopHandlers();
    return this.draining;
  }

  /** Drains, unless that has been done, and closes the session. Never rejects. */
  async close(): Promise<void> {
    const earlier = this.drained;
    await this.drain();
    const startedAtMs = systemClock.nowMs();
    if (earlier?.hasTimedOut === true) await isDoneWithin(releasedHandlerGraceMs, earlier.idle);
    this.ledgers.leave();
    this.factory.close();
    this.publisher.close();
    for (const subscription of this.open) subscription.close();
    await this.driver.close(this.drained?.hasTimedOut === true ? forcedCloseTimeoutMs : undefined);
    recordServerStop((this.drained?.tookMs ?? 0) + systemClock.nowMs() - startedAtMs);
  }

  /** A subscription with neither a queue group nor a durable name leaves nothing on the broker to look up. */
  private listRecorded(handlers: readonly SubscribableHandler[]): RecordedSubscription[] {
    const { control, service = getServiceOfControl(control) } = this.context.options;
    const inboxes = toReplayGroups(handlers)
      .filter(
        (group) =>
          !isPodGroup(group) && group.handlers.some(({ options }) => options.queueGroup ?? options.durableName),
      )
      .map((group) => new ReplayInbox(group, this.driver));
    return [...handlers, ...inboxes]
      .map(toSubscriptionIdentity)
      .filter(({ queueGroup, durableName }) => (queueGroup ?? durableName) !== undefined)
      .map((identity) => ({ service, ...identity }));
  }

  private describeTiming(handler: SubscribableHandler): HandlerTiming {
    const { backoffMs, rateLimit } = handler.options;
    const cron = this.cronJobs.getInfo(handler);
    return {
      ...(cron !== undefined && { cron }),
      ...(backoffMs !== undefined && { backoffMs }),
      ...(typeof rateLimit === 'object' ? rateLimit : rateLimit !== undefined && { rateLimit }),
    };
  }

  private openReplayInbox(group: ReplayGroup, groups: readonly ReplayGroup[]): Promise<void> {
    const { driver, events } = this.context;
    const subject = replaySubject(group.deadLetterSubject);
    const findProblem = (): Promise<string | undefined> | undefined => {
      const others = groups.filter((other) => other !== group).map((other) => new ReplayInbox(other, driver));
      return driver.findDurableProblem?.(subject, group.service, others.map(toSubscriptionIdentity));
    };
    return this.startup.optional.open(
      { kind: 'dead-letters', subject },
      'dead letters cannot be replayed to their handlers',
      async () => {
        await driver.reserveChannel?.(subject, 'replays');
        const problem = isPodGroup(group) ? await findProblem() : undefined;
        const isTemporary = problem !== undefined;
        if (isTemporary) events.log.warn(`replays on "${subject}" reach this pod only while it runs: ${problem}`);
        const inbox = new ReplayInbox({ ...group, isTemporary }, driver);
        await this.subscribe(this.factory.createReplaySubscription(inbox));
      },
    );
  }

  private async subscribe(subscription: HandlerSubscription): Promise<void> {
    const move = this.findMove(subscription);
    if (move !== undefined) this.context.events.log.warn(describeProblem(move));
    const isPaused = move !== undefined || findPause(this.pauses.active, subscription) !== undefined;
    // A parked or replayed event may arrive before the subscription is paused.
    if (isPaused) subscription.pipeline.pause();
    this.open.push(subscription);
    try {
      await subscription.setPaused(isPaused);
    } catch (error) {
      this.open.splice(this.open.indexOf(subscription), 1);
      throw error;
    }
  }

  /** Health computes stalls when it is asked; these checks log them, and give up runs that ignore `dead-letters add`. */
  private startStallChecks(handlers: readonly SubscribableHandler[]): void {
    this.stallChecks = new PeriodicTask({
      clock: this.context.clock,
      intervalMs: handlers.reduce(
        (ms, { options }) => Math.min(ms, getConfiguredAckWaitMs(options)),
        maxStallCheckIntervalMs,
      ),
      run: () => {
        for (const { monitor } of this.handlers.values()) monitor.checkStalls();
      },
    });
    this.stallChecks.start();
  }

  private startLossChecks(): void {
    const ledgers = [...this.handlers.values()].map(({ monitor }) => monitor.openLedger(this.ledgers));
    const run = async (): Promise<void> => {
      // The next check repeats a query that has failed.
      if (this.driver.isReady())
        await inParallel(ledgers, subscribeConcurrency, (ledger) => ledger.check().catch(() => undefined));
    };
    this.lossChecks = new PeriodicTask({ clock: this.context.clock, intervalMs: lossCheckIntervalMs, run });
    this.lossChecks.start();
  }

  private async applyPauses(paused: readonly StanPause[]): Promise<void> {
    await Promise.all(
      this.open.map((each) => each.setPaused((findPause(paused, each) ?? this.findMove(each)) !== undefined)),
    );
  }

  /** A durable that has moved to JetStream waits like a paused one, since it still has its old position here. */
  private findMove(subscription: HandlerSubscription): Problem | undefined {
    const moved = this.control?.moved.find((durable) => isSameDurable(durable, subscription.load()));
    if (moved === undefined) return undefined;
    const { subject } = moved;
    return {
      kind: 'setup',
      subject,
      service: getServiceName(subscription.load()),
      cause: `the durable of "${subject}" has moved to JetStream, and waits here so that it repeats no events`,
      remedy: 'start the service on JetStream, or return it to STAN (add --without-jetstream if JetStream is gone)',
      command: formatBackCommand(moved, this.context.options.service),
      isPublic: true,
    };
  }

  /** Pausing one subject would have no effect on a handler that receives it through a wildcard pattern. */
  private assertPausable(subject: string): void {
    if (this.open.some((subscription) => subscription.subject === subject)) return;
    const found = [...this.handlers.keys()].find((handler) => covers(handler.subject, subject));
    if (found === undefined) return;
    const conflict = `is "${subject}", which ${found.name} receives through a pattern; pause "${found.subject}" as a whole`;
    throw new InvalidOptionError('subject', `"${found.subject}"`, subject, { owner: 'ServerStan.pause()', conflict });
  }

  /** One problem for each pause, and for each handler that could not resume. */
  private listPauses(): Problem[] {
    const { options } = this.context;
    const { control, service = getServiceOfControl(control) } = options;
    const toRemedy = (
      action: string,
      subscription: HandlerSubscription,
      isWhole: boolean,
    ): Pick<Problem, 'remedy' | 'command'> => {
      if (control === undefined) return { remedy: `${action} with resume() of the server` };
      const group = getServiceName(subscription.load());
      const { flags } = addressGroup(options, group);
      const name = service === undefined ? group : isWhole ? service : `${service}/${group}`;
      return { remedy: action, command: resumeCommand(subscription.subject, name, flags) };
    };
    const { active } = this.pauses;
    const paused = active.flatMap((pause): Problem[] => {
      const { subject, group, by, until } = pause;
      const subscription = this.open.find((each) => findPause([pause], each) !== undefined);
      if (subscription === undefined) return [];
      const scope = group === undefined ? {} : { service: getServiceName(subscription.load()) };
      const what = `"${subject}"${group === undefined ? '' : ` in the group "${group}"`}`;
      const cause = `${what} is paused by ${by}${until === undefined ? '' : ` until ${until}`}`;
      return [
        { kind: 'paused', subject, ...scope, cause, ...toRemedy('end the pause', subscription, group === undefined) },
      ];
    });
    const notResumed = this.open.flatMap((subscription): Problem[] => {
      const { subject, resumeError } = subscription;
      if (resumeError === undefined) return [];
      const cause = `"${subject}" is not handled after a pause: ${describeError(resumeError).message}`;
      return [
        {
          kind: 'stream',
          subject,
          cause,
          ...toRemedy('try again', subscription, !active.some((pause) => pause.subject === subject)),
        },
      ];
    });
    return [...paused, ...notResumed];
  }

  private isDraining(): boolean {
    return this.draining !== undefined;
  }

  private async stopHandlers(): Promise<void> {
    const { options, events } = this.context;
    const { drainTimeoutMs } = options;
    const startedAtMs = systemClock.nowMs();
    const running = (): number => this.load().reduce((sum, load) => sum + load.running, 0);
    if (running() > 0 || this.publisher.pendingCount() > 0)
      events.log.log(
        `stopping: waiting up to ${drainTimeoutMs} ms for ${formatCount(running(), 'running handler')} ` +
          `and ${this.publisher.pendingCount()} dead letters in flight`,
      );
    this.announceStop?.();
    this.cronJobs.stop();
    this.pauses.close();
    this.startup.optional.close();
    this.stallChecks?.stop();
    this.lossChecks?.stop();
    this.stranded.stop();
    const subscriptions = new Set([...this.handlers.values(), ...this.open]);
    const idle = Promise.all([...[...subscriptions].map((subscription) => subscription.stop()), this.factory.stop()]);
    const limit = pLimit(subscribeConcurrency);
    // Not awaited, so that an unresponsive server does not delay the lifecycle hooks.
    for (const subscription of subscriptions) void subscription.closeWhenAcked(limit);
    const hasTimedOut = !(await isDoneWithin(drainTimeoutMs, idle));
    // The wait for acks does not count, or an app that acks in a shutdown hook would have less time to publish there.
    this.drained = { tookMs: systemClock.nowMs() - startedAtMs, hasTimedOut, idle };
    if (!hasTimedOut) {
      const leftMs = Math.max(0, startedAtMs + drainTimeoutMs - systemClock.nowMs());
      const acked = Promise.all([...subscriptions].map(({ pipeline }) => pipeline.table.whenAcked()));
      await isDoneWithin(Math.min(this.context.tuning.drainAckGraceMs, leftMs), acked);
      return;
    }
    const timeout = new DrainTimeoutError(drainTimeoutMs, running(), this.publisher.pendingCount());
    events.log.warn(timeout.message);
    this.publisher.close();
    for (const { pipeline } of subscriptions) pipeline.abortRuns(timeout);
  }
}

function findPause(paused: readonly StanPause[], subscription: HandlerSubscription): StanPause | undefined {
  const { subject, queueGroup, durableName } = subscription.load();
  return findGroupPause(paused, subject, queueGroup ?? durableName ?? broadcastGroup);
}

/** How long a handler that outlived the drain may still take, since a lifecycle hook may have unblocked it. */
const releasedHandlerGraceMs = 300;

const maxStallCheckIntervalMs = 5_000;
const lossCheckIntervalMs = 4_000;

/**
 * One subscription of a server: its load, and whether it is paused.
 * @publicApi
 */
export interface SubscriptionInfo extends HandlerLoad, HandlerTiming {
  readonly state: SubscriptionState;
  /** Who paused it, and until when. `undefined` for a pause on the server, which `problems()` describes. */
  readonly pause: StanPause | undefined;
}

/**
 * Rejects a stream whose limits would silently break a handler's `backoffMs` or schedule.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
async function checkStream(driver: Driver, { name, subject, options, cron }: SubscribableHandler): Promise<void> {
  const { backoffMs } = options;
  if (driver.readLimits === undefined || (backoffMs === undefined && cron === undefined)) return;
  const { stream, retention, maxAgeMs, duplicateWindowMs } = await driver.readLimits(subject);
  const maxAge = { name: `max_age of the stream "${stream}"`, ms: maxAgeMs, effect: 'a waiting event is deleted' };
  if (backoffMs !== undefined) assertBackoffWithin(backoffMs, maxAge, name);
  if (cron === undefined) return;
  let problem: string | undefined;
  if (retention !== 'limits')
    problem = `with retention "limits", to keep the last run ("${stream}" has "${retention}")`;
  else if (duplicateWindowMs < attemptLimitMs)
    problem =
      `with a duplicate window of at least ${attemptLimitMs} ms, to drop the copies of other instances ` +
      `("${stream}" has ${duplicateWindowMs} ms)`;
  if (problem !== undefined)
    throw new InvalidOptionError('subject', `a subject in a stream ${problem}`, subject, { owner: name });
}
