import type { KnownMessage } from './settled-ranges.js';

/** Neighbouring sequences share a chunk, which saves memory both for dense and for sparse sequences. */
const chunkLength = 32;

/**
 * Remembers which messages were handled here, so that a redelivered one (its ack was lost or late) is acked again
 * instead of handled again. Bounded: it keeps at least the newest `capacity` sequences and at most twice as many, in
 * whole chunks; an older sequence never replaces a newer one.
 *
 * A message is identified by its sequence *and* its timestamp, since a server that lost its state gives the same
 * sequences to other messages.
 */
export class HandledMemory {
  /** Timestamps by index in the chunk. NaN, which equals nothing, marks an empty entry. */
  private readonly chunks = new Map<number, number[]>();
  private readonly maxChunks: number;
  // The chunk used last, which saves a lookup: sequences come in order.
  private lastNumber = -1;
  private lastChunk: number[] | undefined;

  constructor(capacity: number) {
    this.maxChunks = Math.max(2, Math.ceil(capacity / chunkLength) * 2);
  }

  remember(sequence: number, timestampNs: number): void {
    const number = Math.floor(sequence / chunkLength);
    const chunk = this.getChunk(number) ?? this.addChunk(number);
    chunk[sequence % chunkLength] = timestampNs;
  }

  has(sequence: number, timestampNs: number): boolean {
    return this.getChunk(Math.floor(sequence / chunkLength))?.[sequence % chunkLength] === timestampNs;
  }

  /** The lowest sequence that is remembered. Slow: it searches all chunks. */
  lowest(): KnownMessage | undefined {
    const number = Math.min(...this.chunks.keys());
    for (const [index, timestampNs] of this.chunks.get(number)?.entries() ?? []) {
      if (!Number.isNaN(timestampNs)) return { sequence: number * chunkLength + index, timestampNs };
    }
    return undefined;
  }

  private getChunk(number: number): number[] | undefined {
    if (number !== this.lastNumber) {
      this.lastNumber = number;
      this.lastChunk = this.chunks.get(number);
    }
    return this.lastChunk;
  }

  private addChunk(number: number): number[] {
    if (this.chunks.size >= this.maxChunks) this.evictOlderHalf();
    const chunk = new Array<number>(chunkLength).fill(NaN);
    this.chunks.set(number, chunk);
    this.lastNumber = number;
    this.lastChunk = chunk;
    return chunk;
  }

  /** Evicting half of the chunks at once is cheaper than searching for the oldest chunk each time. */
  private evictOlderHalf(): void {
    const numbers = [...this.chunks.keys()].sort((a, b) => a - b);
    for (const number of numbers.slice(0, Math.ceil(numbers.length / 2))) this.chunks.delete(number);
  }
}
