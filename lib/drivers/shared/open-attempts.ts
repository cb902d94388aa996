const firstCapacity = 16;

/**
 * Publishes that wait for their ack, by consecutive numbers: a ring buffer for the newest, and a map for the few whose ack
 * is late. A `Map` for all of them would burden the garbage collector: V8 allocates a new table each time one is full, and
 * an old table keeps the later ones alive until the next full collection.
 */
export class OpenAttempts<Value> {
  private ring: (Value | undefined)[] = new Array<undefined>(firstCapacity).fill(undefined);
  /** Attempts older than the ring, oldest first. */
  private readonly late = new Map<number, Value>();
  /** The lowest number in the ring. */
  private first = 1;
  private last = 0;
  private count = 0;

  /** Adds an attempt and returns its number; the first one is 1. */
  add(value: Value): number {
    this.last += 1;
    if (this.last - this.first >= this.ring.length) this.makeRoom();
    this.ring[this.last & (this.ring.length - 1)] = value;
    this.count += 1;
    return this.last;
  }

  /** Removes and returns an attempt; `undefined` if it is not open. */
  take(number: number): Value | undefined {
    if (number < this.first) return this.takeLate(number);
    if (number > this.last) return undefined;
    const index = number & (this.ring.length - 1);
    const value = this.ring[index];
    if (value === undefined) return undefined;
    this.ring[index] = undefined;
    this.count -= 1;
    return value;
  }

  /** Returns an attempt; `undefined` if it is not open. */
  at(number: number): Value | undefined {
    if (number < this.first) return this.late.get(number);
    return number > this.last ? undefined : this.ring[number & (this.ring.length - 1)];
  }

  /** The numbers of all open attempts, in order. */
  numbers(): number[] {
    const numbers = [...this.late.keys()];
    for (let number = this.first; number <= this.last; number += 1) {
      if (this.ring[number & (this.ring.length - 1)] !== undefined) numbers.push(number);
    }
    return numbers;
  }

  private takeLate(number: number): Value | undefined {
    const value = this.late.get(number);
    if (value !== undefined) this.late.delete(number);
    return value;
  }

  private makeRoom(): void {
    if (this.count > this.ring.length / 2) this.grow();
    else this.moveOlderHalf();
  }

  private grow(): void {
    const { ring } = this;
    const grown = new Array<Value | undefined>(ring.length * 2).fill(undefined);
    for (let number = this.first; number < this.last; number += 1)
      grown[number & (grown.length - 1)] = ring[number & (ring.length - 1)];
    this.ring = grown;
  }

  /** Moves the open attempts of the older half to the map. */
  private moveOlderHalf(): void {
    const { ring } = this;
    const until = this.first + ring.length / 2;
    for (let number = this.first; number < until; number += 1) {
      const index = number & (ring.length - 1);
      const value = ring[index];
      if (value === undefined) continue;
      this.late.set(number, value);
      ring[index] = undefined;
      this.count -= 1;
    }
    this.first = until;
  }
}
