import { systemClock } from '../../core/clock.js';
import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';

/** How long silence may last while a channel is read, in milliseconds. */
export interface ReadTimeouts {
  /** After which a channel that has sent nothing counts as empty, if the server does not say whether it is, as STAN. */
  readonly emptyAfterMs: number;
  /** After which nothing more is expected. */
  readonly stalledAfterMs: number;
}

export interface EventReading {
  readonly request: Omit<DriverSubscriptionRequest, 'resumeAt'>;
  readonly patience: ReadTimeouts;
  /**
   * Takes an event, and returns true if it wants no more. Without a durable each event comes once, in
   * order; a durable's come as the server sends them, redelivered ones too.
   */
  readonly take: (event: DriverMessage) => boolean | Promise<boolean>;
  /** What a silence means that has lasted too long; without an error it is the end. `last`: the highest sequence, 0 for none. */
  readonly onSilence: (last: number) => Error | undefined;
}

/** Reading ended before the last event had come; the message says why, and what to do. */
export class ReadError extends Error {
  override readonly name = 'ReadError';
}

/**
 * Reads events of a channel until `take` wants no more or no more come; then closes the subscription, which keeps a
 * durable.
 * @throws ReadError if events may be missing, since the connection was lost or the server was restarted
 */
export async function readEvents(driver: Driver, { request, patience, take, onSilence }: EventReading): Promise<void> {
  const { subject, startAt } = request;
  const isDurable = request.durableName !== undefined;
  const end = new ReadingEnd();
  let last = 0;
  // What the server sends while the connection is lost comes again, but behind what follows.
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
  const expectMore = (): void => end.expect(patience.stalledAfterMs, () => onSilence(last));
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
    // What comes a second time, after ack wait, is no sign of more.
    else if (taken || isNew) onTaken(taken);
  };
  try {
    const subscription = await driver.subscribe({ ...request, resumeAt }, onEvent);
    // Events may have come before this line runs; then the wait is theirs.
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

/** Reached by the last event, a failure, or a silence that lasts too long; what comes after the first of them is ignored. */
class ReadingEnd {
  readonly reached: Promise<void>;
  isReached = false;
  private cancel: () => void = () => undefined;
  private settle!: (error: Error | undefined) => void;

  constructor() {
    this.reached = new Promise((resolve, reject) => {
      this.settle = (error) => (error === undefined ? resolve() : reject(error));
    });
    // It may fail while the caller still awaits the subscription, before anybody awaits this.
    this.reached.catch(() => undefined);
  }

  /** Restarts the wait; ends it with the failure, if any, when it takes too long. */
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
