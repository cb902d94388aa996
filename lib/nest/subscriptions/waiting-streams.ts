import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import type { DeliveryPipelineSetup } from '../../core/delivery/pipeline-setup.js';
import { RetryRecords } from '../../core/delivery/ack-waits/retry-records.js';
import type { WaitingStream } from '../../core/driver/waiting-stream.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { IntervalLimiter } from '../../core/limits/interval-limiter.js';
import { Quota } from '../../core/limits/quota.js';
import { getSchedulesSubject } from '../../core/options/service.js';
import { subjectProblem } from '../../core/options/subscription.js';
import type { ProblemRegistry } from '../../core/reports/problems.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';
import { toProblemOwner } from './subscribed.js';
import type { ServerContext } from './subscribed.js';

/** Opens the waiting stream of each service that needs one, and builds its handlers' retry records and rates on it. */
export class WaitingStreams {
  private readonly streams = new Map<SubscribableHandler, WaitingStream>();

  constructor(
    private readonly context: ServerContext,
    private readonly problems: ProblemRegistry,
  ) {}

  /** `backoffMs` works without the stream, whereas `perKey` and `perSecond` fail the start. */
  async open(handlers: readonly SubscribableHandler[]): Promise<void> {
    const { driver, events } = this.context;
    const waiting = handlers.filter((handler) => needsStream(handler) || handler.options.backoffMs !== undefined);
    const byService = Map.groupBy(waiting, (handler) => this.getService(handler));
    for (const [service, users] of byService) {
      const stream = driver.getWaitingStream?.(service);
      if (stream === undefined) return;
      const needing = users.find(needsStream);
      await this.createOtherStreams(handlers, needing === undefined);
      try {
        await stream.open(needing === undefined);
        for (const handler of users) this.streams.set(handler, stream);
      } catch (cause) {
        if (!(cause instanceof SubscribeFailedError)) throw cause;
        const reason = `the waiting stream of "${service}" is unusable: ${errorText(cause.cause ?? cause)}`;
        const { advice } = (cause.cause as { classification?: { advice?: string } } | undefined)?.classification ?? {};
        if (needing !== undefined) {
          const option = needing.options.perKey === undefined ? 'rateLimit.perSecond' : 'perKey';
          const about = `${option} of ${needing.name}`;
          throw new SubscribeFailedError(needing.subject, reason, { about, advice, cause });
        }
        const effect = 'backoffMs counts every delivery, and "retries list" shows nothing';
        events.log.warn(`${effect}, since ${reason}${advice === undefined ? '' : `; ${advice}`}`);
      }
    }
  }

  find(service: string): WaitingStream | undefined {
    return [...this.streams].find(([handler]) => handler.service === service)?.[1];
  }

  /** The part of a handler's pipeline that depends on the stream. */
  createSetup(handler: SubscribableHandler): Pick<DeliveryPipelineSetup, 'retryRecords' | 'createKeyRate'> {
    const { clock, events } = this.context;
    const { options, name: handlerName } = handler;
    const stream = this.streams.get(handler);
    if (stream === undefined || (options.backoffMs ?? options.perKey) === undefined) return {};
    return {
      retryRecords: new RetryRecords({ stream, options, handlerName, clock, warn: (text) => events.log.warn(text) }),
      createKeyRate: (key) => this.createRate(handler, options.perKey?.perSecond, key),
    };
  }

  createRate(handler: SubscribableHandler, perSecond: number | undefined, ...key: string[]): Quota | undefined {
    const { events } = this.context;
    const clock = this.context.clock.rateTime ?? this.context.clock;
    const stream = this.streams.get(handler);
    if (stream === undefined || perSecond === undefined) return undefined;
    const limiter = new IntervalLimiter(stream, clock, perSecond, [handler.subject, ...key]);
    const { problems } = this;
    const owner = toProblemOwner(handler);
    return new Quota({
      name: handler.subject,
      limiter,
      jitter: 0,
      clock,
      problems,
      problemKey: handler,
      owner,
      log: events.log,
    });
  }

  /**
   * The streams of the handlers come first, since the waiting stream takes their number of replicas. If it is optional, so
   * do the service's other streams, which it must not displace from the account's quota.
   */
  private async createOtherStreams(handlers: readonly SubscribableHandler[], isOptional: boolean): Promise<void> {
    const { driver, options } = this.context;
    // A failure is reported when the stream is used.
    const createEach = (subjects: string[], create: (subject: string) => Promise<void> | undefined): Promise<unknown> =>
      Promise.allSettled([...new Set(subjects)].map(async (subject) => create(subject)));
    await createEach(
      handlers.map(({ subject }) => subject),
      (subject) => driver.ensureChannel(subject),
    );
    if (!isOptional) return;
    const deadLetters = handlers.flatMap(({ options: { deadLetter } }) => deadLetter?.subject ?? []);
    await createEach(deadLetters.map(replaySubject), (subject) => driver.reserveChannel?.(subject, 'replays'));
    const jobs = options.schedules === false ? [] : handlers.filter(({ cron }) => cron !== undefined);
    const schedules = jobs.map(({ service }) => getSchedulesSubject(service));
    const valid = schedules.filter((subject) => subjectProblem(subject) === undefined);
    await createEach(valid, (subject) => driver.reserveChannel?.(subject, 'schedules'));
  }

  private getService({ options, name }: SubscribableHandler): string {
    const service = options.queueGroup ?? this.context.options.service ?? options.durableName;
    if (service !== undefined) return service;
    const conflict =
      'has perSecond, which needs a name under which instances share the limit; set service or queueGroup';
    throw new InvalidOptionError('rateLimit', 'a queueGroup or a service name', options.rateLimit, {
      owner: name,
      conflict,
    });
  }
}

function needsStream({ options }: SubscribableHandler): boolean {
  return options.perKey !== undefined || typeof options.rateLimit === 'object';
}
