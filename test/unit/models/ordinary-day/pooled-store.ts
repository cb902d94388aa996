import { MemoryEventStore } from 'nestjs-stan/testing';

/** One instance's pool of a shared inbox. As in Postgres, transactions run in parallel, and an id waits for its lock. */
export class PooledStore extends MemoryEventStore<Transaction> {
  /** The number of open transactions. */
  used = 0;

  constructor(
    private readonly size: number,
    /** A committed id, or the end of the transaction that has inserted it. */
    private readonly rows: Map<string, true | Promise<unknown>>,
    private readonly onBegin: () => void,
  ) {
    super({ sweepMs: 60_000 });
  }

  override maxTransactions(): number {
    return this.size;
  }

  override async transaction<T>(work: (tx: Transaction) => Promise<T>): Promise<T> {
    let unlock = (): void => undefined;
    const tx = { inserted: [], ended: new Promise<void>((resolve) => (unlock = resolve)) };
    this.used += 1;
    this.onBegin();
    try {
      const result = await work(tx);
      for (const id of tx.inserted) this.rows.set(id, true);
      return result;
    } catch (error) {
      for (const id of tx.inserted) this.rows.delete(id);
      throw error;
    } finally {
      this.used -= 1;
      unlock();
    }
  }

  override async recordInbox(tx: Transaction, consumer: string, id: string): Promise<boolean> {
    const row = `${consumer} ${id}`;
    while (this.rows.get(row) instanceof Promise) await this.rows.get(row);
    if (this.rows.has(row)) return false;
    this.rows.set(row, tx.ended);
    tx.inserted.push(row);
    return true;
  }

  override recordRun(tx: Transaction, consumer: string, id: string): Promise<boolean> {
    return this.recordInbox(tx, consumer, id);
  }
}

interface Transaction {
  readonly inserted: string[];
  readonly ended: Promise<void>;
}
