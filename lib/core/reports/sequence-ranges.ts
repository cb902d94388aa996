export interface SequenceRange {
  readonly from: number;
  readonly to: number;
}

/** A set of sequences that takes memory per gap. When it is full, it forgets its lowest sequences. */
export class SequenceRanges {
  /** Whether a sequence up to here was added is unknown. */
  private forgottenTo = 0;
  /** In order; they never touch. */
  private readonly ranges: { from: number; to: number }[] = [];

  constructor(private readonly capacity = maxRanges) {}

  /** A set that forgets nothing. The ranges may overlap. */
  static from(ranges: readonly SequenceRange[]): SequenceRanges {
    const set = new SequenceRanges(Infinity);
    for (const { from, to } of ranges) set.add(from, to);
    return set;
  }

  has(sequence: number): boolean {
    return (this.ranges[findRangeIndex(this.ranges, sequence)]?.from ?? Infinity) <= sequence;
  }

  add(from: number, to = from): void {
    const { ranges } = this;
    const last = ranges[ranges.length - 1];
    if (last?.to === from - 1) {
      last.to = to;
      return;
    }
    const start = findRangeIndex(this.ranges, from - 1);
    let end = start;
    while ((ranges[end]?.from ?? Infinity) <= to + 1) end += 1;
    const joined = { from: Math.min(from, ranges[start]?.from ?? from), to: Math.max(to, ranges[end - 1]?.to ?? to) };
    ranges.splice(start, end - start, joined);
    if (ranges.length <= this.capacity) return;
    const forgotten = ranges.splice(0, this.capacity / 4);
    this.forgottenTo = Math.max(this.forgottenTo, forgotten.at(-1)?.to ?? 0);
  }

  list(): SequenceRange[] {
    return this.listPresent({ from: 0, to: Infinity });
  }

  /** The parts of a range that are in the set. */
  listPresent({ from, to }: SequenceRange): SequenceRange[] {
    if (from > to) return [];
    return this.ranges
      .slice(findRangeIndex(this.ranges, from), findRangeIndex(this.ranges, to) + 1)
      .filter((range) => range.from <= to)
      .map((range) => ({ from: Math.max(from, range.from), to: Math.min(to, range.to) }));
  }

  /** Like `listPresent()`, plus the forgotten sequences. */
  listPossible({ from, to }: SequenceRange): SequenceRange[] {
    const forgotten = from <= this.forgottenTo ? [{ from, to: Math.min(to, this.forgottenTo) }] : [];
    return [...forgotten, ...this.listPresent({ from, to })];
  }

  /** The parts of a range that were certainly never added. */
  listMissing({ from, to }: SequenceRange): SequenceRange[] {
    const missing: SequenceRange[] = [];
    let next = Math.max(from, this.forgottenTo + 1);
    for (const range of this.listPresent({ from: next, to })) {
      if (range.from > next) missing.push({ from: next, to: range.from - 1 });
      next = range.to + 1;
    }
    return next > to ? missing : [...missing, { from: next, to }];
  }
}

/** The index of the first range that ends at the sequence or after it. The ranges must be sorted. */
export function findRangeIndex(ranges: readonly SequenceRange[], sequence: number): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ranges[middle]?.to ?? 0) < sequence) low = middle + 1;
    else high = middle;
  }
  return low;
}

export const maxRanges = 4_096;

export function countSequences(ranges: readonly SequenceRange[]): number {
  return ranges.reduce((sum, { from, to }) => sum + to - from + 1, 0);
}

export function toRanges(sequences: readonly number[]): SequenceRange[] {
  const ranges: { from: number; to: number }[] = [];
  for (const sequence of sequences.toSorted((one, other) => one - other)) {
    const last = ranges.at(-1);
    if (last?.to === sequence - 1) last.to = sequence;
    else ranges.push({ from: sequence, to: sequence });
  }
  return ranges;
}

/** Each range as its distance from the previous one and its length, which takes a few bytes. */
export function encodeRanges(ranges: readonly SequenceRange[]): number[] {
  const merged = SequenceRanges.from(ranges).list();
  return merged.flatMap(({ from, to }, index) => [from - (merged[index - 1]?.to ?? 0), to - from]);
}

/** Returns `undefined` for anything that `encodeRanges()` cannot have written. */
export function decodeRanges(value: unknown): SequenceRange[] | undefined {
  if (!Array.isArray(value) || !value.every(Number.isSafeInteger)) return undefined;
  const ranges: SequenceRange[] = [];
  for (let index = 0; index < value.length; index += 2) {
    const [distance = -1, length = -1] = value.slice(index, index + 2) as number[];
    const from = (ranges.at(-1)?.to ?? 0) + distance;
    if (distance < 0 || length < 0 || !Number.isSafeInteger(from + length)) return undefined;
    ranges.push({ from, to: from + length });
  }
  return ranges;
}
