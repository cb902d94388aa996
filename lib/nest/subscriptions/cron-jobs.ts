import { realTimeOf } from '../../core/clock.js';
import { CronPublisher } from '../../core/cron/cron-publisher.js';
import { CronSchedule } from '../../core/cron/cron-schedule.js';
import type { CronInfo } from '../../core/handler-timing.js';
import type { ProblemRegistry } from '../../core/problems.js';
import type { CheckedHandlers, SubscribableHandler } from '../handlers/handlers.js';
import type { ServerContext } from './handler-subscription.js';

/** The schedules of a server's `@StanCron` handlers. */
export class CronJobs {
  private readonly publishers = new Map<SubscribableHandler, CronPublisher>();
  private isStopped = false;

  constructor(
    private readonly context: ServerContext,
    private readonly problems: ProblemRegistry,
    private readonly isReceiving: (handler: SubscribableHandler) => boolean,
  ) {}

  /**
   * Parses the schedules. It needs no connection.
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  async prepare({ handlers, store }: CheckedHandlers): Promise<void> {
    const { driver, clock, options, events } = this.context;
    for (const handler of handlers) {
      const { cron, name, subject, service } = handler;
      if (cron === undefined) continue;
      const publisher = new CronPublisher({
        subject,
        service,
        schedule: await CronSchedule.parse(cron, name),
        driver,
        // The broker of a test harness runs in this process.
        emptyAfterMs: clock.scheduleTime === undefined ? 1_000 : 50,
        store: options.connection.driver === undefined ? store : undefined,
        clock: clock.scheduleTime ?? clock,
        realTime: realTimeOf(clock),
        isPaused: () => !this.isReceiving(handler),
        problems: this.problems,
        log: (text) => events.log.log(`${name}: ${text}`),
        warn: (text) => events.log.warn(`${name}: ${text}`),
      });
      this.publishers.set(handler, publisher);
    }
  }

  /** Call it after subscribing: a new durable would miss an event that is published before it exists. */
  start(): void {
    if (!this.isStopped) for (const publisher of this.publishers.values()) publisher.start();
  }

  stop(): void {
    this.isStopped = true;
    for (const publisher of this.publishers.values()) publisher.stop();
  }

  getInfo(handler: SubscribableHandler): CronInfo | undefined {
    return this.publishers.get(handler)?.info;
  }

  /** Publishes what is due now. Never rejects. */
  async flush(): Promise<void> {
    await Promise.all([...this.publishers.values()].map((publisher) => publisher.flush()));
  }
}
