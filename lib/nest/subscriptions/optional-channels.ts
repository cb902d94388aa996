import { systemClock } from '../../core/clock.js';
import type { ClockTimer } from '../../core/clock.js';
import type { Driver } from '../../core/driver/driver.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { PublishRefusedError } from '../../core/errors/publish.js';
import { isError } from '../../core/errors/describe.js';

/** How long to wait before the server is asked again. */
const retryIntervalMs = 60_000;

/**
 * Opens channels that no option names: they follow from others. If the server refuses one, as a server does that has all the
 * channels that it allows, the service works without it, health says what is missing, and it is tried again.
 */
export class OptionalChannels {
  private readonly refused = new Map<string, string>();
  private readonly timers = new Map<string, ClockTimer>();
  private isClosed = false;

  /** A sentence for each that is missing. */
  get problems(): readonly string[] {
    return [...this.refused.values()];
  }

  /** Makes the channels of these subjects first, so that the last free ones of the server are for them. */
  async createRequiredChannels(driver: Pick<Driver, 'ensureChannel'>, subjects: ReadonlySet<string>): Promise<void> {
    const make = async (subject: string): Promise<void> => {
      try {
        await driver.ensureChannel(subject);
      } catch (error) {
        // Its handler is refused with the same words.
        if (!isRefusal(error)) throw error;
      }
    };
    await Promise.all([...subjects].map(make));
  }

  /**
   * Rejects only if the channel was not refused.
   * @param without - what does not work without it
   */
  async open(subject: string, without: string, open: () => Promise<void>): Promise<void> {
    try {
      await open();
      this.refused.delete(subject);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      this.refused.set(subject, `${without}: ${error.message}`);
      this.openLater(subject, without, open);
    }
  }

  close(): void {
    this.isClosed = true;
    for (const timer of this.timers.values()) timer.cancel();
  }

  private openLater(subject: string, without: string, open: () => Promise<void>): void {
    if (this.isClosed) return;
    const timer = systemClock.startTimer(retryIntervalMs, () => {
      // Any other error comes from a connection that is away, and then it is tried again, too.
      this.open(subject, without, open).catch(() => this.openLater(subject, without, open));
    });
    timer.unref();
    this.timers.set(subject, timer);
  }
}

function isRefusal(error: unknown): error is Error {
  return isError(error) && (error instanceof SubscribeFailedError || error instanceof PublishRefusedError);
}
