import pLimit from 'p-limit';

import { getServiceName } from '../../core/channel-info.js';
import { isDoneWithin, systemClock } from '../../core/clock.js';
import { DeadLetterPublisher } from '../../core/delivery/dead-letter-publisher.js';
import { replaySubject } from '../../core/delivery/dead-letter.js';
import type { DeadLetter } from '../../core/delivery/dead-letter.js';
import { DeadLetterRequests } from '../../core/delivery/dead-letter-requests.js';
import type { DeliveryEvent, DeliveryPipelineSetup } from '../../core/delivery/delivery-event.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import { Quota } from '../../core/delivery/quota.js';
import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import { DrainTimeoutError, StanClosedError } from '../../core/errors/connection.js';
import { describeError, plural } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { deadLetterCommand, resumeCommand } from '../../core/errors/shell-command.js';
import type { StanEventStore } from '../../core/event-store.js';
import { serveFailingEvents } from '../../core/failing-events.js';
import type { ReportedProblem } from '../../core/failing-events.js';
import type { HandlerTiming } from '../../core/handler-timing.js';
import { subscribeConcurrency } from '../../core/in-parallel.js';
import { BatchInbox } from '../../core/inbox/batch-inbox.js';
import type { CountingEvent, Gate, GatedHandler } from '../../core/inbox/gated-handler.js';
import { Gates } from '../../core/inbox/gates.js';
import { HandleObserver } from '../../core/observe/handle-observer.js';
import { GuardedTelemetry, isDeliveryObserved, parseTraceId } from '../../core/observe/telemetry.js';
import { getControlSubject, getDeadLetterSubject } from '../../core/options/service.js';
import { covers, isPattern } from '../../core/options/subject-patterns.js';
import { createDecoder } from '../../core/payload/codec.js';
import { PeriodicTask } from '../../core/periodic-task.js';
import { describeStall, ProblemRegistry } from '../../core/problems.js';
import { BatchScopes } from '../handlers/batch-scopes.js';
import { exceptionClassifier } from '../handlers/exceptions.js';
import { createDecode, requireStore, toSubscriptionIdentity } from '../handlers/handlers.js';
import type { CheckedHandlers, SubscribableHandler } from '../handlers/handlers.js';
import { findHandlersWithServiceRecords } from '../handlers/pod-records.js';
import { isPodGroup, ReplayInbox, toReplayGroups } from '../handlers/replay-inbox.js';
import type { Replay, ReplayGroup } from '../handlers/replay-inbox.js';
import type { HandlerRunner, ObservedHandler } from '../handlers/run-handler.js';
import { logLine } from '../log/log.js';
import { forcedCloseTimeoutMs, recordServerStop } from '../shutdown/drain-budget.js';
import { ControlChannel } from './control-channel.js';
import { CronJobs } from './cron-jobs.js';
import { describeInstance } from './describe-instance.js';
import { HandlerSubscription } from './handler-subscription.js';
import type { HandlerLoad, ServerContext, Subscribed, SubscriptionState } from './handler-subscription.js';
import { OptionalChannels } from './optional-channels.js';
import { Pauses } from './pauses.js';
import type { PauseOptions } from './pauses.js';
import { checkStream } from './stream-checks.js';

/**
 * Connects a server's handlers to one driver, from `listen()` to `close()`: it creates a subscription for each handler and
 * each replay inbox, pauses them, and drains them.
 */
export class Subscriptions {
  readonly driver: Driver;
  readonly problems: ProblemRegistry;
  readonly cronJobs: CronJobs;
  /** Set once a handler or one of its batches needs the event store. */
  gates: Gates | undefined;
  /** The event store, if the start has prepared it only for a batch. */
  batchStore: StanEventStore | undefined;
  private readonly handlers = new Map<SubscribableHandler, HandlerSubscription>();
  /** Includes the replay inboxes, but no subscription that the server rejected at the start. */
  private readonly open: HandlerSubscription[] = [];
  private wildcardHandlers: readonly SubscribableHandler[] = [];
  private readonly telemetry: GuardedTelemetry | undefined;
  private readonly publisher: DeadLetterPublisher;
  private readonly deadLetterRequests = new DeadLetterRequests();
  private readonly quotas = new Map<string | undefined, Quota>();
  private readonly pauses: Pauses;
  private readonly optional: OptionalChannels;
  private stallChecks: PeriodicTask | undefined;
  private draining: Promise<void> | undefined;
  /** Set when the drain has ended; `idle` resolves once no handler runs, which is later if the drain timed out. */
  private drained:
    { readonly tookMs: number; readonly hasTimedOut: boolean; readonly idle: Promise<unknown> } | undefined;
  private isClosed = false;
  private ackWarnedAtMs = -Infinity;

