import { MemoryEventStore } from 'nestjs-stan/testing';

import type { ParkedEvent } from '../../../../lib/core/store/event-store.js';
import type { OutboxRound, OutboxStore } from '../../../../lib/core/store/outbox-store.js';
import { elapse } from '../ordinary-day/virtual-time.js';
import { ConflictError } from './faults.js';
import type { Faults, Process, Step } from './faults.js';
import type { Rules } from './rules.js';

/** One `MemoryEventStore` for all instances, behind connections that take time and can fail. */
export class Database {
  private readonly store = new MemoryEventStore<Transaction>({
    transaction: async (work) => {
      const tx: Transaction = { onCommit: [] };
      const result = await work(tx);
      await tx.sendCommit?.();
      for (const apply of tx.onCommit) apply();
      return result;
    },
  });

  constructor(
    private readonly faults: Faults,
    private readonly rules: Rules,
  ) {}

  connect(process: Process): MemoryEventStore<Transaction> {
    const { store } = this;
    return override(store, {
      isConflict: (error) => error instanceof ConflictError,
      transaction: async (work) => {
        this.faults.assertDatabaseUp(process);
        const result = await store.transaction((tx) => {
          this.faults.assertDatabaseUp(process);
          // Longer than an ack takes to reach the broker.
          tx.sendCommit = () => this.transmit('commit', process, 5);
          return work(tx);
        });
        await this.transmit('commitReply', process);
        return result;
      },
      park: async (tx, event: ParkedEvent, first) => {
        const isParked = await store.park(tx, event, first);
        if (isParked) tx.onCommit.push(() => this.rules.parked(event.subject, event.sequence));
        return isParked;
      },
      openOutbox: (service, onCommit) => this.connectOutbox(store.openOutbox(service, onCommit), process),
    });
  }

  private connectOutbox(outbox: OutboxStore<Transaction>, process: Process): OutboxStore<Transaction> {
    const query = async <T>(statement: () => Promise<T>): Promise<T> => {
      await this.transmit('relay', process);
      const result = await statement();
      await this.transmit('relayReply', process);
      return result;
    };
    const connectRound = (round: OutboxRound) =>
      override(round, {
        read: (selection) => query(() => round.read(selection)),
        remove: (refs) => query(() => round.remove(refs)),
        refuse: (refusals) => query(() => round.refuse(refusals)),
      });
    return override(outbox, {
      add: async (tx, event) => {
        // Overlapping calls would overtake each other.
        await elapse(Math.random() * 3);
        return outbox.add(tx, event);
      },
      round: async (work) => {
        this.faults.assertDatabaseUp(process);
        return outbox.round((round) => work(connectRound(round)));
      },
    });
  }

  private async transmit(step: Step, process: Process, ms = 1): Promise<void> {
    await elapse(ms);
    await this.faults.reach(step, process);
    this.faults.assertDatabaseUp(process);
  }
}

export interface Transaction {
  /** The app's writes. */
  readonly onCommit: (() => void)[];
  sendCommit?: () => Promise<void>;
}

/** A view of the target that shares its state. */
function override<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, { get: (_, name) => Reflect.get(Object.hasOwn(methods, name) ? methods : target, name) });
}
