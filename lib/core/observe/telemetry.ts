import { channel, tracingChannel } from 'node:diagnostics_channel';
import type { TracingChannel } from 'node:diagnostics_channel';

import type { DeliveryEvent } from '../delivery/delivery-event.js';
import type { DriverEvent } from '../driver/driver.js';
import { ignoreRejection } from '../errors/describe.js';
import type { ParkingEvent } from '../exactly-once/gated-handler.js';
import type {
  HandleAttributes,
  HandleOutcome,
  PublishAttributes,
  RequestAttributes,
  StanTelemetry,
} from '../options/server-and-client.js';
import { decodeHeaders, parseTraceparent } from '../payload/headers.js';

/** Isolates the user's telemetry: its errors are only reported, and the wrapped operation runs exactly once. */
export class SafeTelemetry {
  constructor(
    private readonly telemetry: StanTelemetry,
    private readonly onError: (error: unknown) => void,
  ) {}

  publish(attributes: PublishAttributes, run: () => Promise<unknown>): void {
    const outcome = this.around(run, (once) => this.telemetry.publish(attributes, attributes.headers, once));
    // The publisher gets the failure by a callback.
    outcome.catch(() => undefined);
  }

  handle(attributes: HandleAttributes, run: () => Promise<void>): Promise<void> {
    return this.around(run, (once) => this.telemetry.handle(attributes, attributes.headers, once));
  }

  request(attributes: RequestAttributes, headers: Map<string, string>, run: () => Promise<void>): Promise<void> {
    return this.around(run, (once) => this.telemetry.request?.(attributes, headers, once));
  }

  settled(attributes: HandleAttributes, outcome: HandleOutcome): void {
    try {
      this.telemetry.settled?.(attributes, outcome);
    } catch (error) {
      this.onError(error);
    }
  }

  inject(headers: Map<string, string>): void {
    try {
      this.telemetry.inject?.(headers);
    } catch (error) {
      this.onError(error);
    }
  }

  /** Ignores what `wrap` returns: only `run` decides the outcome. */
  private around<T>(run: () => Promise<T>, wrap: (once: () => Promise<T>) => unknown): Promise<T> {
    let outcome: Promise<T> | undefined;
    const once = (): Promise<T> => (outcome ??= run());
    try {
      // `once()` below reports the failure of the run, so the telemetry's own promise need not.
      ignoreRejection(wrap(once));
    } catch (error) {
      this.onError(error);
    }
    return once();
  }
}

/**
 * Names of the diagnostics channels (`node:diagnostics_channel`). `publish` and `handle` are tracing channels:
 * `tracing:nestjs-stan:publish:start` and so on, with a {@link PublishAttributes} and a {@link HandleAttributes} as their context.
 * @publicApi
 */
export const stanChannels = {
  publish: 'nestjs-stan:publish',
  handle: 'nestjs-stan:handle',
  delivery: 'nestjs-stan:delivery',
  connection: 'nestjs-stan:connection',
} as const;

/**
 * A message of the channel `nestjs-stan:delivery`: an event of `ServerStan.on()`, with its client id.
 * @publicApi
 */
export type ObservedDelivery = (DeliveryEvent | ParkingEvent) & { readonly clientId: string };

/**
 * A message of the channel `nestjs-stan:connection`: an event or a state of a connection, with its client id.
 * @publicApi
 */
export type ObservedConnection = DriverEvent & { readonly clientId: string };

export const publishChannel: TracingChannel<PublishAttributes> = tracingChannel(stanChannels.publish);

export const handleChannel: TracingChannel<HandleAttributes> = tracingChannel(stanChannels.handle);
const deliveryChannel = channel(stanChannels.delivery);
const connectionChannel = channel(stanChannels.connection);

export function isDeliveryObserved(): boolean {
  return deliveryChannel.hasSubscribers;
}

export function publishDeliveryEvent(event: DeliveryEvent | ParkingEvent, clientId: string): void {
  if (deliveryChannel.hasSubscribers) deliveryChannel.publish({ ...event, clientId } satisfies ObservedDelivery);
}

export function publishConnectionEvent(event: DriverEvent, clientId: string): void {
  if (connectionChannel.hasSubscribers) connectionChannel.publish({ ...event, clientId } satisfies ObservedConnection);
}

/** The server's address for telemetry, without user and password; known only if there is exactly one URL. */
interface ServerAddress {
  readonly serverAddress: string | undefined;
  readonly serverPort: number | undefined;
}

export function getServerAddress(servers: readonly string[]): ServerAddress {
  const [url] = servers;
  if (url === undefined || servers.length > 1 || !URL.canParse(url))
    return { serverAddress: undefined, serverPort: undefined };
  const { hostname, port } = new URL(url);
  return { serverAddress: hostname, serverPort: port === '' ? undefined : Number(port) };
}

/** The trace id in an event's headers, if any. */
export function parseTraceId(headerText: string): string | undefined {
  if (!headerText.includes('traceparent=')) return undefined;
  return parseTraceparent(decodeHeaders(headerText).get('traceparent'));
}
