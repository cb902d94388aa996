import { isDoneWithin, systemClock } from '../../core/clock.js';
import { DeadLetterPublisher } from '../../core/delivery/dead-letter.js';
import { DeadLetterRequests } from '../../core/delivery/dead-letter-requests.js';
import { getServiceName } from '../../core/channel-info.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { LossInfo } from '../../core/delivery/lost-events.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import { DrainTimeoutError, StanClosedError } from '../../core/errors/connection.js';
import { describeError } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { resumeCommand } from '../../core/errors/shell-command.js';
import type { ParkedStream } from '../../core/event-store.js';
import { serveFailingEvents } from '../../core/failing-events.js';
import { getControlSubject } from '../../core/options/service.js';
import { ControlChannel } from './control-channel.js';
import { DeadLetterSubjects } from './dead-letter-subjects.js';
import { HandlerPipelines } from '../handlers/handler-pipelines.js';
import type { PipelinesSetup, Subscribed } from '../handlers/handler-pipelines.js';
import { countHandlers } from '../handlers/handlers.js';
import type { CheckedHandlers } from '../handlers/handlers.js';
import { HandlerSubscription } from './handler-subscription.js';
import type { HandlerLoad } from './handler-subscription.js';
import { OptionalChannels } from './optional-channels.js';
import type { SubscriptionState } from './pausable-subscription.js';
import { Pauses } from './pauses.js';
import type { PauseOptions } from './pauses.js';
import { forcedCloseTimeoutMs, recordServerStop } from '../shutdown/drain-budget.js';

/** The subscriptions of a server's handlers over one connection, from `listen()` to `close()`. */
export class Subscriptions {
  private readonly publisher: DeadLetterPublisher;
  private readonly deadLetters: DeadLetterSubjects;
  private readonly deadLetterRequests = new DeadLetterRequests();
  private readonly open: HandlerSubscription[] = [];
  private readonly pauses: Pauses;
  private readonly optional = new OptionalChannels();
  private pipelines: HandlerPipelines | undefined;
  private draining: Promise<void> | undefined;
  /** Set when the drain has ended; `idle` resolves once no handler runs, which is later if the drain timed out. */
  private drained: { readonly tookMs: number; readonly hasTimedOut: boolean; readonly idle: Promise<void> } | undefined;
  private isClosed = false;
  private ackWarnedAtMs = -Infinity;

  constructor(
    readonly driver: Driver,
    private readonly setup: SubscriptionsSetup,
  ) {
    const { control, service, publish } = setup.options;
    this.publisher = new DeadLetterPublisher(driver, publish);
    this.deadLetters = new DeadLetterSubjects(driver, this.publisher, this.optional, service);
    const channel =
      control === undefined
        ? undefined
        : new ControlChannel(
            driver,
            control,
            (subject, data, headerText) => this.publisher.storeBytes(subject, data, headerText),
            setup.onResumeFailure,
            this.deadLetterRequests,
          );
    this.pauses = new Pauses(channel, (paused) => this.applyPauses(paused), setup.onResumeFailure);
  }

  /** Subscribes each handler, and a replay inbox for each service and dead-letter subject. */
  async start(checked: CheckedHandlers): Promise<void> {
    const { handlers } = checked;
    await this.openPauses(new Set(handlers.map(({ subject }) => subject)));
    const deadLetters = new Set(handlers.flatMap(({ options }) => options.deadLetter?.subject ?? []));
    await Promise.all([...deadLetters].map((subject) => this.deadLetters.check(subject)));
    this.assertNotDraining();
    const pipelines = new HandlerPipelines(checked, {
      ...this.setup,
      onAckDropped: (subscribed, message) => this.warnOfDroppedAck(subscribed, message),
      deadLetterRequests: this.deadLetterRequests,
      storeDeadLetter: (subject, deadLetter) => this.deadLetters.store(subject, deadLetter),
    });
    this.pipelines = pipelines;
    await Promise.all([
      ...pipelines.listHandlers().map(([handler, pipeline]) => this.subscribe(handler, pipeline)),
      ...pipelines
        .listReplays()
        .map(([inbox, pipeline]) =>
          this.optional.open(inbox.subject, 'dead letters cannot be replayed to their handlers', () =>
            this.subscribe(inbox, pipeline),
          ),
        ),
    ]);
    for (const problem of this.optional.problems) this.setup.warn(problem);
    const { clusterId, driver: choice } = this.setup.options.connection;
    serveFailingEvents(this.driver, choice === undefined ? clusterId : '', () =>
      pipelines.listHandlers().map(([, pipeline]) => pipeline.failingEvents()),
    );
    if (this.draining === undefined) pipelines.transactions?.start();
  }

