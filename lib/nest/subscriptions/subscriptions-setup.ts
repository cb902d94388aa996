import { GuardedTelemetry, getServerAddress } from '../../core/observe/telemetry.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { createDecoder } from '../../core/payload/codec.js';
import { brokerNamesOf } from '../../drivers/choose-driver.js';
import type { ServerEvents } from '../events/server-events.js';
import { HandlerRunner } from '../handlers/run-handler.js';
import type { ProcessingHooks } from '../handlers/run-handler.js';
import type { SubscriptionsSetup } from './subscriptions.js';

/** Builds what the subscriptions of a server share, across all of its connections. */
export function createSubscriptionsSetup(
  options: ResolvedServerOptions,
  events: ServerEvents,
  hooks: () => ProcessingHooks | undefined,
): Omit<SubscriptionsSetup, 'clock'> {
  const { telemetry, connection, deserializer } = options;
  const runner = new HandlerRunner({
    connection: {
      clientId: connection.clientId,
      ...brokerNamesOf(connection),
      ...getServerAddress(connection.servers),
    },
    hooks,
    onHookFailure: (what, error) => events.log.failed(what, error),
  });
  return {
    options,
    runner,
    decoder: createDecoder(deserializer),
    telemetry:
      telemetry === undefined
        ? undefined
        : new GuardedTelemetry(telemetry, (error) => events.log.failed('the telemetry', error)),
    hasListeners: () => events.hub.has('handled'),
    emit: (event) => events.onDeliveryEvent(event),
    onLost: (loss) => events.onLoss(loss),
    onStoreFailure: (error) => events.log.error('polling the event store failed; it is retried', error),
    log: (text) => events.log.log(text),
    warn: (text) => events.log.warn(text),
    onResumeFailure: (error) => events.log.failed('resuming after a pause', error),
  };
}