  constructor(
    private readonly context: ServerContext,
    private readonly runner: HandlerRunner,
  ) {
    const { driver, clock, options, events } = context;
    const { control, publish, telemetry } = options;
    this.driver = driver;
    this.problems = new ProblemRegistry(clock);
    this.problems.watch(() => driver.problems?.());
    this.problems.watch(() => this.describePauses());
    this.problems.watch(() => [...this.handlers.values()].flatMap((each) => each.findStalls().map(describeStall)));
    this.optional = new OptionalChannels(this.problems, (text) => events.log.warn(text));
    this.cronJobs = new CronJobs(context, this.problems, (handler) => this.handlers.get(handler)?.isReceiving === true);
    // Limiters follow the real clock, so a test harness skips them.
    for (const [name, limiter] of (clock.realTime === undefined ? options.rateLimiters : undefined) ?? [])
      this.quotas.set(name, new Quota({ name, limiter, clock, problems: this.problems, log: events.log }));
    this.publisher = new DeadLetterPublisher(driver, publish);
    if (telemetry !== undefined)
      this.telemetry = new GuardedTelemetry(telemetry, (error) => events.log.failed('the telemetry', error));
    const onResumeFailure = (error: unknown): void => events.log.failed('resuming after a pause', error);
    const channel =
      control === undefined
        ? undefined
        : new ControlChannel(
            driver,
            control,
            (subject, data, headerText) => this.publisher.storeBytes(subject, data, headerText),
            onResumeFailure,
            this.deadLetterRequests,
          );
    this.problems.watch(() => channel?.problem);
    this.pauses = new Pauses(channel, (paused) => this.applyPauses(paused), onResumeFailure);
  }

  /** Subscribes each handler, and a replay inbox for each service and dead-letter subject. */
  async start(checked: CheckedHandlers): Promise<void> {
    const { handlers } = checked;
    await this.openChannels(handlers);
    await this.waitFor(
      'the limits of its streams',
      Promise.all(handlers.map((handler) => checkStream(this.driver, handler))),
    );
    const withServiceRecords = await this.waitFor('the event store', findHandlersWithServiceRecords(checked));
    // The app may begin to shut down while it is still starting.
    if (this.isDraining()) throw new StanClosedError('listen');

    this.createHandlerSubscriptions(checked, withServiceRecords);
    this.startStallChecks(handlers);
    const subscribing = Promise.all([
      ...[...this.handlers.values()].map((subscription) => this.subscribe(subscription)),
      ...toReplayGroups(handlers).map((group, _, groups) => this.openReplayInbox(group, groups)),
    ]);
    await this.waitFor('its subscriptions', subscribing);
    if (!this.isDraining()) this.gates?.start();
    this.cronJobs.start();
  }

  /** Replies to `doctor` and the dashboard. Call it before `start()`, so that they can see what a slow start waits for. */
  serveReports({ handlers }: CheckedHandlers, listProblems: () => readonly ReportedProblem[]): void {
    const { options } = this.context;
    const describe = (handler: SubscribableHandler): Parameters<typeof describeInstance>[1][number] => ({
      service: handler.service,
      subject: handler.subject,
      timing: this.describeTiming(handler),
      subscription: this.handlers.get(handler),
    });
    serveFailingEvents(
      this.driver,
      options.connection.driver === undefined ? options.connection.clusterId : '',
      () => describeInstance(options, handlers.map(describe), listProblems()),
      () => [...this.handlers.values()].map((subscription) => subscription.listFailingEvents()),
    );
  }

  /** See `ServerStan.load()`. */
  load(): HandlerLoad[] {
    return this.open.map((subscription) => subscription.load());
  }

  /** See `ServerStan.subscriptions()`. */
  states(): SubscriptionInfo[] {
    const paused = new Map(this.pauses.active.map((pause) => [pause.subject, pause]));
    const timings = new Map([...this.handlers].map(([handler, each]) => [each, this.describeTiming(handler)]));
    return this.open.map((each) => ({
      ...each.load(),
      ...timings.get(each),
      state: each.state,
      pause: paused.get(each.subject),
    }));
  }

