import type { HistoryRecord } from './history.js';

/** A restart without state begins a new epoch: sequences start over, and unhandled events are lost. */
export class Epochs {
  private readonly ofServer = new Map<string, number>();
  /** The start of each later epoch. The server was down at these times. */
  private readonly boundaries: number[] = [];
  private readonly drains: { readonly epoch: number; readonly at: number }[] = [];

  constructor(history: readonly HistoryRecord[]) {
    let goneAt = 0;
    for (const record of history) {
      if (record.type === 'serverGone') goneAt = record.at;
      else if (record.type === 'drained') this.drains.push({ epoch: this.last, at: record.at });
      else if (record.type === 'server') {
        if (record.state === 'lost') this.boundaries.push(goneAt);
        this.ofServer.set(record.server, this.last);
      }
    }
  }

  get last(): number {
    return this.boundaries.length - 1;
  }

  get serverCount(): number {
    return this.ofServer.size;
  }

  /** The epoch in which this server process ran. */
  servedBy(server: string): number | undefined {
    return this.ofServer.get(server);
  }

  /** The epoch of a message, by the server's timestamp. */
  storedIn(storedAt: number): number {
    return this.boundaries.findLastIndex((boundary) => storedAt > boundary);
  }

  /** The times in an epoch at which the server confirmed that everything was delivered and acked. */
  drainsOf(epoch: number): readonly number[] {
    return this.drains.filter((drain) => drain.epoch === epoch).map(({ at }) => at);
  }

  /**
   * Whether an event that `server` acknowledged at this time may have been lost with its state, because no drain was
   * confirmed in between.
   */
  mayBeLost(server: string, resolvedAt: number): boolean {
    const epoch = this.servedBy(server);
    if (epoch === undefined || epoch === this.last) return false;
    return !this.drainsOf(epoch).some((at) => at > resolvedAt);
  }
}
