import type { Driver } from '../../core/driver/driver.js';
import { getControlSubject, getDeadLetterSubject } from '../../core/options/service.js';
import type { ProblemRegistry } from '../../core/reports/problems.js';
import { systemClock } from '../../core/util/clock.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';
import { OptionalChannels } from './optional-channels.js';
import type { Pauses } from './pauses.js';
import type { ServerContext } from './subscribed.js';

/** Opens the channels that a server needs before it subscribes, and reports the slow steps of its start. */
export class Startup {
  readonly optional: OptionalChannels;
  private readonly driver: Driver;

  constructor(
    private readonly context: ServerContext,
    private readonly problems: ProblemRegistry,
  ) {
    this.driver = context.driver;
    this.optional = new OptionalChannels(problems, (text) => context.events.log.warn(text));
  }

  /**
   * Opens channels in the order of their importance, since the server may limit their number: those of the handlers, those
   * for dead letters, then the control channel. The pauses must be known before any handler receives an event.
   */
  async openChannels(handlers: readonly SubscribableHandler[], pauses: Pauses): Promise<void> {
    const { service, control } = this.context.options;
    const deadLetters = new Set(handlers.flatMap(({ options }) => options.deadLetter?.subject ?? []));
    // A handler of dead letters must not give their stream the limits of events.
    const eventSubjects = handlers.map(({ subject }) => subject).filter((subject) => !deadLetters.has(subject));
    const isControlOptional = service !== undefined && control === getControlSubject(service);
    if (isControlOptional || (deadLetters.size > 0 && this.driver.reserveChannel !== undefined))
      await this.waitFor(
        'the channels of its handlers',
        this.optional.createRequiredChannels(this.driver, new Set(eventSubjects)),
      );
    await this.waitFor(
      'its dead-letter channels',
      Promise.all([...deadLetters].map((subject) => this.openDeadLetterChannel(subject))),
    );
    if (control === undefined) return;
    await this.waitFor(
      `the server to deliver or store the pauses on "${control}"`,
      this.openControlChannel(control, isControlOptional, pauses),
    );
  }

  /** Names a slow step of the start in health and the log, since the status is already `connected`. */
  async waitFor<Result>(what: string, step: Promise<Result>): Promise<Result> {
    const cancel = systemClock.after(slowStartStepMs, () => {
      const text = `the start is waiting for ${what}`;
      this.problems.report(step, { kind: 'startup', cause: text });
      this.context.events.log.warn(text);
    });
    try {
      return await step;
    } finally {
      cancel();
      this.problems.clear(step);
    }
  }

  /** A service may run without a subscription to its default control channel, but not with unread pauses. */
  private async openControlChannel(subject: string, isOptional: boolean, pauses: Pauses): Promise<void> {
    let isRetry = false;
    const subscribe = async (): Promise<void> => {
      // While the subscription is rejected, only this read brings a later pause or resume.
      if (isRetry) await pauses.readStored();
      isRetry = true;
      await this.driver.reserveChannel?.(subject, 'control');
      await pauses.open();
    };
    if (isOptional)
      await this.optional.open({ kind: 'stream', subject }, 'pauses from other instances are not received', subscribe);
    else await subscribe();
    await pauses.readStored();
  }

  /** Rejects if the broker may delete dead letters on this subject before they are read. */
  private async openDeadLetterChannel(subject: string): Promise<void> {
    const { service } = this.context.options;
    // A service may start even if its default dead-letter subject is unusable.
    const isDefault = service !== undefined && subject === getDeadLetterSubject(service);
    if (!isDefault) await this.driver.assertKept?.(subject);
    await this.optional.open({ kind: 'dead-letters', subject }, 'dead letters cannot be stored', async () => {
      if (isDefault) await this.driver.assertKept?.(subject);
      await this.driver.reserveChannel?.(subject, 'deadLetters');
    });
  }
}

const slowStartStepMs = 10_000;
