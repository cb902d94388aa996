import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

const firstChunkBytes = 2 * 1_024;
const largestChunkBytes = 64 * 1_024;
/** A payload from this size on is handed to the socket as it is; a smaller one is cheaper to copy beside the others. */
const copyLimitBytes = 16 * 1_024;
/** Digits of the largest payload that there can be. */
const longestSize = 16;
/**
 * From this size, data is flushed before the end of the event loop turn, so that client and server work in parallel.
 * Otherwise a client waits for a whole max in flight, and then the server for all of its acks.
 */
const earlyFlushBytes = 16 * 1_024;

/** Buffers a connection's output and passes it to the stream in few, large writes. */
export class Outbound {
  private chunk: Buffer = Buffer.alloc(0);
  private flushed = 0;
  private filled = 0;
  private ready: Uint8Array[] = [];
  private readyBytes = 0;

  /** A duplex other than a socket may deliver the data, and the peer's reply, before `write()` returns. */
  private readonly takesEarlyWrites: boolean;

  constructor(private readonly stream: Duplex) {
    this.takesEarlyWrites = stream instanceof Socket;
  }

  /** Whether enough is buffered for an early flush. */
  get isWorthFlushing(): boolean {
    return this.takesEarlyWrites && this.readyBytes + (this.filled - this.flushed) >= earlyFlushBytes;
  }

  /** Bytes not yet accepted by the network. */
  get pendingBytes(): number {
    return this.readyBytes + (this.filled - this.flushed) + this.stream.writableLength;
  }

  /** Text is latin1. */
  text(text: string): void {
    this.reserve(text.length);
    this.filled += this.chunk.write(text, this.filled, 'latin1');
  }

  /** One MSG: `head` is everything up to the size of the data. */
  message(head: Uint8Array, data: Uint8Array): void {
    this.reserve(head.length + longestSize + 2);
    this.chunk.set(head, this.filled);
    this.filled += head.length;
    this.size(data.length);
    this.lineEnd();
    this.bytes(data);
    this.reserve(2);
    this.lineEnd();
  }

  private size(value: number): void {
    let unit = 1;
    while (unit * 10 <= value) unit *= 10;
    for (; unit >= 1; unit /= 10) this.chunk[this.filled++] = 48 + (Math.floor(value / unit) % 10);
  }

  private lineEnd(): void {
    this.chunk[this.filled++] = 13;
    this.chunk[this.filled++] = 10;
  }

  bytes(bytes: Uint8Array): void {
    if (bytes.length >= copyLimitBytes) {
      this.seal();
      this.push(bytes);
      return;
    }
    this.reserve(bytes.length);
    this.chunk.set(bytes, this.filled);
    this.filled += bytes.length;
  }

  flush(): void {
    this.seal();
    if (this.ready.length === 0) return;
    const writes = this.ready;
    this.ready = [];
    this.readyBytes = 0;
    if (this.stream.destroyed || this.stream.writableEnded) return;
    if (writes.length === 1) {
      this.stream.write(writes[0]);
      return;
    }
    this.stream.cork();
    for (const write of writes) this.stream.write(write);
    this.stream.uncork();
  }

  private reserve(bytes: number): void {
    if (this.chunk.length - this.filled >= bytes) return;
    this.seal();
    const size = Math.min(largestChunkBytes, Math.max(firstChunkBytes, this.chunk.length * 2));
    this.chunk = Buffer.allocUnsafeSlow(Math.max(size, bytes));
    this.flushed = 0;
    this.filled = 0;
  }

  /** Later writes never overwrite the sealed part of the chunk, so the socket may keep reading it. */
  private seal(): void {
    if (this.filled === this.flushed) return;
    this.push(this.chunk.subarray(this.flushed, this.filled));
    this.flushed = this.filled;
  }

  private push(bytes: Uint8Array): void {
    this.ready.push(bytes);
    this.readyBytes += bytes.length;
  }
}