  /** See `ServerStan.pause()`. */
  async pause({ subject, forMs, by = this.context.options.connection.clientId }: PauseOptions): Promise<void> {
    this.assertPausable(subject);
    if (this.draining !== undefined) {
      // No handler starts any more, and a stored pause would stop the other instances and the next release.
      const idle = this.open.filter((each) => each.subject === subject).map(({ pipeline }) => pipeline.whenIdle());
      await Promise.race([this.draining, Promise.all(idle)]);
      return;
    }
    const now = Date.now();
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
    this.isClosed = true;
    this.publisher.close();
    for (const { pipeline } of this.open) pipeline.close();
    await this.driver.close(this.drained?.hasTimedOut === true ? forcedCloseTimeoutMs : undefined);
    recordServerStop((this.drained?.tookMs ?? 0) + systemClock.nowMs() - startedAtMs);
  }

  private describeTiming(handler: SubscribableHandler): HandlerTiming {
    const { backoffMs, rateLimit } = handler.options;
    const cron = this.cronJobs.getInfo(handler);
    return {
      ...(cron !== undefined && { cron }),
      ...(backoffMs !== undefined && { backoffMs }),
      ...(rateLimit !== undefined && { rateLimit }),
    };
  }

  private createHandlerSubscriptions(
    { handlers, transactional, store }: CheckedHandlers,
    withServiceRecords: ReadonlySet<SubscribableHandler>,
  ): void {
    this.wildcardHandlers = handlers.filter(({ subject }) => isPattern(subject));
    const decoder = createDecoder(this.context.options.deserializer, (text) => this.context.events.log.warn(text));
    const batchScopes = new BatchScopes(handlers, { clock: this.context.clock, problems: this.problems }, (handler) =>
      this.openBatchInbox(handler, store ?? this.batchStore),
    );
    const observe = (handler: SubscribableHandler): ObservedHandler => ({
      handler,
      observer: new HandleObserver(this.telemetry),
      batchScope: batchScopes.create(handler, async (previous) =>
        this.runner.rerun(handler, createDecode(handler, decoder)(previous.delivery.message), previous),
      ),
    });
    const gated = new Map(
      transactional.map((handler) => [handler, this.toGatedHandler(observe(handler), withServiceRecords.has(handler))]),
    );
    if (store !== undefined) this.gates = this.createGates(store, [...gated.values()]);
    for (const handler of handlers) {
      const observed = observe(handler);
      const gatedHandler = gated.get(handler);
      const gate: Gate | undefined = gatedHandler === undefined ? undefined : this.gates?.createGate(gatedHandler);
      const setup: DeliveryPipelineSetup = {
        ...this.createPipelineSetup(handler, observed.observer),
        quota: this.quotas.get(handler.options.rateLimit),
        decode: createDecode(handler, decoder),
        handle: gate ?? ((data, delivery) => this.runner.run(observed, delivery.message.sequence, data, delivery)),
      };
      this.handlers.set(handler, new HandlerSubscription(handler, setup, this.context));
    }
  }

  private openReplayInbox(group: ReplayGroup, groups: readonly ReplayGroup[]): Promise<void> {
    const { driver, clock, events } = this.context;
    const subject = replaySubject(group.deadLetterSubject);
    const findProblem = (): Promise<string | undefined> | undefined => {
      const others = groups.filter((other) => other !== group).map((other) => new ReplayInbox(other, clock, driver));
      return driver.findDurableProblem?.(subject, group.service, others.map(toSubscriptionIdentity));
    };
    return this.optional.open('dead letters cannot be replayed to their handlers', async () => {
      await driver.reserveChannel?.(subject, 'replays');
      const problem = isPodGroup(group) ? await findProblem() : undefined;
      const isTemporary = problem !== undefined;
      if (isTemporary) events.log.warn(`replays on "${subject}" reach this pod only while it runs: ${problem}`);
      await this.subscribe(this.createReplaySubscription(new ReplayInbox({ ...group, isTemporary }, clock, driver)));
    });
  }

