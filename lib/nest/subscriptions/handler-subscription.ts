import { systemClock } from '../../core/clock.js';
import type { Clock } from '../../core/clock.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { LossInfo } from '../../core/delivery/lost-events.js';
import type { Driver, DriverMessage, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { Subscribed } from '../handlers/handler-pipelines.js';
import { findOldEvents } from '../diagnostics/old-events.js';
import { PausableSubscription } from './pausable-subscription.js';

/** The subscription of a handler or a replay inbox, and its load. */
export class HandlerSubscription extends PausableSubscription {
  readonly subject: string;

  constructor(
    private readonly subscribed: Subscribed,
    pipeline: DeliveryPipeline,
    private readonly host: SubscriptionHost,
  ) {
    super(host, createRequest(subscribed, pipeline, host), pipeline, createOldEventsCheck(subscribed, host));
    this.subject = subscribed.subject;
    const { sparesOutages, queueGroup, singleActive, maxInFlight } = subscribed.options;
    // Only a queue group can take extra members, and a wider window would break the order of `maxInFlight: 1`.
    if (sparesOutages === true && queueGroup !== undefined && singleActive !== true && maxInFlight > 1)
      pipeline.onFailures(() => this.widen());
  }

  load(): HandlerLoad {
    const { subject, name, options, isReplay } = this.subscribed;
    const { queueGroup, durableName, concurrency } = options;
    const { pipeline } = this;
    return {
      subject,
      handler: name,
      queueGroup,
      durableName,
      clientId: getClientId(this.subscribed, this.host),
      concurrency,
      // Replayed events are counted in the load of their handlers.
      running: isReplay ? 0 : pipeline.runningCount(),
      waiting: pipeline.waitingCount(),
      lanes: pipeline.laneCount(),
    };
  }

  /** Describes why failed events keep it from receiving new ones; `undefined` if they do not. */
  describeStall(): string | undefined {
    const { subject, name, options } = this.subscribed;
    if (this.pipeline.isFailingAll())
      return (
        `every event of "${subject}" fails in ${name}: they stay on the server until one succeeds; check the dependencies of the ` +
        'handler, such as its database'
      );
    if (!this.isStalled()) return undefined;
    return (
      `"${subject}" gets no new events in ${name}: ${options.maxInFlight} failed events await redelivery, as many as ` +
      'maxInFlight allows; fix the handler, or set deadLetter, and maxDeliveries for transient errors'
    );
  }
}

/** The dependencies of a subscription. */
export interface SubscriptionHost {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly options: ResolvedServerOptions;
  /** The broker reported events that the subscription has missed. */
  readonly onLost: (loss: LossInfo) => void;
  readonly warn: (text: string) => void;
}

/**
 * The current load of one handler. Counts are deliveries, unless stated otherwise.
 * @publicApi
 */
export interface HandlerLoad {
  readonly subject: string;
  /** `Class.method`, if it is known. */
  readonly handler: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
  /** Undefined for a queue group, which belongs to no single client. */
  readonly clientId: string | undefined;
  /** How many handlers may run concurrently. */
  readonly concurrency: number;
  /** Handlers that are running. */
  readonly running: number;
  /** Deliveries that are waiting in this process, for a free slot or in a lane. */
  readonly waiting: number;
  /** Lanes that hold an event or wait for a redelivery; 0 without the option `lane`. Unit: lanes. */
  readonly lanes: number;
}

function createRequest(
  subscribed: Subscribed,
  pipeline: DeliveryPipeline,
  host: SubscriptionHost,
): DriverSubscriptionRequest {
  const { subject, options } = subscribed;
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
    onLost: (loss) =>
      host.onLost({ subject, queueGroup, durableName, clientId: getClientId(subscribed, host), ...loss }),
  };
}

function getClientId({ options }: Subscribed, host: SubscriptionHost): string | undefined {
  return options.queueGroup === undefined ? host.options.connection.clientId : undefined;
}

/**
 * With `StanModule.forRoot()` a new durable starts at the first event, which surprises a team that has only renamed its
 * service.
 */
function createOldEventsCheck(
  { subject, options: { startAt, durableName } }: Subscribed,
  { driver, clock, options: { service }, warn }: SubscriptionHost,
): ((message: DriverMessage) => void) | undefined {
  if (service === undefined || startAt !== 'first' || durableName === undefined) return undefined;
  // A test's clock may be stopped, which makes its events seem older than they are.
  if (clock !== systemClock) return undefined;
  const since = Date.now();
  return (message) => {
    findOldEvents(driver, { subject, service, since }, message).then(
      (text) => text !== undefined && warn(text),
      // The connection is down or closing, and the warning is optional.
      () => undefined,
    );
  };
}
