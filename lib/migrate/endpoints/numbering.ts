/** From an event of STAN on, how much higher its number is in the stream. */
interface Shift {
  readonly from: number;
  readonly by: number;
}

/**
 * Which number an event of STAN has in the copy: the same, unless STAN was restarted without its events, and has begun to
 * count anew.
 */
export class Numbering {
  constructor(private readonly shifts: readonly Shift[] = []) {}

  static parse(text: string | undefined): Numbering {
    return new Numbering(text === undefined ? [] : (JSON.parse(text) as Shift[]));
  }

  /** How often STAN has begun again with 1. */
  get restarts(): number {
    return this.shifts.length;
  }

  toStream(sequence: number): number {
    return sequence + (this.shifts.findLast(({ from }) => sequence >= from)?.by ?? 0);
  }

  /** 0 for an event that STAN has lost. */
  toStan(streamSequence: number): number {
    const index = this.shifts.findLastIndex(({ from, by }) => streamSequence >= from + by);
    const sequence = streamSequence - (this.shifts[index]?.by ?? 0);
    const next = this.shifts[index + 1];
    return next !== undefined && sequence >= next.from ? 0 : sequence;
  }

  /** The event `from` of STAN gets the number `streamSequence`, and those behind it go on from there. */
  restartedAt(from: number, streamSequence: number): Numbering {
    return new Numbering([...this.shifts, { from, by: streamSequence - from }]);
  }

  toString(): string {
    return JSON.stringify(this.shifts);
  }
}
