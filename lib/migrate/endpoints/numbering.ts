/** From STAN sequence `from` on, stream sequences are higher by `by`. */
interface Shift {
  readonly from: number;
  readonly by: number;
}

/** Maps STAN sequences to stream sequences. They are equal unless STAN was restarted without its events. */
export class Numbering {
  constructor(private readonly shifts: readonly Shift[] = []) {}

  static parse(text: string | undefined): Numbering {
    return new Numbering(text === undefined ? [] : (JSON.parse(text) as Shift[]));
  }

  /** How many times STAN has restarted its sequences. */
  get restarts(): number {
    return this.shifts.length;
  }

  toStream(sequence: number): number {
    return sequence + (this.shifts.findLast(({ from }) => sequence >= from)?.by ?? 0);
  }

  /** Returns 0 for an event that STAN has lost. */
  toStan(streamSequence: number): number {
    const sequence = this.toStanPosition(streamSequence);
    return this.toStream(sequence) === streamSequence ? sequence : 0;
  }

  /** The STAN sequence of the last event up to `streamSequence` that STAN has not lost; 0 if there is none. */
  toStanPosition(streamSequence: number): number {
    const index = this.shifts.findLastIndex(({ from, by }) => streamSequence >= from + by);
    const sequence = streamSequence - (this.shifts[index]?.by ?? 0);
    return Math.min(sequence, ...this.shifts.slice(index + 1).map(({ from }) => from - 1));
  }

  /** Maps STAN sequence `from` to `streamSequence`, and later events accordingly. */
  restartedAt(from: number, streamSequence: number): Numbering {
    return new Numbering([...this.shifts, { from, by: streamSequence - from }]);
  }

  toString(): string {
    return JSON.stringify(this.shifts);
  }
}