  /** Its pipeline only forwards dead letters to the pipelines of their handlers. */
  private createReplaySubscription(inbox: ReplayInbox): HandlerSubscription {
    const common = this.createPipelineSetup(inbox, new HandleObserver(this.telemetry));
    const setup: DeliveryPipelineSetup = {
      ...common,
      decode: ({ data }) => inbox.decode(data),
      // The pipeline passes on the result of `decode`.
      handle: (replay, delivery) =>
        inbox.replay(replay as Replay, delivery, (handler, message, origin) =>
          this.getPipeline(handler).take(message, origin),
        ),
      // A dead letter also waits while its handler has no free slot, which does not mean that the handler is slow.
      emit: (event) => {
        if (event.type !== 'ackWaitNear') common.emit(event);
      },
      // Successes are reported by the handler's own pipeline.
      hasListeners: () => false,
      storeDeadLetter: async (target, failed) => this.storeDeadLetter(target, await inbox.unwrap(failed)),
    };
    return new HandlerSubscription(inbox, setup, this.context);
  }

  private createPipelineSetup(
    subscribed: Subscribed,
    observer: HandleObserver,
  ): Omit<DeliveryPipelineSetup, 'decode' | 'handle'> {
    const { name, service, subject, options } = subscribed;
    const { options: server, clock, events } = this.context;
    return {
      options,
      service,
      handlerName: name,
      clientId: server.connection.clientId,
      classifier: exceptionClassifier,
      deadLetterRequests: server.control === undefined ? undefined : this.deadLetterRequests,
      pattern: isPattern(subject) ? subject : undefined,
      emit: (event) => {
        observer.onDeliveryEvent(event);
        events.onDeliveryEvent(event);
      },
      hasListeners: () => observer.wantsOutcomes || events.hub.has('handled') || isDeliveryObserved(),
      getTraceId: ({ sequence, headerText }) => observer.getTraceId(sequence) ?? parseTraceId(headerText),
      onCrashSuspect: (message) => this.warnOfCrashSuspect(subscribed, message),
      onAckDropped: (message) => this.warnOfDroppedAck(subscribed, message),
      storeDeadLetter: (target, deadLetter) => this.storeDeadLetter(target, deadLetter),
      clock,
    };
  }

  private getPipeline(handler: SubscribableHandler): DeliveryPipeline {
    const subscription = this.handlers.get(handler);
    if (subscription === undefined) throw new Error(`${handler.name} is not subscribed`);
    return subscription.pipeline;
  }

