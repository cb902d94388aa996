import { findRangeIndex } from '../../reports/sequence-ranges.js';

/** A sequence of the channel and when the server stored it: together they always identify one message. */
export interface KnownMessage {
  readonly sequence: number;
  readonly timestampNs: number;
}

/** Consecutive sequences, and the timestamps of the first and the last. */
interface Range {
  from: number;
  to: number;
  fromNs: number;
  toNs: number;
}

/**
 * The settled sequences of a channel as ranges: it takes memory per gap, not per sequence. Timestamps of a channel
 * never go back while its server keeps its state, so a message belongs to a range only if both its sequence and its
 * timestamp do.
 */
export class SettledRanges {
  /** Sorted, and never adjacent or overlapping. */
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
    const index = findRangeIndex(this.ranges, sequence);
    if ((ranges[index]?.from ?? Infinity) <= sequence) return;
    this.insert(index, sequence, timestampNs);
  }

  has({ sequence, timestampNs }: KnownMessage): boolean {
    const range = this.ranges[findRangeIndex(this.ranges, sequence)];
    return range !== undefined && range.from <= sequence && range.fromNs <= timestampNs && timestampNs <= range.toNs;
  }

  /**
   * The last of the consecutive settled sequences that begin with `sequence`, and its time; undefined if `sequence` is
   * not settled.
   */
  endOfRun(sequence: number): KnownMessage | undefined {
    const range = this.ranges[findRangeIndex(this.ranges, sequence)];
    if (range === undefined || range.from > sequence) return undefined;
    return { sequence: range.to, timestampNs: range.toNs };
  }

  clear(): void {
    this.ranges.length = 0;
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
      this.enforceMaxRanges();
    }
  }

  /** Forgetting a range is safe: its messages are requested again, and HandledMemory recognizes them. */
  private enforceMaxRanges(): void {
    if (this.ranges.length > this.maxRanges) this.ranges.splice(-2, 1);
  }
}
