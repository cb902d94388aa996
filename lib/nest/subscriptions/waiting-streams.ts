import type { DeliveryPipelineSetup } from '../../core/delivery/delivery-event.js';
import { RetryRecords } from '../../core/delivery/retry-records.js';
import type { WaitingStream } from '../../core/driver/waiting-stream.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { IntervalLimiter } from '../../core/limits/interval-limiter.js';
import { Quota } from '../../core/limits/quota.js';
import type { ProblemRegistry } from '../../core/reports/problems.js';
import type { SubscribableHandler } from '../handlers/handlers.js';
import { toProblemOwner } from './handler-subscription.js';
import type { ServerContext } from './handler-subscription.js';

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
    const byService = new Map<string, SubscribableHandler[]>();
    for (const handler of handlers.filter((one) => needsStream(one) || one.options.backoffMs !== undefined)) {
      const service = this.getService(handler);
      byService.set(service, [...(byService.get(service) ?? []), handler]);
    }
    for (const [service, users] of byService) {
      const stream = driver.getWaitingStream?.(service);
      if (stream === undefined) return;
      try {
        await stream.open();
        for (const handler of users) this.streams.set(handler, stream);
      } catch (cause) {
        if (!(cause instanceof SubscribeFailedError)) throw cause;
        const reason = `the waiting stream of "${service}" is unusable: ${errorText(cause.cause ?? cause)}`;
        const needing = users.find(needsStream);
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
    const { clock, events } = this.context;
    const stream = this.streams.get(handler);
    if (stream === undefined || perSecond === undefined) return undefined;
    const limiter = new IntervalLimiter(stream, clock, perSecond, [handler.subject, ...key]);
    const { problems } = this;
    const owner = toProblemOwner(handler);
    return new Quota({ name: handler.subject, limiter, clock, problems, problemKey: handler, owner, log: events.log });
  }

  private getService({ options, name }: SubscribableHandler): string {
    const service = options.queueGroup ?? this.context.options.service ?? options.durableName;
    if (service !== undefined) return service;
    const expected = 'a queueGroup or a service name next to perSecond, so that instances can share the limit';
    throw new InvalidOptionError('rateLimit', expected, options.rateLimit, { owner: name });
  }
}

function needsStream({ options }: SubscribableHandler): boolean {
  return options.perKey !== undefined || typeof options.rateLimit === 'object';
}
