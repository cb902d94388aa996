import type { Logger } from '@nestjs/common';

import type { DeliveryEvent } from '../../core/delivery/delivery-event.js';
import type { Driver, DriverEvent } from '../../core/driver/driver.js';
import type { ParkingEvent } from '../../core/exactly-once/gated-handler.js';
import { publishConnectionEvent, publishDeliveryEvent } from '../../core/observe/telemetry.js';
import type { ResolvedServerOptions, StanLagSource } from '../../core/options/server-and-client.js';
import { LostEvents } from '../../core/reports/lost-events.js';
import { isDoneWithin } from '../../core/util/clock.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';
import { SafeLogger } from '../log/log.js';
import { checkListener, EventHub, serverEventNames } from './event-hub.js';
import { logConnectionEvent, logParkingEvent, logDeliveryEvent, logEventsLost } from './log-events.js';

/** Reports what happens in a server to the log, the listeners of `on()` and the diagnostics channels. */
export class ServerEvents {
  readonly hub = new EventHub((error) => this.log.failed('a listener of on()', error));
  readonly lostEvents: LostEvents;
  /** Queried for lost events. */
  lagSource: StanLagSource | undefined;
  private safeLogger: SafeLogger | undefined;

  constructor(
    private readonly options: ResolvedServerOptions,
    private readonly getLogger: () => Logger,
    nowMs: () => number,
  ) {
    this.lostEvents = new LostEvents((event, kind) => {
      logEventsLost(this.log, event, kind);
      this.hub.emit(event);
    }, nowMs);
    this.lagSource = options.lag;
  }

  /** Follows the server's `logger`, which a subclass sets after the base constructor has run. */
  get log(): SafeLogger {
    const logger = this.getLogger();
    if (this.safeLogger?.writesTo(logger) !== true) {
      this.safeLogger = SafeLogger.of(logger);
      this.safeLogger.wantFields(this.options.logFields);
    }
    return this.safeLogger;
  }

  addListener(type: string, listener: (event: never) => unknown): void {
    const warning = checkListener('ServerStan', serverEventNames, type, listener);
    if (warning !== undefined) this.log.warn(warning);
    this.hub.on(type, listener);
  }

  onConnectionEvent(event: DriverEvent, driver: Driver): void {
    if (event.type !== 'status') this.hub.emit(event);
    publishConnectionEvent(event, this.options.connection.clientId);
    logConnectionEvent(this.log, event, this.options.connection.clientId, driver.describe());
  }

  onDeliveryEvent(event: DeliveryEvent | ParkingEvent): void {
    if (event.type === 'parked' || event.type === 'unparked' || event.type === 'gapOpen')
      logParkingEvent(this.log, event);
    else logDeliveryEvent(this.log, event);
    this.hub.emit(event);
    publishDeliveryEvent(event, this.options.connection.clientId);
  }

  /** Must run before subscribing: afterwards the server does not show which events are missing. */
  async findLostEvents(handlers: readonly SubscribableHandler[]): Promise<void> {
    const { lagSource } = this;
    if (lagSource === undefined) return;
    const { clientId, connectTimeoutMs } = this.options.connection;
    const queries = handlers.map(async ({ subject, options: { queueGroup, durableName } }) => {
      if (durableName === undefined) return;
      const consumer = { queueGroup, durableName, clientId: queueGroup === undefined ? clientId : undefined };
      const lag = await lagSource.of(subject, consumer);
      if (lag === undefined) return;
      const { lost, lastSent, unacked, isOffline } = lag;
      // STAN keeps counting the dropped events that an offline durable had left unacked, but does not say which they are.
      if (isOffline && lost > 0 && unacked > 0 && lastSent !== undefined)
        this.lostEvents.add(lag, 'unacked', [{ from: 1, to: lastSent, exceptCount: lastSent - unacked }]);
      this.lostEvents.observe(lag);
    });
    // An unresponsive monitoring port must not delay the handlers for long.
    await isDoneWithin(connectTimeoutMs, Promise.allSettled(queries));
  }
}
