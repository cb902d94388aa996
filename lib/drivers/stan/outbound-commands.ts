import { setImmediate } from '../../core/util/clock.js';
import type { NatsConnection } from './vendor-internals.js';

/** A full batch is flushed immediately. */
const batchBytes = 65_536;
/** With fewer commands, as with large events, an extra socket write costs more than it gains. */
const minEarlyFlushCommands = 32;
const noBytes = Buffer.alloc(0);

/**
 * Collects the commands of one event loop iteration in one buffer, and writes it to the socket once. The client would
 * allocate a buffer per command and concatenate them.
 *
 * Order relative to the client's own commands is preserved: its queue is flushed before a batch starts, and a batch is
 * flushed before it queues another command. A batch is lost with its connection, like the client's pending commands.
 * Before authentication, batches go into the client's queue, since the server closes a connection that sends earlier.
 * Source: nats 1.4.12 lib/nats.js (sendCommand, flushPending, closeStream).
 */
export class OutboundCommands {
  /** The buffer into which callers write complete `PUB` commands; read it after each call of {@link reserve}. */
  bytes: Buffer = noBytes;
  private length = 0;
  private commandCount = 0;
  private reservedLength = 0;
  /** The socket for the batch; `null` if the client has to log in first. */
  private stream: NatsConnection['stream'] = null;
  private isFlushScheduled = false;
  private readonly enqueue: NatsConnection['sendCommand'];
  private readonly onImmediate = (): void => {
    this.isFlushScheduled = false;
    this.flush();
    this.nats.flushPending();
  };

  constructor(private readonly nats: NatsConnection) {
    this.enqueue = nats.sendCommand;
    nats.sendCommand = (command) => {
      this.flush();
      this.enqueue.call(nats, command);
      // The client schedules a flush too, but with a global `setImmediate` that a test may have replaced.
      this.scheduleFlush();
    };
  }

  /** Reserves `length` bytes for a command, and returns their position in `bytes`. */
  reserve(length: number): number {
    if (this.length + length > this.bytes.length) this.ensureCapacity(length);
    if (this.length === 0) this.begin();
    this.reservedLength = length;
    return this.length;
  }

  /** Queues the command that was written there. It is flushed at the end of this event loop iteration. */
  send(): void {
    this.length += this.reservedLength;
    this.commandCount += 1;
    if (this.length >= batchBytes) this.flush();
  }

  /** Flushes now if enough commands are queued to justify a socket write. */
  flushIfLarge(): void {
    if (this.commandCount >= minEarlyFlushCommands) this.flush();
  }

  private ensureCapacity(length: number): void {
    this.flush();
    if (length > this.bytes.length) this.bytes = Buffer.allocUnsafeSlow(Math.max(batchBytes, length));
  }

  private begin(): void {
    const { nats } = this;
    nats.flushPending();
    this.stream = nats.infoReceived === true ? nats.stream : null;
    this.scheduleFlush();
  }

  private scheduleFlush(): void {
    if (this.isFlushScheduled) return;
    this.isFlushScheduled = true;
    setImmediate(this.onImmediate);
  }

  private flush(): void {
    const { bytes, length, stream, nats } = this;
    if (length === 0) return;
    this.length = 0;
    this.commandCount = 0;
    this.stream = null;
    if (nats.closed) return;
    if (stream === null) {
      this.enqueue.call(nats, Buffer.from(bytes.subarray(0, length)));
      return;
    }
    if (nats.stream !== stream) return;
    stream.write(bytes.subarray(0, length));
    // The socket still uses the buffer if it could not send everything. A very large buffer is not kept either.
    if (stream.writableLength > 0 || bytes.length > batchBytes) this.bytes = noBytes;
  }
}
