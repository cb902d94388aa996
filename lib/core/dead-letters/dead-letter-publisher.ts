import type { Driver } from '../driver/driver.js';
import type { StanError } from '../errors/base.js';
import { shortDescription } from '../errors/describe.js';
import { PayloadTooLargeError, PublishRefusedError } from '../errors/publish.js';
import type { ResolvedPublishOptions } from '../options/publish.js';
import { PublishLedger } from '../publishing/publish-ledger.js';
import { splitDeadLetter } from './dead-letter-parts.js';
import { encodeDeadLetter } from './dead-letter.js';
import type { DeadLetter } from './dead-letter.js';

/** Publishes dead letters over the server's own session, with the guarantees of every publish. */
export class DeadLetterPublisher {
  private readonly ledger: PublishLedger;

  constructor(
    private readonly driver: Driver,
    private readonly options: ResolvedPublishOptions,
  ) {
    this.ledger = new PublishLedger({ driver, options });
  }

  /**
   * Stores a dead letter as one message, if necessary with a shortened error, and otherwise in parts. Resolves once the
   * server has stored all of it; rejects with a `StanError` otherwise.
   */
  async store(subject: string, deadLetter: DeadLetter): Promise<void> {
    const encoded = encodeDeadLetter(deadLetter);
    if (this.driver.reserveRoom !== undefined) await this.driver.reserveRoom(subject, encoded.length);
    if ((await this.storeIfFits(subject, encoded)) === undefined) return;
    const shortened = encodeDeadLetter({ ...deadLetter, error: shortDescription(deadLetter.error) });
    let rejection = await this.storeIfFits(subject, shortened);
    while (rejection !== undefined) {
      const parts = splitDeadLetter(deadLetter, encoded, rejection.limitBytes);
      if (parts.length === 0) throw rejection;
      // One at a time, since readers take the last part as proof that the others are stored.
      for (const part of parts) {
        rejection = await this.storeIfFits(subject, part);
        if (rejection !== undefined) break;
      }
    }
  }

  /** Stores one message, such as the list of pauses. */
  storeBytes(subject: string, data: Buffer, headerText = ''): Promise<void> {
    return new Promise((resolve, reject) => {
      const settle = (error: StanError | undefined): void => {
        if (error === undefined) resolve();
        else reject(error);
      };
      this.ledger.publish(subject, data, { settle }, headerText);
    });
  }

  pendingCount(): number {
    return this.ledger.pendingCount;
  }

  close(): void {
    this.ledger.close();
  }

  /** Resolves with an error if the message is too large. Its limit is the size to try next, and always smaller. */
  private async storeIfFits(subject: string, data: Buffer): Promise<PayloadTooLargeError | undefined> {
    const tooLarge = (limitBytes: number, cause?: unknown): PayloadTooLargeError =>
      new PayloadTooLargeError(subject, data.length, Math.floor(limitBytes), { cause });
    const { maxPendingPublishBytes } = this.options;
    if (data.length >= maxPendingPublishBytes) return tooLarge(maxPendingPublishBytes / 2);
    try {
      await this.storeBytes(subject, data);
      return undefined;
    } catch (error) {
      if (error instanceof PayloadTooLargeError) return error;
      if (exceedsStreamLimit(error)) return tooLarge(data.length / 2, error);
      throw error;
    }
  }
}

/**
 * JetStream rejects a message above a stream's `max_msg_size` without naming that limit.
 * Source: nats-server 2.15.2 server/errors.json (JSStreamMessageExceedsMaximumErr), server/store.go (ErrMsgTooLarge).
 */
function exceedsStreamLimit(error: unknown): boolean {
  return error instanceof PublishRefusedError && /message size exceeds maximum|message too large/.test(error.message);
}
