import type { RetryRecord, WaitingStream } from '../../driver/waiting-stream.js';
import { errorText } from '../../errors/describe.js';
import type { ResolvedSubscriptionOptions } from '../../options/subscription.js';
import type { Clock } from '../../util/clock.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * Keeps a record on the server for each failed event of a handler, so that all instances count its failures rather than its
 * deliveries. If a record cannot be read or written, the event runs and waits anyway. No method rejects.
 */
export class RetryRecords {
  /** Events that may predate retry records. The server's count applies to each until it has a record. */
  private readonly unrecorded = new WeakSet<TrackedEvent>();
  private warnedAtMs = -Infinity;

  constructor(private readonly setup: RetryRecordsSetup) {}

  /** Reads the record of an event that is about to run. Returns undefined unless this is the first run of a redelivery. */
  load(event: TrackedEvent): Promise<void> | undefined {
    const { message, source, tries } = event;
    return message.redelivered && source.kind === 'delivered' && tries === 1 ? this.read(event) : undefined;
  }

  /** The event's earlier failures; undefined if records do not apply to it. */
  countFailures(event: TrackedEvent): number | undefined {
    if (event.source.kind !== 'delivered') return undefined;
    return event.storedRetry?.record.failures ?? (this.unrecorded.has(event) ? undefined : 0);
  }

  /** Call it before the nak, so that the next delivery finds the record. */
  async save(event: TrackedEvent, failure: RecordedFailure): Promise<void> {
    const { stream, clock, options } = this.setup;
    const { subject, sequence, timestampNs, reply: ack = '' } = event.message;
    const { failures, error, version, retryInMs } = failure;
    const nowMs = Math.round(clock.epochMs());
    const record: RetryRecord = {
      v: 1,
      subject,
      sequence,
      timestampNs,
      ack,
      key: event.key,
      version,
      failures,
      error,
      since: event.storedRetry?.record.since ?? nowMs,
      retryAt: nowMs + Math.round(retryInMs),
      canDeadLetter: options.deadLetter !== undefined,
    };
    try {
      event.setStoredRetry(await stream.write(record, event.storedRetry));
      // The app may have acked it manually meanwhile.
      if (event.isSettled()) this.remove(event);
    } catch (cause) {
      this.warn('written', cause);
    }
  }

  /** Call it after the ack. */
  remove({ storedRetry }: TrackedEvent): void {
    if (storedRetry !== undefined) void this.setup.stream.delete(storedRetry);
  }

  private async read(event: TrackedEvent): Promise<void> {
    const { stream, options } = this.setup;
    const id = { ack: event.message.reply ?? '', timestampNs: event.message.timestampNs };
    try {
      event.setStoredRetry(await stream.read(id));
      // With `perKey`, the server's count includes each time that the event was sent back.
      if (event.storedRetry === undefined && options.perKey === undefined && (await stream.predates(id)))
        this.unrecorded.add(event);
    } catch (cause) {
      this.warn('read', cause);
    }
  }

  private warn(action: string, cause: unknown): void {
    const { clock, handlerName, warn } = this.setup;
    if (clock.nowMs() - this.warnedAtMs < warningIntervalMs) return;
    this.warnedAtMs = clock.nowMs();
    const effect = 'so failed events may be missing from "retries list" and get extra deliveries';
    warn(`${handlerName}: a retry record cannot be ${action}, ${effect}: ${errorText(cause, 300)}`);
  }
}

interface RetryRecordsSetup {
  readonly stream: WaitingStream;
  readonly options: ResolvedSubscriptionOptions;
  readonly handlerName: string;
  readonly clock: Clock;
  readonly warn: (text: string) => void;
}

type RecordedFailure = Pick<RetryRecord, 'failures' | 'error' | 'version'> & { readonly retryInMs: number };

const warningIntervalMs = 60_000;
