import type { Clock } from '../clock/clock.js';
import { durationToMs } from '../clock/virtual-clock.js';
import type { Duration } from '../clock/virtual-clock.js';
import { BrokerOptionError } from '../base/errors.js';
import { strikes } from './fault-plan.js';
import type { FaultPlan } from './fault-plan.js';
import type { FaultPoint, FaultTarget } from './fault-point.js';

/**
 * Injects faults into the broker. Faults survive a broker restart; {@link BrokerFaults.clear} removes them all.
 * @publicApi
 */
export class BrokerFaults {
  /** @internal */
  constructor(
    private readonly plan: FaultPlan,
    private readonly broker: FaultTargetBroker,
  ) {}

  /** Drops messages. */
  drop(point: FaultPoint, filter: FaultFilter = {}): Fault {
    return this.add(point, filter, strikes.drop());
  }

  /** Delays messages by `delay`, on the broker's clock. */
  delay(point: FaultPoint, delay: Duration, filter: FaultFilter = {}): Fault {
    return this.add(point, filter, strikes.delay(this.broker.clock, durationToMs(delay)));
  }

  /** Delivers messages twice. */
  duplicate(point: FaultPoint, filter: FaultFilter = {}): Fault {
    return this.add(point, filter, strikes.duplicate());
  }

  /** Swaps each pair of messages; an odd last message is held until another follows. */
  reorder(point: FaultPoint, filter: FaultFilter = {}): Fault {
    return this.add(point, filter, strikes.reorder());
  }

  /** Rejects publishes with this error text, like a store that cannot write, until the returned function is called. */
  refuseToStore(error: string): () => void {
    this.plan.storeRefusal = error;
    return () => {
      this.plan.storeRefusal = undefined;
    };
  }

  /**
   * Drops a client and its subscriptions without notifying it; durables remain, offline. Returns whether the client was
   * known.
   * @throws BrokerOptionError (STAN_INVALID_OPTION) on JetStream, which has no sessions: cut the connections instead
   */
  forgetClient(clientId: string): boolean {
    return this.broker.forgetClient(clientId);
  }

  /** Freezes the broker: connections stay open, but nothing is read or sent, and no timer fires. */
  freeze(): void {
    this.broker.freeze();
  }

  /** Resumes the broker, which then processes everything that arrived in the meantime. */
  unfreeze(): void {
    this.broker.unfreeze();
  }

  /** Destroys every TCP connection without notice; clients may reconnect immediately. */
  cutConnections(): void {
    this.broker.cutConnections();
  }

  /** Removes every fault, including a freeze. Delayed messages still arrive. */
  clear(): void {
    this.plan.clear();
    this.unfreeze();
  }

  private add(point: FaultPoint, filter: FaultFilter, action: (pass: () => void) => void): Fault {
    const { points } = this.broker;
    if (!points.includes(point)) throw new BrokerOptionError('fault point', point, points.join(', '));
    const { clientId, channel, where, times = Infinity } = filter;
    const active = this.plan.add({ point, clientId, channel, where, times, action });
    return {
      get hits() {
        return active.hits;
      },
      remove: () => this.plan.remove(active),
    };
  }
}

/**
 * Selects the messages that a fault applies to; by default, all messages at its fault point.
 * @publicApi
 */
export interface FaultFilter {
  readonly clientId?: string;
  readonly channel?: string;
  /** The fault applies only if this returns true. */
  readonly where?: (target: FaultTarget) => boolean;
  /**
   * How many messages are affected before the fault removes itself.
   * @defaultValue Infinity
   */
  readonly times?: number;
}

/**
 * An active fault.
 * @publicApi
 */
export interface Fault {
  /** The number of messages affected so far. */
  readonly hits: number;
  /** Removes the fault. Idempotent. */
  remove(): void;
}

export interface FaultTargetBroker {
  readonly clock: Clock;
  /** The fault points that this broker supports. */
  readonly points: readonly FaultPoint[];
  forgetClient(clientId: string): boolean;
  freeze(): void;
  unfreeze(): void;
  cutConnections(): void;
}