  /** The app may begin to shut down while it is still starting. */
  private assertNotDraining(): void {
    if (this.draining !== undefined) throw new StanClosedError('listen');
  }

  /** The pauses must be known before any handler receives an event. */
  private async openPauses(subjects: ReadonlySet<string>): Promise<void> {
    const openPauses = (): Promise<void> => this.pauses.open();
    const { service, control } = this.setup.options;
    if (service === undefined || control !== getControlSubject(service)) {
      await openPauses();
      return;
    }
    await this.optional.createRequiredChannels(this.driver, subjects);
    await this.optional.open(control, 'pauses from other instances are not received', openPauses);
  }

  /** See `ServerStan.load()`. */
  load(): HandlerLoad[] {
    return this.open.map((one) => one.load());
  }

  /** See `ServerStan.subscriptions()`. */
  states(): SubscriptionInfo[] {
    const paused = new Map(this.pauses.active.map((pause) => [pause.subject, pause]));
    return this.open.map((one) => ({ ...one.load(), state: one.state, pause: paused.get(one.subject) }));
  }

  /** See `ServerStan.pause()`. */
  async pause({ subject, forMs, by = this.setup.options.connection.clientId }: PauseOptions): Promise<void> {
    this.assertPausable(subject);
    if (this.draining !== undefined) {
      // No handler starts any more, and a stored pause would stop the other instances and the next release.
      const idle = this.open.filter((one) => one.subject === subject).map((one) => one.whenIdle());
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

  /** Pausing one subject would have no effect on a handler that receives it through a wildcard pattern. */
  private assertPausable(subject: string): void {
    if (this.open.some((one) => one.subject === subject)) return;
    const found = this.pipelines?.findWildcardHandler(subject);
    if (found === undefined) return;
    const expected = `"${found.subject}", the pattern of ${found.name}, which can only be paused as a whole`;
    throw new InvalidOptionError('subject', expected, subject, { owner: 'ServerStan.pause()' });
  }

  /** See `ServerStan.problems()`. */
  problems(): string[] {
    return [
      ...(this.driver.problems?.() ?? []),
      ...this.pauseProblems(),
      this.pauses.problem,
      ...this.findStalls(),
      ...this.optional.problems,
      ...this.deadLetters.problems,
      this.pipelines?.transactions?.problem,
    ].filter((problem) => problem !== undefined);
  }

  /** Describes each handler that receives nothing new because of failed events. */
  findStalls(): string[] {
    return this.open.flatMap((one) => one.describeStall() ?? []);
  }

  /** One sentence for each paused handler, and for each handler that could not resume. */
  private pauseProblems(): string[] {
    const paused = this.pauses.active.flatMap(({ subject, by, until }) => {
      const one = this.open.find((other) => other.subject === subject);
      if (one === undefined) return [];
      const ends = until === undefined ? '' : ` until ${until}`;
      return [`"${subject}" is paused by ${by}${ends}; ${this.resumeRemedy(one)} ends it`];
    });
    const notResumed = this.open.flatMap((one) => {
      if (one.resumeError === undefined) return [];
      const reason = describeError(one.resumeError).message;
      return [`"${one.subject}" is not handled after a pause: ${reason}; ${this.resumeRemedy(one)} tries again`];
    });
    return [...paused, ...notResumed];
  }

  private resumeRemedy(one: HandlerSubscription): string {
    if (this.setup.options.control === undefined) return 'resume() of the server';
    return resumeCommand(one.subject, getServiceName(one.load()));
  }

  /** See `ServerStan.openGapCount()`. */
  openGapCount(): number {
    return this.pipelines?.transactions?.openGapCount ?? 0;
  }

  /** See `ServerStan.parkedByStream()`. */
  async parkedByStream(): Promise<readonly ParkedStream[]> {
    return (await this.pipelines?.transactions?.parkedByStream()) ?? [];
  }

  /**
   * Starts no new handlers, and waits up to `drainTimeoutMs` for running ones. The subscriptions stay open, since the server
   * ignores acks for a closed one. Idempotent; never rejects.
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
    await this.driver.close(this.drained?.hasTimedOut === true ? forcedCloseTimeoutMs : undefined);
    recordServerStop((this.drained?.tookMs ?? 0) + systemClock.nowMs() - startedAtMs);
  }

  private async stopHandlers(): Promise<void> {
    const { options, log, warn } = this.setup;
    const { drainTimeoutMs } = options;
    const startedAtMs = systemClock.nowMs();
    const running = (): number => this.pipelines?.runningCount() ?? 0;
    if (running() > 0 || this.publisher.pendingCount() > 0)
      log(
        `stopping: waiting up to ${drainTimeoutMs} ms for ${countHandlers(running(), 'running ')} ` +
          `and ${this.publisher.pendingCount()} dead letters in flight`,
      );
    this.pauses.close();
    this.optional.close();
    for (const one of this.open) one.end();
    const idle = this.pipelines?.stop() ?? Promise.resolve();
    const hasTimedOut = !(await isDoneWithin(drainTimeoutMs, idle));
    this.drained = { tookMs: systemClock.nowMs() - startedAtMs, hasTimedOut, idle };
    if (!hasTimedOut) return;
    warn(new DrainTimeoutError(drainTimeoutMs, running(), this.publisher.pendingCount()).message);
    // The providers are destroyed next. A handler that fails for that reason must not make a dead letter of its event.
    this.publisher.close();
  }

  /** An automatic ack that a lost session drops needs no warning: the loss is logged, and the redelivery is acked again. */
  private warnOfDroppedAck({ name, options }: Subscribed, { subject, sequence }: DriverMessage): void {
    const nowMs = systemClock.nowMs();
    if ((options.ackMode !== 'manual' && !this.isClosed) || nowMs - this.ackWarnedAtMs < ackWarningIntervalMs) return;
    this.ackWarnedAtMs = nowMs;
    const reason = this.isClosed
      ? 'the session has closed; at shutdown, ack in onModuleDestroy() or beforeApplicationShutdown()'
      : 'its session was lost or its subscription was paused';
    this.setup.warn(
      `${name}: the ack of event ${sequence} of "${subject}" was not sent, so the server delivers it again: ${reason}`,
    );
  }

  private async subscribe(one: Subscribed, pipeline: DeliveryPipeline): Promise<void> {
    const isPaused = (): boolean => this.pauses.active.some(({ subject }) => subject === one.subject);
    // A parked or replayed event may arrive before the subscription is paused.
    if (isPaused()) pipeline.pause();
    const subscription = new HandlerSubscription(one, pipeline, { driver: this.driver, ...this.setup });
    this.open.push(subscription);
    try {
      await subscription.setPaused(isPaused());
    } catch (error) {
      this.open.splice(this.open.indexOf(subscription), 1);
      throw error;
    }
  }

  private async applyPauses(paused: readonly StanPause[]): Promise<void> {
    const subjects = new Set(paused.map(({ subject }) => subject));
    await Promise.all(this.open.map((one) => one.setPaused(subjects.has(one.subject))));
  }
}

/** How long a handler that outlived the drain may still take, since a lifecycle hook may have unblocked it. */
const releasedHandlerGraceMs = 300;

/** Acks are dropped in batches, so not each one is logged. */
const ackWarningIntervalMs = 10_000;

/**
 * One subscription of a server: its load, and whether it is paused.
 * @publicApi
 */
export interface SubscriptionInfo extends HandlerLoad {
  readonly state: SubscriptionState;
  /** Who paused it, and until when. `undefined` for a pause on the server, which `problems()` describes. */
  readonly pause: StanPause | undefined;
}

/** The options and dependencies of a server's subscriptions. */
export interface SubscriptionsSetup extends Omit<PipelinesSetup, 'storeDeadLetter' | 'onAckDropped'> {
  /** The broker reported events that a subscription has missed. */
  readonly onLost: (loss: LossInfo) => void;
  readonly log: (text: string) => void;
  readonly warn: (text: string) => void;
  /** A pause has ended, but the server rejected the subscription. */
  readonly onResumeFailure: (error: unknown) => void;
}
