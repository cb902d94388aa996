import type { TicketUpdated } from '../../shared/ticket-events.js';
import { TooEarlyError } from './too-early.error.js';

/** A demo event: one version of a ticket, an order or a payment. */
export type DemoEvent = Pick<TicketUpdated, 'id' | 'version' | 'price'>;

/** What happened to the published events. */
export interface Tally {
  readonly events: number;
  /** Times that an event was written, repetitions included. */
  readonly applied: number;
  /** Events that were never written. */
  readonly lost: number;
  /** Duplicate writes. */
  readonly doubled: number;
  /** Times that an event was written after a later one of the same ticket. */
  readonly outOfOrder: number;
}

/**
 * The writes of all listeners in a run, in order. They are kept in memory, or reloaded from a database (see
 * demo-database.ts).
 */
export class Books {
  private written: DemoEvent[] = [];
  private readonly versions = new Map<string, number>();

  /** Writes every event, as a naive listener does: the last write wins. */
  write(event: DemoEvent): void {
    this.written.push(event);
  }

  /** Replaces the recorded writes, for example with those of a database. */
  replaceAll(written: readonly DemoEvent[]): void {
    this.written = [...written];
  }

  /**
   * The manual solution: writes the event if it is the next version of its ticket, and ignores older versions. With a
   * database, the check and the write would be one transaction.
   * @throws TooEarlyError if an earlier version is missing
   */
  writeNext(event: DemoEvent): void {
    const last = this.versions.get(event.id) ?? -1;
    if (event.version <= last) return;
    if (event.version > last + 1) throw new TooEarlyError(event.id, event.version, last);
    this.versions.set(event.id, event.version);
    this.write(event);
  }

  get writtenCount(): number {
    return this.written.length;
  }

  /** How many of the events have been written at least once. */
  countOf(events: readonly DemoEvent[]): number {
    const written = new Set(this.written.map(nameOf));
    return events.filter((event) => written.has(nameOf(event))).length;
  }

  /** The price that a ticket has now. */
  priceOf(id: string): number | undefined {
    return this.written.findLast((event) => event.id === id)?.price;
  }

  /** The sum of everything written, as on an account. */
  sum(): number {
    return this.written.reduce((sum, { price }) => sum + price, 0);
  }

  tally(published: readonly DemoEvent[]): Tally {
    const distinct = this.countOf(published);
    return {
      events: published.length,
      applied: this.written.length,
      lost: published.length - distinct,
      doubled: this.written.length - new Set(this.written.map(nameOf)).size,
      outOfOrder: this.countOutOfOrder(),
    };
  }

  private countOutOfOrder(): number {
    const newest = new Map<string, number>();
    let count = 0;
    for (const { id, version } of this.written) {
      const before = newest.get(id) ?? -1;
      if (version < before) count += 1;
      newest.set(id, Math.max(before, version));
    }
    return count;
  }
}

function nameOf({ id, version }: DemoEvent): string {
  return `${id}@${version}`;
}
