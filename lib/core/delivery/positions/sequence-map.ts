/**
 * A `Map` by sequence that usually holds at most one entry, which it stores inline. V8 keeps reallocating the table of
 * such a `Map`, and with hundreds of subscriptions collecting those tables takes longer than the deliveries.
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
