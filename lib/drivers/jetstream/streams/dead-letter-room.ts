import { QueueFullError } from '../../../core/dead-letters/queue-full.error.js';
import { formatShellCommand } from '../../../core/errors/shell-command.js';
import { systemClock } from '../../../core/util/clock.js';
import type { JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { maxFillRatio } from './own-stream-table.js';

/**
 * Keeps the last part of a limited dead-letter stream free for the markers that close its entries. A stream that drops
 * its oldest messages and has other subjects too is normally full, so it is left to its limits.
 */
export class DeadLetterRoom {
  /** From the latest read; `undefined` if the stream has no limit to observe. */
  private stream: StreamInfo | undefined;
  /** What was admitted since that read. */
  private admitted = { bytes: 0, messages: 0 };
  private reading: Promise<void> | undefined;
  private readAtMs = -Infinity;

  constructor(
    private readonly subject: string,
    private readonly api: JetStreamApi,
    /** Whether the stream may be changed. Cleared after the only attempt. */
    private mayUpdate: boolean,
  ) {}

  /** @throws QueueFullError if the stream has no room for a dead letter of this size */
  async reserve(bytes: number): Promise<void> {
    // Other instances write to the stream too, so a stream with a limit is read each time.
    if (this.stream !== undefined || systemClock.nowMs() - this.readAtMs > limitCheckIntervalMs)
      await (this.reading ??= this.read().finally(() => (this.reading = undefined)));
    if (this.stream === undefined) return;
    const { config, state } = this.stream;
    const { max_bytes: maxBytes = -1, max_msgs: maxMessages = -1 } = config;
    const admitted = { bytes: this.admitted.bytes + bytes + recordOverheadBytes, messages: this.admitted.messages + 1 };
    if (maxBytes > 0 && state.bytes + admitted.bytes > maxBytes * maxFillRatio)
      throw this.toFullError(this.stream, `--max-bytes=${2 * Math.max(maxBytes, bytes)}`);
    if (maxMessages > 0 && state.messages + admitted.messages > maxMessages * maxFillRatio)
      throw this.toFullError(this.stream, `--max-msgs=${2 * maxMessages}`);
    this.admitted = admitted;
  }

  private async read(): Promise<void> {
    try {
      const stream = await this.api.findStream(this.subject);
      this.stream = stream !== undefined && isLimited(stream, this.subject) ? stream : undefined;
      this.admitted = { bytes: 0, messages: 0 };
      if (this.stream === undefined || this.stream.config.discard === 'new' || !this.mayUpdate) return;
      // Several instances together can pass the check, and the server must then reject rather than discard.
      this.mayUpdate = false;
      await this.api.updateStream({ ...this.stream.config, discard: 'new' });
    } catch {
      // The estimate stays, and the publish reports a server that does not respond.
    } finally {
      this.readAtMs = systemClock.nowMs();
    }
  }

  private toFullError({ config: { name } }: StreamInfo, raise: string): QueueFullError {
    const edit = formatShellCommand('nats stream edit', [name], [raise]);
    return new QueueFullError(this.subject, name, `run "${edit}"`);
  }
}

function isLimited({ config }: StreamInfo, subject: string): boolean {
  const { max_bytes: maxBytes = -1, max_msgs: maxMessages = -1, discard, subjects } = config;
  return (maxBytes > 0 || maxMessages > 0) && (discard === 'new' || subjects?.join() === subject);
}

/** How soon a limit is noticed that an operator has added. */
const limitCheckIntervalMs = 1_000;

/** Upper bound of the headers, and of the store's record around a message. */
const recordOverheadBytes = 200;
