import type { DeadLetter, DeadLetterPublisher } from '../../core/delivery/dead-letter.js';
import type { Driver } from '../../core/driver/driver.js';
import { describeError } from '../../core/errors/describe.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import type { OptionalChannels } from './optional-channels.js';

/** The subjects to which the dead letters of a server go. */
export class DeadLetterSubjects {
  /** Why dead letters cannot be stored, by their subject. */
  private readonly unstored = new Map<string, string>();

  constructor(
    private readonly driver: Driver,
    private readonly outbox: DeadLetterPublisher,
    private readonly optional: OptionalChannels,
    /** Its dead letters need not have a place before there are any. */
    private readonly service: string | undefined,
  ) {}

  get problems(): readonly string[] {
    return [...this.unstored.values()];
  }

  /** Rejects if what is stored there may be deleted before anybody has read it. */
  async check(subject: string): Promise<void> {
    const check = async (): Promise<void> => this.driver.assertKept?.(subject);
    if (this.service === undefined || subject !== getDeadLetterSubject(this.service)) await check();
    else await this.optional.open(subject, 'dead letters cannot be stored', check);
  }

  async store(subject: string, deadLetter: DeadLetter): Promise<void> {
    try {
      await this.outbox.store(subject, deadLetter);
      this.unstored.delete(subject);
    } catch (error) {
      const reason = describeError(error).message;
      this.unstored.set(subject, `dead letters cannot be stored on "${subject}", so their events stay: ${reason}`);
      throw error;
    }
  }
}
