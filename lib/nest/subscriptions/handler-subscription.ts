import { systemClock } from '../../core/clock.js';
import type { Clock } from '../../core/clock.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { LossInfo } from '../../core/delivery/lost-events.js';
import type { Driver, DriverMessage, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { Subscribed } from '../handlers/handler-pipelines.js';
import { findOldEvents } from '../diagnostics/old-events.js';
import { PausableSubscription } from './pausable-subscription.js';

/** The subscription of a handler, or of an inbox for replayed dead letters, with what it has to do. */
export class HandlerSubscription extends PausableSubscription {
  readonly subject: string;

  constructor(
    private readonly of: Subscribed,
    pipeline: DeliveryPipeline,
    private readonly host: SubscriptionHost,
  ) {
    super(host, createRequest(of, pipeline, host), pipeline, watchStart(of, host));
    this.subject = of.subject;
    const { sparesOutages, queueGroup, singleActive, maxInFlight } = of.options;
    // Only a queue group can take extra members, and a wider window would break the order of `maxInFlight: 1`.
    if (sparesOutages === true && queueGroup !== undefined && singleActive !== true && maxInFlight > 1)
      pipeline.onFailures(() => this.widen());
  }

  load(): HandlerLoad {
    const { subject, name, options, isReplay } = this.of;
    const { queueGroup, durableName, concurrency } = options;
    const { pipeline } = this;
    return {
      subject,
      handler: name,
      queueGroup,
      durableName,
      clientId: getClientId(this.of, this.host),
      concurrency,
      // Replayed events are in the load of their handlers.
      running: isReplay ? 0 : pipeline.runningCount(),
      waiting: pipeline.waitingCount(),
      lanes: pipeline.laneCount(),
    };
  }

  /** Why it gets nothing new because of the events that have failed; `undefined` if it does. */
  describeStall(): string | undefined {
    const { subject, name, options } = this.of;
    if (this.pipeline.isFailingAll())
      return (
        `every event of "${subject}" fails in ${name}: they stay on the server until one passes; look at what the handler ` +
        'needs, such as its database'
      );
    if (!this.isStalled()) return undefined;
    return (
      `"${subject}" gets no new events in ${name}: ${options.maxInFlight} that have failed are to come again, as many as ` +
      'maxInFlight allows; mend the handler, or set deadLetter, and maxDeliveries for errors that may pass'
    );
  }
}

/** What a subscription needs of its server. */
export interface SubscriptionHost {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly options: ResolvedServerOptions;
  /** The broker said what a subscription has missed. */
  readonly onLost: (loss: LossInfo) => void;
  /** Logs what somebody should know, once. */
  readonly warn: (text: string) => void;
}

/**
 * What one handler has to do now. Unit of the counts: deliveries, unless said otherwise.
 * @publicApi
 */
export interface HandlerLoad {
  readonly subject: string;
  /** The handler's method, as far as it is known. */
  readonly handler: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
  /** Undefined for a queue group, which belongs to no single client. */
  readonly clientId: string | undefined;
  /** How many may run at a time. */
  readonly concurrency: number;
  /** Handlers that run. */
  readonly running: number;
  /** Deliveries that wait here: for a free place, or for their turn in a lane. */
  readonly waiting: number;
  /** Lanes that hold an event or wait for a redelivery; 0 without the option `lane`. Unit: lanes. */
  readonly lanes: number;
}

function createRequest(of: Subscribed, pipeline: DeliveryPipeline, host: SubscriptionHost): DriverSubscriptionRequest {
  const { subject, options } = of;
  const { queueGroup, durableName, startAt, ackWaitMs, maxInFlight, ackMode } = options;
  return {
    subject,
    queueGroup,
    durableName,
    startAt,
    ackWaitMs,
    maxInFlight,
    manualAck: ackMode !== 'onDelivery',
    ...(options.singleActive === true && { singleActive: true, onPinLost: () => pipeline.releaseWaiting() }),
    resumeAt: (serverChanged) => pipeline.resumeAt(serverChanged),
    onLost: (loss) => host.onLost({ subject, queueGroup, durableName, clientId: getClientId(of, host), ...loss }),
  };
}

function getClientId({ options }: Subscribed, host: SubscriptionHost): string | undefined {
  return options.queueGroup === undefined ? host.options.connection.clientId : undefined;
}

/** A service by its name begins with the first event. That surprises a team that has only renamed its service. */
function watchStart(
  { subject, options: { startAt, durableName } }: Subscribed,
  { driver, clock, options: { service }, warn }: SubscriptionHost,
): ((message: DriverMessage) => void) | undefined {
  if (service === undefined || startAt !== 'first' || durableName === undefined) return undefined;
  // The clock of a test may stand still, so that its events look older than they are.
  if (clock !== systemClock) return undefined;
  const since = Date.now();
  return (message) => {
    findOldEvents(driver, { subject, service, since }, message).then(
      (text) => text !== undefined && warn(text),
      // The connection is away, or is being closed: it is no more than a remark.
      () => undefined,
    );
  };
}
