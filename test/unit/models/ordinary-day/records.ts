import type { ServerStan } from 'nestjs-stan';

export type Rule =
  'handled' | 'once' | 'idle' | 'health' | 'spacing' | 'log' | 'order' | 'limit' | 'delay' | 'exclusive' | 'loss';

export interface Instance {
  readonly name: string;
  readonly server: ServerStan;
  state: 'starting' | 'up' | 'stopping' | 'stopped' | 'killed';
  /** When it last had no free slot of `concurrency` or no free connection. */
  busyAtMs: number;
  readonly keyBusyAtMs: Map<Key, number>;
  /** When its `maxInFlight` was last used up. */
  fullAtMs: number;
  /** The periods in which the broker received nothing from it. */
  readonly gaps: Period[];
  lastStartMs: number;
  /** When the manual ack of its last run that began before a pause was due. */
  drainedAtMs?: number;
  /** Whether the broker still has a silent connection of it. */
  hasAbandonedConnection?: boolean;
}

export interface Period {
  readonly fromMs: number;
  untilMs: number;
}

export interface Rate {
  lastStartMs: number;
  /** Until when the rate, a throttle or a deferred event in the lane has kept runs from starting. */
  usedUpAtMs: number;
}

export interface Key extends Rate {
  readonly name: string;
  /** In stored order. */
  readonly events: Event[];
  lastEndMs: number;
}

export interface Event {
  readonly id: number;
  readonly key: Key;
  readonly isPoison: boolean;
  readonly emittedAtMs: number;
  /** Since when it is neither running nor waiting for a retry. */
  dueAtMs: number;
  holder?: Instance;
  deliveredAtMs: number;
  /** When each instance first received it. */
  readonly receivers: Map<Instance, number>;
  readonly deliveries: { readonly instance: Instance; readonly isDuringPause: boolean }[];
  /** Whether it has started in an instance that cannot tell its earlier deliveries from crashes. */
  mayBeBlamed?: boolean;
  failed?: { readonly instance: Instance; readonly untilMs: number };
  /** Its failed deliveries, apart from those that asked to retry later. */
  failures: number;
  /** Whether it has failed for another reason than an outage. */
  isAtFault?: boolean;
  readonly successes: Instance[];
  /** Whether it has succeeded or is dead-lettered. */
  isDone: boolean;
  mayRepeat?: boolean;
  /** Whether a delivery, an ack or a nak of it may have been lost. */
  isDisturbed?: boolean;
}

export interface Run {
  readonly instance: Instance;
  readonly event: Event;
  readonly startMs: number;
  readonly deliveredAtMs: number;
}
