import { types } from 'node:util';

import type { DeliveryEvent } from '../../core/delivery/delivery-event.js';
import type { DriverEvent } from '../../core/driver/driver.js';
import { nearestName } from '../../core/errors/nearest-name.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { ParkingEvent } from '../../core/exactly-once/gated-handler.js';
import type { EventsLostEvent } from '../../core/reports/lost-events.js';

/** An async listener is typed as a void function, but returns a promise. */
type Listener = (event: never) => unknown;

/** The application's `on()` listeners. If a listener throws, the error is reported and the others still run. */
export class EventHub {
  private readonly listeners = new Map<string, Set<Listener>>();

  constructor(private readonly onListenerError: (error: unknown) => void) {}

  on(type: string, listener: Listener): void {
    this.listeners.getOrInsert(type, new Set()).add(listener);
  }

  off(type: string, listener: Listener): void {
    const listeners = this.listeners.get(type);
    if (listeners?.delete(listener) === true && listeners.size === 0) this.listeners.delete(type);
  }

  /** Whether an event type has listeners. */
  has(type: string): boolean {
    // Hot path: called for each publish and delivery, mostly without any listener.
    return this.listeners.size > 0 && this.listeners.has(type);
  }

  emit(event: { readonly type: string }): void {
    const listeners = this.listeners.get(event.type);
    if (listeners === undefined) return;
    // Iterates over a copy, so that a listener added during the call receives only the next event.
    for (const listener of [...listeners]) this.call(listener, event);
  }

  private call(listener: Listener, event: object): void {
    try {
      const result = listener(event as never);
      // An unhandled rejection would end the process. `instanceof` misses promises from another realm.
      if (types.isPromise(result)) result.catch(this.onListenerError);
    } catch (error) {
      this.onListenerError(error);
    }
  }
}

/** The names of all events of a type; the compiler reports missing and unknown ones. */
export type EventNames<Events> = Readonly<Record<keyof Events, true>>;

/**
 * Returns a warning for an unknown event name. It does not throw, since examples in Nest's docs listen to events of
 * other transports, such as `error`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) if the listener is not a function
 */
export function checkListener(owner: string, names: object, type: unknown, listener: unknown): string | undefined {
  const known = Object.keys(names);
  const name = String(type);
  if (typeof listener !== 'function')
    throw new InvalidOptionError('listener', 'a function', listener, { owner: `${owner}.on("${name}")` });
  if (typeof type === 'string' && known.includes(type)) return undefined;
  const nearest = nearestName(name, known);
  const hint = nearest === undefined ? `expected one of ${known.join(', ')}` : `did you mean "${nearest}"?`;
  return `on("${name}"): this transport has no such event, so the listener is never called; ${hint}`;
}

/** The type of the callback for each event, by its `type`. A type alias, since Nest needs an index signature. */
export type CallbacksOf<Event extends { readonly type: string }> = {
  readonly [Type in Event['type']]: (event: Extract<Event, { readonly type: Type }>) => void;
};

/**
 * A connection event. The status itself is on Nest's `status` observable.
 * @publicApi
 */
export type StanConnectionEvent = Exclude<DriverEvent, { readonly type: 'status' }>;

/**
 * The events of `ServerStan.on()`.
 * @publicApi
 */
export type StanServerEvents = CallbacksOf<StanConnectionEvent | DeliveryEvent | ParkingEvent | EventsLostEvent>;

export const connectionEventNames: EventNames<CallbacksOf<StanConnectionEvent>> = {
  connectAttemptFailed: true,
  transportLost: true,
  transportRestored: true,
  serverSilent: true,
  serverAnswered: true,
  sessionLost: true,
  sessionRestored: true,
  subscribeAttemptFailed: true,
  gaveUp: true,
  warning: true,
};

export const serverEventNames: EventNames<StanServerEvents> = {
  ...connectionEventNames,
  handled: true,
  handlerError: true,
  deadLettered: true,
  deadLetterFailed: true,
  undecodable: true,
  ackWaitNear: true,
  deliverySkipped: true,
  parked: true,
  unparked: true,
  gapOpen: true,
  eventsLost: true,
};