  private async subscribe(subscription: HandlerSubscription): Promise<void> {
    const isPaused = this.pauses.active.some(({ subject }) => subject === subscription.subject);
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

  /** Health computes stalls when it is asked; these checks log them, and act on `dead-letters add`. */
  private startStallChecks(handlers: readonly SubscribableHandler[]): void {
    this.stallChecks = new PeriodicTask({
      clock: this.context.clock,
      intervalMs: handlers.reduce((ms, { options }) => Math.min(ms, options.ackWaitMs), maxStallCheckIntervalMs),
      run: () => {
        for (const subscription of this.handlers.values()) subscription.checkStalls();
      },
    });
    this.stallChecks.start();
  }

  private createGates(store: StanEventStore, handlers: readonly GatedHandler[]): Gates {
    const { options, clock, events } = this.context;
    const setup = {
      store,
      clientId: options.connection.clientId,
      clock,
      problems: this.problems,
      classifier: exceptionClassifier,
      emit: (event: DeliveryEvent | CountingEvent) => events.onDeliveryEvent(this.withPattern(event)),
      storeDeadLetter: (subject: string, deadLetter: DeadLetter) => this.storeDeadLetter(subject, deadLetter),
    };
    return new Gates(setup, handlers, (error) =>
      events.log.error('polling the event store failed; it is retried', error),
    );
  }

  private openBatchInbox(handler: SubscribableHandler, known: StanEventStore | undefined): BatchInbox {
    const store = known ?? requireStore(this.context.options, `the option inbox of the StanBatch in ${handler.name}`);
    const gates = (this.gates ??= this.createGates(store, []));
    return new BatchInbox(store, gates, () => {
      if (!this.isDraining()) gates.start();
    });
  }

  private toGatedHandler(observed: ObservedHandler, hasServiceRecords: boolean): GatedHandler {
    const { handler, observer } = observed;
    const { name, service, podName = service, subject, options } = handler;
    return {
      name,
      service: hasServiceRecords ? service : podName,
      subject,
      options,
      take: (message, origin) => this.getPipeline(handler).take(message, origin),
      run: async (data, delivery, transaction) => {
        const { sequence } = delivery.message;
        try {
          await this.runner.run(observed, sequence, data, delivery, transaction);
          observer.end(sequence, 'acked');
        } catch (error) {
          observer.end(sequence, 'redelivery');
          throw error;
        }
      },
    };
  }

  /** Adds the handler's wildcard pattern to an event from a gate. */
  private withPattern(event: DeliveryEvent | CountingEvent): DeliveryEvent | CountingEvent {
    if (!('handler' in event)) return event;
    const found = this.wildcardHandlers.find(
      ({ name, subject }) => name === event.handler && covers(subject, event.subject),
    );
    return found === undefined ? event : { ...event, pattern: found.subject };
  }

  /** Rejects if the broker may delete dead letters on this subject before they are read. */
  private async openDeadLetterChannel(subject: string): Promise<void> {
    const { service } = this.context.options;
    // A service may start even if its default dead-letter subject is unusable.
    const isDefault = service !== undefined && subject === getDeadLetterSubject(service);
    if (!isDefault) await this.driver.assertKept?.(subject);
    await this.optional.open('dead letters cannot be stored', async () => {
      if (isDefault) await this.driver.assertKept?.(subject);
      await this.driver.reserveChannel?.(subject, 'deadLetters');
    });
  }

  private async storeDeadLetter(subject: string, deadLetter: DeadLetter): Promise<void> {
    const key = `dead letters on ${subject}`;
    try {
      await this.publisher.store(subject, deadLetter);
      this.problems.clear(key);
    } catch (error) {
      const reason = describeError(error).message;
      this.problems.report(
        key,
        `dead letters cannot be stored on "${subject}", so their events stay pending: ${reason}`,
      );
      throw error;
    }
  }

  /**
   * Opens channels in the order of their importance, since the server may limit their number: those of the handlers, those
   * for dead letters, then the control channel. The pauses must be known before any handler receives an event.
   */
  private async openChannels(handlers: readonly SubscribableHandler[]): Promise<void> {
    const { service, control } = this.context.options;
    const deadLetters = new Set(handlers.flatMap(({ options }) => options.deadLetter?.subject ?? []));
    const isControlOptional = service !== undefined && control === getControlSubject(service);
    if (isControlOptional || (deadLetters.size > 0 && this.driver.reserveChannel !== undefined))
      await this.waitFor(
        'the channels of its handlers',
        this.optional.createRequiredChannels(this.driver, new Set(handlers.map(({ subject }) => subject))),
      );
    await this.waitFor(
      'its dead-letter channels',
      Promise.all([...deadLetters].map((subject) => this.openDeadLetterChannel(subject))),
    );
    const openPauses = async (): Promise<void> => {
      if (control !== undefined) await this.driver.reserveChannel?.(control, 'control');
      await this.pauses.open();
    };
    await this.waitFor(
      `the server to deliver or store the pauses on "${control ?? ''}"`,
      isControlOptional ? this.optional.open('pauses from other instances are not received', openPauses) : openPauses(),
    );
  }

  /** Names a slow step of the start in health and the log, since the status is already `connected`. */
  private async waitFor<Result>(what: string, step: Promise<Result>): Promise<Result> {
    const cancel = systemClock.after(slowStartStepMs, () => {
      const text = `the start is waiting for ${what}`;
      this.problems.report(step, text);
      this.context.events.log.warn(text);
    });
    try {
      return await step;
    } finally {
      cancel();
      this.problems.clear(step);
    }
  }

  private async applyPauses(paused: readonly StanPause[]): Promise<void> {
    const subjects = new Set(paused.map(({ subject }) => subject));
    await Promise.all(this.open.map((subscription) => subscription.setPaused(subjects.has(subscription.subject))));
  }

  /** Pausing one subject would have no effect on a handler that receives it through a wildcard pattern. */
  private assertPausable(subject: string): void {
    if (this.open.some((subscription) => subscription.subject === subject)) return;
    const found = this.wildcardHandlers.find((handler) => covers(handler.subject, subject));
    if (found === undefined) return;
    const expected = `"${found.subject}", the pattern of ${found.name}, which can only be paused as a whole`;
    throw new InvalidOptionError('subject', expected, subject, { owner: 'ServerStan.pause()' });
  }

  /** One sentence for each paused handler, and for each handler that could not resume. */
  private describePauses(): string[] {
    const getRemedy = (subscription: HandlerSubscription): string =>
      this.context.options.control === undefined
        ? 'resume() of the server'
        : resumeCommand(subscription.subject, getServiceName(subscription.load()));
    const paused = this.pauses.active.flatMap(({ subject, by, until }) => {
      const subscription = this.open.find((each) => each.subject === subject);
      if (subscription === undefined) return [];
      const ends = until === undefined ? '' : ` until ${until}`;
      return [`"${subject}" is paused by ${by}${ends}; ${getRemedy(subscription)} ends it`];
    });
    const notResumed = this.open.flatMap((subscription) => {
      const { subject, resumeError } = subscription;
      if (resumeError === undefined) return [];
      const reason = describeError(resumeError).message;
      return [`"${subject}" is not handled after a pause: ${reason}; ${getRemedy(subscription)} tries again`];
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
        `stopping: waiting up to ${drainTimeoutMs} ms for ${plural(running(), 'running handler')} ` +
          `and ${this.publisher.pendingCount()} dead letters in flight`,
      );
    this.cronJobs.stop();
    this.pauses.close();
    this.optional.close();
    this.stallChecks?.stop();
    const subscriptions = new Set([...this.handlers.values(), ...this.open]);
    const idle = Promise.all([...[...subscriptions].map((subscription) => subscription.stop()), this.gates?.stop()]);
    const limit = pLimit(subscribeConcurrency);
    // Not awaited, so that an unresponsive server does not delay the lifecycle hooks.
    for (const subscription of subscriptions) void subscription.closeWhenAcked(limit);
    const hasTimedOut = !(await isDoneWithin(drainTimeoutMs, idle));
    this.drained = { tookMs: systemClock.nowMs() - startedAtMs, hasTimedOut, idle };
    if (!hasTimedOut) return;
    events.log.warn(new DrainTimeoutError(drainTimeoutMs, running(), this.publisher.pendingCount()).message);
    // The providers are destroyed next. A handler that fails for that reason must not make a dead letter of its event.
    this.publisher.close();
  }

  private warnOfCrashSuspect({ name, service, options }: Subscribed, message: DriverMessage): void {
    const { subject, sequence, redeliveryCount } = message;
    const canSkip = options.deadLetter !== undefined && this.context.options.control !== undefined;
    const text =
      `${name}: starting event ${sequence} of "${subject}", which was delivered ${redeliveryCount} times before without an ` +
      'ack; if the process crashes now, this event may be the cause' +
      (canSkip ? `: skip it with ${deadLetterCommand(subject, service, sequence)}` : '');
    const fields = { subject, sequence, handler: name, delivery: redeliveryCount + 1 };
    logLine(this.context.events.log, { level: 'warn', text, fields });
  }

  /** An automatic ack that a lost session drops needs no warning: the loss is logged, and the redelivery is acked again. */
  private warnOfDroppedAck({ name, options }: Subscribed, { subject, sequence }: DriverMessage): void {
    const nowMs = systemClock.nowMs();
    if ((options.ackMode !== 'manual' && !this.isClosed) || nowMs - this.ackWarnedAtMs < ackWarningIntervalMs) return;
    this.ackWarnedAtMs = nowMs;
    const reason = this.isClosed
      ? 'the session has closed; at shutdown, ack in onModuleDestroy() or beforeApplicationShutdown()'
      : 'its session was lost or its subscription was paused';
    this.context.events.log.warn(
      `${name}: the ack of event ${sequence} of "${subject}" was not sent, so the server delivers it again: ${reason}`,
    );
  }
}

/** How long a handler that outlived the drain may still take, since a lifecycle hook may have unblocked it. */
const releasedHandlerGraceMs = 300;

const maxStallCheckIntervalMs = 5_000;

const slowStartStepMs = 10_000;

/** Acks are dropped in batches, so not each one is logged. */
const ackWarningIntervalMs = 10_000;

/**
 * One subscription of a server: its load, and whether it is paused.
 * @publicApi
 */
export interface SubscriptionInfo extends HandlerLoad, HandlerTiming {
  readonly state: SubscriptionState;
  /** Who paused it, and until when. `undefined` for a pause on the server, which `problems()` describes. */
  readonly pause: StanPause | undefined;
}
