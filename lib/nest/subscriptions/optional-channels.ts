import { systemClock } from '../../core/clock.js';
import type { ClockTimer } from '../../core/clock.js';
import type { Driver } from '../../core/driver/driver.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { PublishRefusedError } from '../../core/errors/publish.js';
import { isError } from '../../core/errors/describe.js';

const retryIntervalMs = 60_000;

/**
 * Opens the channels that a service uses by default, such as those for pauses and replays. If the server rejects one,
 * for example at its channel limit, the service runs without it, health reports what is missing, and it is retried.
 */
export class OptionalChannels {
  private readonly rejected = new Map<string, string>();
  private readonly timers = new Map<string, ClockTimer>();
  private isClosed = false;

  /** One sentence for each missing channel. */
  get problems(): readonly string[] {
    return [...this.rejected.values()];
  }

  /** Creates the channels of the handlers first, so that optional channels do not use up the server's limit. */
  async createRequiredChannels(driver: Pick<Driver, 'ensureChannel'>, subjects: ReadonlySet<string>): Promise<void> {
    const make = async (subject: string): Promise<void> => {
      try {
        await driver.ensureChannel(subject);
      } catch (error) {
        // Subscribing its handler reports the same rejection.
        if (!isRejection(error)) throw error;
      }
    };
    await Promise.all([...subjects].map(make));
  }

  /**
   * Resolves even if the server rejects the channel; rejects for any other error.
   * @param without - what does not work without the channel
   */
  async open(subject: string, without: string, open: () => Promise<void>): Promise<void> {
    try {
      await open();
      this.rejected.delete(subject);
    } catch (error) {
      if (!isRejection(error)) throw error;
      this.rejected.set(subject, `${without}: ${error.message}`);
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
      // Any other error means that the connection is down, so that is retried too.
      this.open(subject, without, open).catch(() => this.openLater(subject, without, open));
    });
    timer.unref();
    this.timers.set(subject, timer);
  }
}

function isRejection(error: unknown): error is Error {
  return isError(error) && (error instanceof SubscribeFailedError || error instanceof PublishRefusedError);
}
