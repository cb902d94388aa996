import type { DeadLetter, DeadLetterPublisher } from '../../core/delivery/dead-letter.js';
import type { Driver } from '../../core/driver/driver.js';
import { describeError } from '../../core/errors/describe.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import type { OptionalChannels } from './optional-channels.js';

/** Checks the dead-letter subjects of a server, and publishes to them. */
export class DeadLetterSubjects {
  /** The last failure to store a dead letter, by subject. */
  private readonly unstored = new Map<string, string>();

  constructor(
    private readonly driver: Driver,
    private readonly publisher: DeadLetterPublisher,
    private readonly optional: OptionalChannels,
    /** A service may start even if its default dead-letter subject cannot be created. */
    private readonly service: string | undefined,
  ) {}

  get problems(): readonly string[] {
    return [...this.unstored.values()];
  }

  /** Rejects if the broker may delete dead letters on this subject before they are read. */
  async check(subject: string): Promise<void> {
    const check = async (): Promise<void> => this.driver.assertKept?.(subject);
    if (this.service === undefined || subject !== getDeadLetterSubject(this.service)) await check();
    else await this.optional.open(subject, 'dead letters cannot be stored', check);
  }

  async store(subject: string, deadLetter: DeadLetter): Promise<void> {
    try {
      await this.publisher.store(subject, deadLetter);
      this.unstored.delete(subject);
    } catch (error) {
      const reason = describeError(error).message;
      this.unstored.set(
        subject,
        `dead letters cannot be stored on "${subject}", so their events stay pending: ${reason}`,
      );
      throw error;
    }
  }
}
