import type { Driver, DriverMessage, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { systemClock } from '../../core/util/clock.js';
import { errorCodes } from '../../drivers/jetstream/connection/error-codes.js';
import type { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { createNoReplyError, silenceMs } from './stream-writer.js';
import type { StreamWriter } from './stream-writer.js';

/**
 * Why a run ended.
 * - `doubt`: a write was rejected or not acked, so the stream has to be read to learn its state.
 * - `emptied`: STAN has dropped all remaining events.
 * - `old`: an event may have been forwarded before the start of the duplicate window.
 */
export type RunEnd =
  | { readonly type: 'stopped' }
  | { readonly type: 'doubt'; readonly error: Error }
  | { readonly type: 'emptied' }
  | { readonly type: 'old'; readonly event: DriverMessage };

export interface RunOptions {
  readonly driver: Driver;
  readonly writer: StreamWriter;
  readonly request: Omit<DriverSubscriptionRequest, 'queueGroup' | 'ackWaitMs' | 'manualAck' | 'resumeAt'>;
  /** Where to resume after a lost session. A durable resumes from its own position. */
  readonly resumeAt: DriverSubscriptionRequest['resumeAt'];
  /** Receives each event in channel order, and writes it with {@link ChannelRun.write} or ends the run. */
  readonly take: (message: DriverMessage) => void;
  readonly onStored: (message: DriverMessage) => void;
}

/**
 * One subscription whose events are written to a stream until a write fails. Each event is acked to STAN only once
 * JetStream has stored it, so STAN's `maxInFlight` provides backpressure.
 */
export class ChannelRun {
  private readonly ended = Promise.withResolvers<RunEnd>();
  private isOver = false;
  private sentCount = 0;
  private replyCount = 0;
  private writtenTo = '';
  private lastReplyAtMs = systemClock.nowMs();

  constructor(private readonly options: RunOptions) {}

  /** Reads until the run ends, closes the subscription and returns the reason. Never rejects. */
  async read(): Promise<RunEnd> {
    const { driver, request, resumeAt, take } = this.options;
    const complete = { ...request, queueGroup: undefined, ackWaitMs: 30_000, manualAck: true, resumeAt };
    // The driver repeats an unconfirmed request in the next session. A server that has lost the channel must not get
    // the durable, which would start at an old sequence and hide the restart.
    void this.ended.promise.then(() => (complete.durableName = undefined));
    const watch = setInterval(() => this.checkReplyTimeout(), silenceMs / 4);
    // The next session may be with a server that has lost its events.
    const stopListening = driver.on(({ type }) => type === 'sessionLost' && this.end({ type: 'stopped' }));
    try {
      const subscription = await driver.subscribe(complete, (message) => {
        if (!this.isOver) take(message);
      });
      await this.ended.promise;
      await subscription.close();
    } catch (error) {
      this.end({ type: 'doubt', error: error as Error });
    }
    clearInterval(watch);
    stopListening();
    return this.ended.promise;
  }

  /** Writes one event; the run ends if that fails. */
  write(subject: string, headers: string, message: DriverMessage): void {
    if (this.isIdle) this.lastReplyAtMs = systemClock.nowMs();
    this.sentCount += 1;
    this.writtenTo = subject;
    const index = this.sentCount;
    this.options.writer.write(subject, headers, message.data, (error) => this.written(message, index, error));
  }

  end(reason: RunEnd): void {
    this.isOver = true;
    this.ended.resolve(reason);
  }

  private get isIdle(): boolean {
    return this.replyCount === this.sentCount;
  }

  private written(message: DriverMessage, index: number, error: JetStreamApiError | undefined): void {
    this.replyCount += 1;
    this.lastReplyAtMs = systemClock.nowMs();
    // This write was rejected only because the previous one got no ack.
    const isConsequence = error?.errorCode === errorCodes.wrongLastSequence && this.replyCount < index;
    if (error !== undefined) this.end({ type: 'doubt', error: isConsequence ? createNoReplyError() : error });
    if (this.isOver) return;
    message.ack();
    this.options.onStored(message);
  }

  private checkReplyTimeout(): void {
    if (this.isIdle || systemClock.nowMs() - this.lastReplyAtMs < silenceMs) return;
    const reason = `the user of "migrate copy" is not allowed to publish to "${this.writtenTo}": add it to the user's permissions`;
    const isForbidden = this.options.writer.isForbidden(this.writtenTo, this.lastReplyAtMs);
    this.end({ type: 'doubt', error: isForbidden ? new Error(reason) : createNoReplyError() });
  }
}
