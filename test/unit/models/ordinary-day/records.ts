import type { ServerStan } from 'nestjs-stan';

export type Rule =
  | 'handled'
  | 'once'
  | 'idle'
  | 'health'
  | 'spacing'
  | 'log'
  | 'order'
  | 'limit'
  | 'delay'
  | 'exclusive'
  | 'loss'
  | 'prompt';

export interface Instance {
  readonly name: string;
  readonly server: ServerStan;
  state: 'starting' | 'up' | 'stopping' | 'stopped' | 'killed';
  /** The instances that have run at the same time. Its predecessors and successors are not among them. */
  readonly peers: Set<Instance>;
  /** When it last had no free slot of `concurrency` or no free connection. */
  busyAtMs: number;
  readonly keyBusyAtMs: Map<Key, number>;
  /** When its `maxInFlight` was last used up. */
  fullAtMs: number;
  /** The periods in which the broker received nothing from it. */
  readonly gaps: Period[];
  lastStartMs: number;
  /** When it had acked the runs that began before a pause, and closed its subscription. */
  drainedAtMs?: number;
  /** Until then, a failure or a loss of contact may explain a health problem. */
  troubledUntilMs: number;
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
  /** Where the broker has last sent it, whether or not it has arrived. */
  addressee?: Instance;
  readonly deliveries: { readonly instance: Instance; readonly atMs: number; readonly isDuringPause: boolean }[];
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
  /** When its last run ended. */
  endedAtMs: number;
  /** Whether the ack of one of its runs may have been lost or late. */
  mayRepeat?: boolean;
  /** Whether it was sent to, or held by, an instance that was killed or out of contact. */
  isDisturbed?: boolean;
}

export interface Run {
  readonly instance: Instance;
  readonly event: Event;
  readonly startMs: number;
  readonly deliveredAtMs: number;
}

/** When the instance last regained contact with the broker; `Infinity` while it has none. */
export function getContactMs({ gaps }: Instance): number {
  return gaps.at(-1)?.untilMs ?? -Infinity;
}
