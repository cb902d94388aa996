import { isDoneWithin } from '../../core/clock.js';
import { DeadLetterPublisher } from '../../core/delivery/dead-letter.js';
import { getServiceName } from '../../core/channel-info.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { LossInfo } from '../../core/delivery/lost-events.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import type { Driver } from '../../core/driver/driver.js';
import { DrainTimeoutError } from '../../core/errors/connection.js';
import { describeError } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { resumeCommand } from '../../core/errors/shell-command.js';
import type { ParkedStream } from '../../core/event-store.js';
import { getControlSubject } from '../../core/options/service.js';
import { ControlChannel } from './control-channel.js';
import { DeadLetterSubjects } from './dead-letter-subjects.js';
import { HandlerPipelines } from '../handlers/handler-pipelines.js';
import type { CheckedHandlers, PipelinesSetup, Subscribed } from '../handlers/handler-pipelines.js';
import { HandlerSubscription } from './handler-subscription.js';
import type { HandlerLoad } from './handler-subscription.js';
import { NameClashDetector } from '../diagnostics/name-clash.js';
import { OptionalChannels } from './optional-channels.js';
import type { SubscriptionState } from './pausable-subscription.js';
import { Pauses } from './pauses.js';
import { forcedCloseTimeoutMs } from '../shutdown/drain-budget.js';

/** The subscriptions of a server's handlers over one connection, from `listen()` to `close()`. */
export class Subscriptions {
  private readonly outbox: DeadLetterPublisher;
  private readonly deadLetters: DeadLetterSubjects;
  private readonly open: HandlerSubscription[] = [];
  private readonly pauses: Pauses;
  private readonly optional = new OptionalChannels();
  private pipelines: HandlerPipelines | undefined;

  constructor(
    readonly driver: Driver,
    private readonly setup: SubscriptionsSetup,
  ) {
    const { control, service, publish } = setup.options;
    this.outbox = new DeadLetterPublisher(driver, publish);
    this.deadLetters = new DeadLetterSubjects(driver, this.outbox, this.optional, service);
    const channel =
      control === undefined
        ? undefined
        : new ControlChannel(
            driver,
            control,
            (subject, data, headerText) => this.outbox.storeBytes(subject, data, headerText),
            setup.onResumeFailure,
          );
    this.pauses = new Pauses(channel, (paused) => this.applyPauses(paused), setup.onResumeFailure);
  }

