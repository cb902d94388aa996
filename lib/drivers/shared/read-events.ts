import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { queueMicrotask, systemClock } from '../../core/util/clock.js';

/** How long to wait for events while reading a channel, in milliseconds. */
export interface ReadTimeouts {
  /** The wait for the first event if the server, like STAN, does not say whether the channel is empty. */
  readonly emptyAfterMs: number;
  /** The wait for each further event. */
  readonly stalledAfterMs: number;
}

export interface EventReading {
  readonly request: Omit<DriverSubscriptionRequest, 'resumeAt'>;
  readonly patience: ReadTimeouts;
  /**
   * Receives an event, and returns true to stop reading. Without a durable name, each event arrives once and in order;
   * with one, redeliveries are passed on too.
   */
  readonly take: (event: DriverMessage) => boolean | Promise<boolean>;
  /**
   * Called after a timeout with the highest sequence so far, or 0. Returns an error, or `undefined` to end normally.
   */
  readonly onSilence: (last: number) => Error | undefined;
}

/** Reading ended before the last event arrived. The message says why, and what to do. */
export class ReadError extends Error {
  override readonly name = 'ReadError';
}

/**
 * Reads a channel until `take` returns true or no more events arrive, then closes the subscription. A durable is kept.
 * @throws ReadError if events may be missing because the connection was lost or the server was restarted
 */
export async function readEvents(driver: Driver, { request, patience, take, onSilence }: EventReading): Promise<void> {
  const { subject, startAt } = request;
  const isDurable = request.durableName !== undefined;
  const end = new ReadingEnd();
  let last = 0;
  // Events sent while the connection was lost are redelivered, but after later ones.
  let wasLost = false;
  const connectionLost = (): ReadError =>
    new ReadError(`the connection was lost while "${subject}" was read; try again`);
  const stopListening = driver.on(({ type }) => (wasLost ||= type === 'transportLost' && !isDurable));
  const resumeAt = (serverChanged: boolean): DriverSubscriptionRequest['startAt'] => {
    wasLost = false;
    if (serverChanged && !isDurable)
      end.fail(new ReadError(`the server was restarted while "${subject}" was read; try again`));
    return last === 0 ? startAt : { sequence: last + 1 };
  };
  // One network read delivers many events, and restarting the timer for each of them is expensive.
  let isTimerFresh = false;
  const expectMore = (): void => {
    if (isTimerFresh) return;
    isTimerFresh = true;
    queueMicrotask(() => (isTimerFresh = false));
    end.expect(patience.stalledAfterMs, () => onSilence(last));
  };
  const onTaken = (isLast: boolean): void => {
    if (isLast) end.reach();
    else expectMore();
  };
  const onEvent = (event: DriverMessage): void => {
    const { sequence } = event;
    const isNew = sequence > last;
    if (end.isReached || (!isNew && !isDurable)) return;
    const hasGap = sequence > last + 1 && (last > 0 || startAt !== 'lastReceived');
    if (wasLost && hasGap) end.fail(connectionLost());
    wasLost = false;
    last = Math.max(last, sequence);
    const taken = take(event);
    if (typeof taken !== 'boolean') taken.then(onTaken, (error: unknown) => end.fail(error as Error));
    // A redelivery does not suggest that more events will follow.
    else if (taken || isNew) onTaken(taken);
  };
  try {
    const subscription = await driver.subscribe({ ...request, resumeAt }, onEvent);
    // Events may have arrived already, and started their own timeout.
    if (last === 0) {
      const limitMs = firstWithinMs(subscription, patience);
      end.expect(limitMs, () => (wasLost ? connectionLost() : onSilence(last)));
    }
    await end.reached.finally(() => subscription.close());
  } finally {
    stopListening();
    end.reach();
  }
}

function firstWithinMs({ hasEvents }: DriverSubscription, { emptyAfterMs, stalledAfterMs }: ReadTimeouts): number {
  if (hasEvents === undefined) return emptyAfterMs;
  return hasEvents ? stalledAfterMs : 0;
}

/** Settles on the last event, a failure or a timeout, whichever comes first. */
class ReadingEnd {
  readonly reached: Promise<void>;
  isReached = false;
  private cancel: () => void = () => undefined;
  private settle!: (error: Error | undefined) => void;

  constructor() {
    this.reached = new Promise((resolve, reject) => {
      this.settle = (error) => (error === undefined ? resolve() : reject(error));
    });
    // It may reject while the caller still awaits the subscription, before a handler is attached.
    this.reached.catch(() => undefined);
  }

  /** Restarts the timeout. When it expires, reading ends with the result of `failure`. */
  expect(ms: number, failure: () => Error | undefined): void {
    if (this.isReached) return;
    this.cancel();
    this.cancel = systemClock.after(ms, () => this.finish(failure()));
  }

  reach(): void {
    this.finish(undefined);
  }

  fail(error: Error): void {
    this.finish(error);
  }

  private finish(error: Error | undefined): void {
    this.cancel();
    this.isReached = true;
    this.settle(error);
  }
}

/** A lost delivery is repeated after this time. Acks are sent immediately, so it can be short. */
const ackWaitMs = 5_000;

/** An ephemeral subscription, which leaves no state on the server. */
export function readRequest(
  subject: string,
  startAt: DriverSubscriptionRequest['startAt'],
  maxInFlight: number,
): Omit<DriverSubscriptionRequest, 'resumeAt'> {
  return { subject, startAt, maxInFlight, queueGroup: undefined, durableName: undefined, ackWaitMs, manualAck: false };
}
