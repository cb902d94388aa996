import type { Driver, DriverMessage } from '../../../lib/core/driver/driver.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';
import { between } from '../nemesis/random.js';
import type { Random } from '../nemesis/random.js';
import type { MigrationFixture } from './fixture.js';

export interface ServiceSubscription {
  readonly channel: string;
  readonly durableName: string;
  readonly queueGroup: string | undefined;
  /** For a durable without a queue group. */
  readonly clientId?: string;
  /** @defaultValue 1 */
  readonly members?: number;
}

/** A service that tracks what it has handled, on either broker. */
export class TrackedService {
  private readonly handled = new Set<number>();
  /** Events that were redelivered after they had been handled. */
  readonly repeated: number[] = [];
  /** Events that overtook an unhandled one. Only tracked for a service with one member. */
  readonly outOfOrder: string[] = [];

  constructor(
    private readonly migration: MigrationFixture,
    readonly subscription: ServiceSubscription,
  ) {}

  get handledCount(): number {
    return this.handled.size;
  }

  isHandled(sequence: number): boolean {
    return this.handled.has(sequence);
  }

  /** Runs for a while, leaves some events unacked, and stops in the middle of its work. */
  async runMidway(side: 'stan' | 'jetstream', random: Random): Promise<void> {
    const ackShare = random();
    const stopAfter = between(random, 0, 150);
    let cameCount = 0;
    await this.run(
      side,
      between(random, 1, 40),
      (message) => {
        cameCount += 1;
        return cameCount <= stopAfter && random() < ackShare && message.ack();
      },
      async () => {
        // Once its window is full, the service receives nothing more.
        await untilQuiet(() => (cameCount >= stopAfter ? undefined : cameCount));
      },
    );
  }

  /** Runs until it has handled all events from `first` to `last`. */
  async runToEnd(side: 'stan' | 'jetstream', first: number, last: number): Promise<void> {
    const wanted = Array.from({ length: last - first + 1 }, (_, index) => first + index);
    await this.run(
      side,
      64,
      (message) => message.ack(),
      async () => {
        const missing = () => wanted.filter((sequence) => !this.handled.has(sequence));
        await eventually(() => missing().length === 0, { what: 'all events', timeoutMs: 20_000 }).catch(() => {
          throw new Error(`${side} never sent ${missing().slice(0, 20).join(', ')}`);
        });
      },
    );
  }

  private async run(
    side: 'stan' | 'jetstream',
    maxInFlight: number,
    handle: (message: DriverMessage) => boolean,
    untilOver: () => Promise<void>,
  ): Promise<void> {
    const { channel: subject, durableName, queueGroup, clientId, members = 1 } = this.subscription;
    const drivers: Driver[] = [];
    let isOver = false;
    let lastNew = 0;
    for (let member = 0; member < members; member += 1) {
      const id = clientId ?? fresh('member');
      const driver = await (side === 'stan' ? this.migration.stanDriver(id) : this.migration.jetStreamDriver(id));
      drivers.push(driver);
      const limits = { maxInFlight, ackWaitMs: 30_000, manualAck: true };
      const startAt = 'first';
      await driver.subscribe(
        { subject, durableName, queueGroup, ...limits, startAt, resumeAt: () => startAt },
        (message) => {
          const { sequence } = message;
          if (this.handled.has(sequence)) this.repeated.push(sequence);
          if (members === 1 && sequence < lastNew) this.outOfOrder.push(`${sequence} behind ${lastNew} on ${side}`);
          lastNew = Math.max(lastNew, sequence);
          if (!isOver && handle(message)) this.handled.add(sequence);
        },
      );
    }
    await untilOver();
    isOver = true;
    for (const driver of drivers) await driver.close();
  }
}

/** Waits until the count is stable or `undefined`. */
async function untilQuiet(count: () => number | undefined): Promise<void> {
  let before: number | undefined = -1;
  await eventually(
    () => {
      const now = count();
      const isQuiet = now === undefined || now === before;
      before = now;
      return isQuiet;
    },
    { intervalMs: 100 },
  );
}