  /** Subscribes each handler, and for the dead letters of each service an inbox that takes them back. */
  async start(checked: CheckedHandlers): Promise<void> {
    const { handlers } = checked;
    await this.openPauses(new Set(handlers.map(({ subject }) => subject)));
    const deadLetters = new Set(handlers.flatMap(({ options }) => options.deadLetter?.subject ?? []));
    await Promise.all([...deadLetters].map((subject) => this.deadLetters.check(subject)));
    const pipelines = new HandlerPipelines(checked, {
      ...this.setup,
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
    pipelines.transactions?.start();
    new NameClashDetector(this.setup.options, this.setup.warn, handlers).find(this.driver);
  }

  /** The pauses have to be known before any handler gets an event. */
  private async openPauses(subjects: ReadonlySet<string>): Promise<void> {
    const openPauses = (): Promise<void> => this.pauses.open();
    const { service, control } = this.setup.options;
    if (service === undefined || control !== getControlSubject(service)) {
      await openPauses();
      return;
    }
    await this.optional.createRequiredChannels(this.driver, subjects);
    await this.optional.open(control, 'pauses of other instances are not followed', openPauses);
  }

  /** What each subscription has to do now. */
  load(): HandlerLoad[] {
    return this.open.map((one) => one.load());
  }

  /** See `ServerStan.subscriptions()`. */
  states(): SubscriptionInfo[] {
    const paused = new Map(this.pauses.active.map((pause) => [pause.subject, pause]));
    return this.open.map((one) => ({ ...one.load(), state: one.state, pause: paused.get(one.subject) }));
  }

  /** See `ServerStan.pause()`. */
  async pause(pause: StanPause): Promise<void> {
    this.assertPausable(pause.subject);
    await this.pauses.pause(pause);
  }

  /** See `ServerStan.resume()`. */
  async resume(subject: string): Promise<void> {
    await this.pauses.resume(subject);
  }

  /** A pause of one subject would change nothing for a handler that has it by a pattern. */
  private assertPausable(subject: string): void {
    if (this.open.some((one) => one.subject === subject)) return;
    const found = this.pipelines?.findWildcardHandler(subject);
    if (found === undefined) return;
    const expected = `"${found.subject}", the pattern of ${found.name}, which can only be paused as a whole`;
    throw new InvalidOptionError('subject', expected, subject, { owner: 'ServerStan.pause()' });
  }

  /** A sentence for each pause that concerns a handler, and for each handler that could not go on after one. */
  pauseProblems(): string[] {
    const paused = this.pauses.active.flatMap(({ subject, by, until }) => {
      const one = this.open.find((other) => other.subject === subject);
      if (one === undefined) return [];
      const ends = until === undefined ? '' : ` until ${until}`;
      return [`"${subject}" is paused by ${by}${ends}; ${this.resumeRemedy(one)} ends it`];
    });
    const notResumed = this.open.flatMap((one) => {
      const { resumeError: whyNotResumed } = one;
      if (whyNotResumed === undefined) return [];
      const reason = describeError(whyNotResumed).message;
      return [`"${one.subject}" is not handled after a pause: ${reason}; ${this.resumeRemedy(one)} tries again`];
    });
    return [...paused, ...notResumed];
  }

  private resumeRemedy(one: HandlerSubscription): string {
    if (this.setup.options.control === undefined) return 'resume() of the server';
    return resumeCommand(one.subject, getServiceName(one.load()));
  }

  /** Why the pauses of the control channel are not followed, if they are not. */
  controlProblems(): string[] {
    const { problem } = this.pauses;
    return problem === undefined ? [] : [problem];
  }

  /** A sentence for each handler that gets nothing new because of the events that it has failed. */
  failureProblems(): string[] {
    return this.open.flatMap((one) => one.describeStall() ?? []);
  }

  /** What is missing because the server refuses a channel. */
  channelProblems(): string[] {
    return [...this.optional.problems, ...this.deadLetters.problems];
  }

  /** Why events do not count, if the event store fails. */
  storeProblems(): string[] {
    const problem = this.pipelines?.transactions?.problem;
    return problem === undefined ? [] : [problem];
  }

  /** What a stop has to wait for. */
  pending(): { readonly runningHandlers: number; readonly publishes: number } {
    return { runningHandlers: this.pipelines?.runningCount() ?? 0, publishes: this.outbox.pendingCount() };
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
   * Stops in order; see `ServerStan.close()`. Acks must go out before their subscription is closed: the server ignores
   * later ones. Resolves with an error if handlers did not finish in time.
   */
  async close(): Promise<DrainTimeoutError | undefined> {
    const { drainTimeoutMs } = this.setup.options;
    this.pauses.close();
    this.optional.close();
    for (const one of this.open) one.end();
    const drained = await isDoneWithin(drainTimeoutMs, this.pipelines?.stop() ?? Promise.resolve());
    const { runningHandlers, publishes } = this.pending();
    this.outbox.close();
    await this.driver.close(drained ? undefined : forcedCloseTimeoutMs);
    return drained ? undefined : new DrainTimeoutError(drainTimeoutMs, runningHandlers, publishes);
  }

  private async subscribe(one: Subscribed, pipeline: DeliveryPipeline): Promise<void> {
    const isPaused = (): boolean => this.pauses.active.some(({ subject }) => subject === one.subject);
    // A parked or replayed event may come before the subscription is paused.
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

/**
 * One subscription of a server: what it has to do, and whether it is paused.
 * @publicApi
 */
export interface SubscriptionInfo extends HandlerLoad {
  readonly state: SubscriptionState;
  /** Who has paused it, and until when. `undefined` for a pause on the server, which `problems()` describes. */
  readonly pause: StanPause | undefined;
}

/** What the subscriptions of a server need to know and to reach. */
export interface SubscriptionsSetup extends Omit<PipelinesSetup, 'storeDeadLetter'> {
  /** The broker said what a subscription has missed. */
  readonly onLost: (loss: LossInfo) => void;
  /** Logs what somebody should know, once. */
  readonly warn: (text: string) => void;
  /** A pause has ended, but the server refused the subscription. */
  readonly onResumeFailure: (error: unknown) => void;
}
