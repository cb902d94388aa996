import { isDeepStrictEqual } from 'node:util';
import { expect } from 'vitest';
import { eventually, quietFor } from '../../../support/wait.js';
import type { Service } from './services.js';

/** Compares what the publishers have sent with what the listeners have saved. */
export class Ledger {
  readonly publishers: Service[] = [];
  readonly listeners: Service[] = [];
  private readonly published: number[] = [];

  /** Publishes ten events from each publisher, and returns their ids. */
  async publish(): Promise<number[]> {
    const before = this.published.length;
    for (const publisher of this.publishers) {
      for (let count = 0; count < 10; count += 1) {
        const id = this.published.length + 1;
        this.published.push(id);
        await publisher.call('emit', createTicket(id));
      }
    }
    return this.published.slice(before);
  }

  /** Waits until each event is saved intact, and only the given ones twice. */
  async expectComplete(repeated: readonly number[] = []): Promise<void> {
    const check = () => expect(this.compare()).toEqual({ lost: [], repeated, misread: [] });
    // An event that a stopped instance has held returns after the ack wait of 30 s.
    await eventually(check, { timeoutMs: 60_000 });
    await quietFor(500);
    check();
  }

  compare(): { lost: number[]; repeated: number[]; misread: unknown[] } {
    const saved = this.listeners.flatMap((listener) => listener.saved);
    const ids = saved.map(({ id }) => id);
    return {
      lost: this.published.filter((id) => !ids.includes(id)),
      repeated: ids.filter((id, index) => ids.indexOf(id) < index).sort((a, b) => a - b),
      misread: saved.filter((ticket) => !isDeepStrictEqual(ticket, createTicket(ticket.id))),
    };
  }

  describe(): string {
    const counts = Object.entries(this.compare()).map(([name, events]) => `${events.length} ${name}`);
    return `${this.published.length} events: ${counts.join(', ')}`;
  }
}

/** Nest's NATS transport mistakes a payload with a `data` field for a packet. */
export function createTicket(id: number) {
  return { id, title: `Café ${id}`, data: { seat: id } };
}
