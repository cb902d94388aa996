const deleted = Symbol('deleted');

/** Longer arrays are shortened once most of their entries are deleted. */
const maxKeptLength = 4_096;

/**
 * A `Map` for sequences that are mostly set in rising order, and deleted soon afterwards. V8 keeps reallocating the table of
 * such a `Map`, whereas this one reuses two sorted arrays. A sequence that breaks the order moves their entries to a `Map`.
 */
export class SequenceMap<Value> {
  /** The entries that were set before those in the arrays. */
  private earlier: Map<number, Value> | undefined = undefined;
  /** Used from `head` to `end`. */
  private readonly sequences: number[] = [];
  private readonly slots: (Value | typeof deleted)[] = [];
  private head = 0;
  private end = 0;
  /** The entries in the arrays that are not deleted. */
  private count = 0;

  get size(): number {
    return this.count + (this.earlier?.size ?? 0);
  }

  has(sequence: number): boolean {
    return this.findIndex(sequence) >= 0 || this.earlier?.has(sequence) === true;
  }

  get(sequence: number): Value | undefined {
    const index = this.findIndex(sequence);
    return index >= 0 ? (this.slots[index] as Value) : this.earlier?.get(sequence);
  }

  /** An existing sequence keeps its position in the order. */
  set(sequence: number, value: Value): void {
    const index = this.findIndex(sequence);
    if (index >= 0) this.slots[index] = value;
    else if (this.earlier?.has(sequence) === true) this.earlier.set(sequence, value);
    else this.append(sequence, value);
  }

  delete(sequence: number): void {
    const index = this.findIndex(sequence);
    if (index < 0) {
      this.earlier?.delete(sequence);
      return;
    }
    this.slots[index] = deleted;
    this.count -= 1;
    while (this.head < this.end && this.slots[this.head] === deleted) this.head += 1;
    if (this.count === 0) this.compact();
  }

  clear(): void {
    this.earlier = undefined;
    this.head = this.end = this.count = this.sequences.length = this.slots.length = 0;
  }

  /** The sequence that was set first. */
  firstSequence(): number | undefined {
    return this.earlier?.keys().next().value ?? (this.count === 0 ? undefined : this.sequences[this.head]);
  }

  /** A copy, in the order in which the sequences were set. So are `values()` and `entries()`. */
  keys(): number[] {
    return this.entries().map(([sequence]) => sequence);
  }

  values(): Value[] {
    const recent = this.slots.slice(this.head, this.end).filter((value): value is Value => value !== deleted);
    return [...(this.earlier?.values() ?? []), ...recent];
  }

  entries(): [sequence: number, value: Value][] {
    const entries = [...(this.earlier ?? [])];
    this.forEachRecent((sequence, value) => entries.push([sequence, value]));
    return entries;
  }

  /** Negative if the arrays do not have the sequence. */
  private findIndex(sequence: number): number {
    const { sequences } = this;
    let low = this.head;
    let high = this.end - 1;
    if (low > high || sequence > (sequences[high] as number)) return -1;
    // Hot path: the oldest entry is usually deleted first.
    if (sequences[low] === sequence) return low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] as number) < sequence) low = middle + 1;
      else high = middle;
    }
    return sequences[low] === sequence && this.slots[low] !== deleted ? low : -1;
  }

  private append(sequence: number, value: Value): void {
    if (this.count > 0 && sequence <= (this.sequences[this.end - 1] as number)) this.moveToEarlier();
    else if (this.end === this.slots.length && this.count * 2 < this.end) this.compact();
    this.sequences[this.end] = sequence;
    this.slots[this.end] = value;
    this.end += 1;
    this.count += 1;
  }

  private moveToEarlier(): void {
    const earlier = this.earlier ?? new Map<number, Value>();
    this.forEachRecent((sequence, value) => earlier.set(sequence, value));
    this.clear();
    this.earlier = earlier;
  }

  /** Moves the entries to the start of the arrays. */
  private compact(): void {
    const { sequences, slots, head, end } = this;
    this.head = this.end = 0;
    for (let index = head; index < end; index += 1) {
      const value = slots[index] as Value | typeof deleted;
      if (value === deleted) continue;
      slots[index] = deleted;
      sequences[this.end] = sequences[index] as number;
      slots[this.end] = value;
      this.end += 1;
    }
    if (slots.length > maxKeptLength) sequences.length = slots.length = this.end;
  }

  private forEachRecent(visit: (sequence: number, value: Value) => unknown): void {
    for (let index = this.head; index < this.end; index += 1)
      if (this.slots[index] !== deleted) visit(this.sequences[index] as number, this.slots[index] as Value);
  }
}
