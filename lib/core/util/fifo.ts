/** A queue whose `take()` is O(1) on average, unlike `shift()` of a large array. */
export class Fifo<Item> {
  private head = 0;

  constructor(private readonly items: (Item | undefined)[] = []) {}

  get size(): number {
    return this.items.length - this.head;
  }

  push(item: Item): void {
    this.items.push(item);
  }

  peek(): Item | undefined {
    return this.items[this.head];
  }

  take(): Item | undefined {
    const item = this.peek();
    if (item === undefined) return undefined;
    this.items[this.head++] = undefined;
    if (this.head * 2 >= this.items.length) {
      this.items.splice(0, this.head);
      this.head = 0;
    }
    return item;
  }

  toArray(): Item[] {
    return this.items.filter((item) => item !== undefined);
  }
}
