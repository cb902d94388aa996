/** Neighbouring sequences share a chunk, which saves memory both for dense and for sparse sequences. */
const chunkLength = 32;

/**
 * Remembers which messages were handled here, so that a redelivered one (its ack was lost or late) is acked again
 * instead of handled again. Bounded: it keeps at least the newest `capacity` sequences and at most twice as many, in
 * whole chunks; an older sequence never replaces a newer one.
 *
 * A message is identified by its sequence *and* its time stamp, since a server that lost its state gives the same
 * sequences to other messages.
 */
export class HandledMemory {
  /** Timestamps by index in the chunk. NaN, which equals nothing, marks an empty slot. */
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
    if (this.chunks.size >= this.maxChunks) this.forgetOlderHalf();
    const chunk = new Array<number>(chunkLength).fill(NaN);
    this.chunks.set(number, chunk);
    this.lastNumber = number;
    this.lastChunk = chunk;
    return chunk;
  }

  /** Half at once, which is cheaper than searching for the oldest each time. */
  private forgetOlderHalf(): void {
    const numbers = [...this.chunks.keys()].sort((a, b) => a - b);
    for (const number of numbers.slice(0, Math.ceil(numbers.length / 2))) this.chunks.delete(number);
  }
}

/** A sequence of the channel and when the server stored it: together they always identify one message. */
export interface KnownMessage {
  readonly sequence: number;
  readonly timestampNs: number;
}

/** Consecutive sequences, and the time stamps of the first and the last. */
interface Range {
  from: number;
  to: number;
  fromNs: number;
  toNs: number;
}

/**
 * The settled sequences of a channel as ranges: it takes memory per gap, not per sequence. Time stamps of a channel
 * never go back while its server keeps its state, so a message belongs to a range only if both its sequence and its
 * time stamp do.
 */
export class SettledRanges {
  /** In order; they never touch. */
  private readonly ranges: Range[] = [];

  constructor(private readonly maxRanges: number) {}

  add({ sequence, timestampNs }: KnownMessage): void {
    const { ranges } = this;
    const last = ranges.at(-1);
    if (last !== undefined && sequence === last.to + 1) {
      last.to = sequence;
      last.toNs = timestampNs;
      return;
    }
    const index = this.findIndex(sequence);
    if ((ranges[index]?.from ?? Infinity) <= sequence) return;
    this.insert(index, sequence, timestampNs);
  }

  has({ sequence, timestampNs }: KnownMessage): boolean {
    const range = this.ranges[this.findIndex(sequence)];
    return range !== undefined && range.from <= sequence && range.fromNs <= timestampNs && timestampNs <= range.toNs;
  }

  /**
   * The last of the consecutive settled sequences that begin with `sequence`, and its time; undefined if `sequence` is
   * not settled.
   */
  endOfRun(sequence: number): KnownMessage | undefined {
    const range = this.ranges[this.findIndex(sequence)];
    if (range === undefined || range.from > sequence) return undefined;
    return { sequence: range.to, timestampNs: range.toNs };
  }

  clear(): void {
    this.ranges.length = 0;
  }

  /** The first range that ends at the sequence or after it. */
  private findIndex(sequence: number): number {
    const { ranges } = this;
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((ranges[middle]?.to ?? 0) < sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  private insert(index: number, sequence: number, timestampNs: number): void {
    const { ranges } = this;
    const before = ranges[index - 1];
    const after = ranges[index];
    const joinsBefore = before?.to === sequence - 1;
    const joinsAfter = after?.from === sequence + 1;
    if (joinsBefore && joinsAfter) {
      before.to = after.to;
      before.toNs = after.toNs;
      ranges.splice(index, 1);
    } else if (joinsBefore) {
      before.to = sequence;
      before.toNs = timestampNs;
    } else if (joinsAfter) {
      after.from = sequence;
      after.fromNs = timestampNs;
    } else {
      ranges.splice(index, 0, { from: sequence, to: sequence, fromNs: timestampNs, toNs: timestampNs });
      this.keepBound();
    }
  }

  /** Forgetting a range is safe: its messages are requested again, and HandledMemory knows them. */
  private keepBound(): void {
    if (this.ranges.length > this.maxRanges) this.ranges.splice(-2, 1);
  }
}

/**
 * A `Map` by sequence that mostly holds no entry or one. A single entry needs no table: V8 would make new tables again
 * and again, and with hundreds of subscriptions their garbage collection takes more time than the deliveries.
 */
export class SequenceMap<Value> {
  /** The only entry, if there is just one. */
  private sequence: number | undefined;
  private value: Value | undefined;
  /** All entries, if there are several. */
  private several: Map<number, Value> | undefined;

  get size(): number {
    if (this.sequence !== undefined) return 1;
    return this.several?.size ?? 0;
  }

  get(sequence: number): Value | undefined {
    if (this.sequence === sequence) return this.value;
    return this.isSeveral() ? this.several?.get(sequence) : undefined;
  }

  /** An existing sequence keeps its place in the order. */
  set(sequence: number, value: Value): void {
    if (this.isSeveral()) {
      this.several?.set(sequence, value);
    } else if (this.sequence === undefined || this.sequence === sequence) {
      this.sequence = sequence;
      this.value = value;
    } else {
      this.setSecond(sequence, value);
    }
  }

  delete(sequence: number): void {
    if (this.sequence === sequence) this.clearOnly();
    else if (this.isSeveral()) this.several?.delete(sequence);
  }

  clear(): void {
    this.clearOnly();
    this.several?.clear();
  }

  /** The sequence that was set first. */
  firstSequence(): number | undefined {
    return this.sequence ?? this.several?.keys().next().value;
  }

  values(): Iterable<Value> {
    return this.sequence === undefined ? (this.several?.values() ?? []) : [this.value as Value];
  }

  entries(): [sequence: number, value: Value][] {
    if (this.sequence !== undefined) return [[this.sequence, this.value as Value]];
    return this.several === undefined ? [] : [...this.several];
  }

  private isSeveral(): boolean {
    return this.several !== undefined && this.several.size > 0;
  }

  private setSecond(sequence: number, value: Value): void {
    this.several ??= new Map();
    if (this.sequence !== undefined) this.several.set(this.sequence, this.value as Value);
    this.several.set(sequence, value);
    this.clearOnly();
  }

  private clearOnly(): void {
    this.sequence = undefined;
    this.value = undefined;
  }
}
