import type { Random } from '../../../support/random.js';

export const ackWaitMs = 6_000;

/** The options and episodes of one day. It is plain data, so a failure can print it. */
export interface Plan {
  readonly latencyMs: number;
  readonly instances: number;
  /** How long a run usually takes. */
  readonly runMs: number;
  readonly maxInFlight?: number;
  readonly concurrency?: number;
  readonly hasLane: boolean;
  readonly perKey?: { readonly concurrency?: number; readonly perSecond?: number };
  /** On STAN a named limiter keeps this rate. */
  readonly perSecond?: number;
  readonly backoffMs?: readonly number[];
  readonly timeoutMs?: number;
  /** The handler returns instead of throwing when its signal aborts. */
  readonly returnsOnAbort?: boolean;
  readonly singleActive?: boolean;
  /** Only for days on which no run fails. */
  readonly ackMode?: 'onDelivery' | 'onArrival';
  /** With manual acks, how long after its return the handler acks. */
  readonly ackAfterMs?: number;
  /** The size of each instance's pool, if the handler has an `inbox` or `version`. */
  readonly connections?: number;
  readonly hasVersion?: boolean;
  readonly retention?: { readonly maxMessages?: number; readonly maxAgeMs?: number };
  readonly episodes: readonly Episode[];
}

export type Episode = { readonly atMs: number } & (
  | { readonly type: 'burst'; readonly count: number; readonly keys: number; readonly gapMs: number }
  // Light traffic, which the rule `prompt` checks.
  | { readonly type: 'steady'; readonly forMs: number; readonly keys: number; readonly gapMs: number }
  | { readonly type: 'poison' }
  // With `isMixed`, two runs in three take a third of that time.
  | { readonly type: 'slow'; readonly forMs: number; readonly runMs: number; readonly isMixed?: boolean }
  | { readonly type: 'outage'; readonly forMs: number; readonly runMs: number }
  | { readonly type: 'tooManyRequests'; readonly forMs: number; readonly throttle: boolean }
  | { readonly type: 'deploy'; readonly stopsFirst: boolean }
  | { readonly type: 'scale'; readonly instances: number }
  | { readonly type: 'kill' }
  | { readonly type: 'pause' | 'brokerRestart'; readonly forMs: number }
  // The packets of one instance are held up. Without `forMs` its connection stays silent, but a new one works.
  | { readonly type: 'silence'; readonly forMs?: number }
);

export function planDay(random: Random, isJetStream: boolean): Plan {
  const maybe = <T>(probability: number, values: readonly T[]) =>
    random.chance(probability) ? random.pick(values) : undefined;
  // Ack waits matter only if slow runs, a queue and a second instance coincide, which chance alone seldom brings about.
  const hasJobs = random.chance(0.35);
  const order = random.weighted({ none: hasJobs ? 10 : 3, lane: 3, perKey: isJetStream ? 3 : 0 });
  const gate = random.weighted({ none: 8, inbox: 1, version: 1 });
  // A dead letter would leave the later versions of its key parked.
  const mayDeadLetter = gate !== 'version';
  const options = {
    latencyMs: random.pick([1, 1, 10]),
    instances: random.integer(hasJobs ? 2 : 1, 3),
    runMs: random.pick([5, 250, 1_000]),
    maxInFlight: maybe(0.5, [8, 16]),
    concurrency: hasJobs ? random.pick([1, 2, 2]) : maybe(0.6, [1, 2, 4, 8]),
    hasLane: order === 'lane',
    perKey: order === 'perKey' ? { concurrency: maybe(0.7, [1, 2]), perSecond: maybe(0.4, [1, 5]) } : undefined,
    perSecond: maybe(hasJobs ? 0 : 0.25, [1, 5, 50]),
    backoffMs: maybe(isJetStream && order !== 'lane' && mayDeadLetter ? 0.3 : 0, [[ackWaitMs / 2, ackWaitMs * 2]]),
    timeoutMs: hasJobs ? maybe(0.65, [ackWaitMs * 2]) : maybe(0.3, [ackWaitMs / 2, ackWaitMs * 2]),
    singleActive: maybe(isJetStream && order === 'lane' ? 0.4 : 0, [true]),
    ackAfterMs: maybe(gate === 'none' ? 0.15 : 0, [0, 200]),
    connections: gate === 'none' ? undefined : random.pick([2, 10]),
    hasVersion: gate === 'version' || undefined,
  };
  const { timeoutMs } = options;
  const slowRunsMs =
    timeoutMs === undefined
      ? [0.2, 0.4, 0.7, 0.7, 1.2].map((share) => share * ackWaitMs)
      : [0.2, 0.4, 0.7, 0.95, mayDeadLetter ? 1.2 : 0.95].map((share) => share * timeoutMs);
  const episodes = hasJobs ? planJobs(random, slowRunsMs[3]!) : [planBurst(random, random.integer(0, ackWaitMs))];
  for (let count = hasJobs ? random.integer(0, 2) : random.integer(2, 6); count > 0; count -= 1)
    episodes.push(...planEpisodes(random, slowRunsMs));
  const possible = episodes.filter(({ type }) => mayDeadLetter || type !== 'poison');
  // The start rejects an age limit below the delays of `backoffMs`.
  const retention = maybe(mayDeadLetter ? 0.2 : 0, [
    { maxMessages: 10 },
    { maxMessages: 30 },
    { maxAgeMs: ackWaitMs * 3 },
  ]);
  return { ...options, retention, episodes: possible.sort((one, other) => one.atMs - other.atMs) };
}

/** On STAN it is at least `timeoutMs`, which leaves a queued event time to wait for one run. */
export function getAckWaitOptionMs({ timeoutMs = 0 }: Plan, isJetStream: boolean): number {
  return isJetStream ? ackWaitMs : Math.max(ackWaitMs, timeoutMs);
}

/** The longest time until the server redelivers an event whose instance sends nothing. */
export function getServerAckWaitMs(plan: Plan, isJetStream: boolean): number {
  return getAckWaitOptionMs(plan, isJetStream) + (isJetStream ? 0 : (plan.timeoutMs ?? 0));
}

/** A backlog of long runs, during which an instance is added or loses its connection. */
function planJobs(random: Random, runMs: number): Episode[] {
  const atMs = random.integer(ackWaitMs / 6, ackWaitMs);
  const isAdded = random.chance(0.6);
  // A job can start twice only if another instance has a free slot.
  const count = random.pick(isAdded ? [4, 12, 12, 24] : [2, 3, 12]);
  return [
    { type: 'slow', atMs: 0, forMs: ackWaitMs * 8, runMs, isMixed: random.chance(0.5) },
    { type: 'burst', atMs: 1, count, keys: random.pick([3, 50]), gapMs: 0 },
    isAdded ? { type: 'scale', atMs, instances: 4 } : { type: 'silence', atMs },
  ];
}

function planEpisodes(random: Random, slowRunsMs: readonly number[]): Episode[] {
  const atMs = random.integer(0, ackWaitMs * 5);
  const forMs = random.integer(ackWaitMs / 2, ackWaitMs * 5);
  const inTraffic = (probability: number, fromMs: number) =>
    random.chance(probability) ? [planBurst(random, fromMs)] : [];
  const type = random.weighted(weights);
  switch (type) {
    case 'burst':
      return [planBurst(random, atMs)];
    case 'slow':
      return [{ type, atMs, forMs, runMs: random.pick(slowRunsMs) }, ...inTraffic(0.5, atMs + 1)];
    case 'silence': {
      // It matters most while jobs are running.
      const slow = { type: 'slow', atMs, forMs: ackWaitMs, runMs: slowRunsMs[3]! } as const;
      const silentMs = random.chance(0.4) ? undefined : random.pick([0.2, 0.5, 1.5]) * ackWaitMs;
      const silence = { type, atMs: atMs + random.integer(0, ackWaitMs / 2), forMs: silentMs };
      return [silence, ...(random.chance(0.7) ? [slow, planBurst(random, atMs + 1)] : [])];
    }
    case 'brokerRestart':
      return [...inTraffic(0.5, atMs), { type, atMs: atMs + 500, forMs: random.pick([0.1, 0.4, 2]) * ackWaitMs }];
    case 'pause':
      return [...inTraffic(0.5, atMs), { type, atMs: atMs + 500, forMs: random.pick([0.2, 0.8, 3]) * ackWaitMs }];
    case 'outage': {
      // Calls are refused, or time out. A backlog builds up, and may make the partner slow once it is back.
      const outage = { type, atMs, forMs, runMs: random.pick([1, 1, ackWaitMs * 0.4]) };
      const slow = { type: 'slow', atMs: atMs + forMs, forMs: ackWaitMs * 3, runMs: ackWaitMs * 0.4 } as const;
      return [outage, planBurst(random, atMs + 1), ...(random.chance(0.5) ? [slow] : [])];
    }
    case 'tooManyRequests':
      return [{ type, atMs, forMs, throttle: random.chance(0.7) }, ...inTraffic(0.5, atMs + 1)];
    case 'deploy':
      return [{ type, atMs, stopsFirst: random.chance(0.3) }];
    case 'scale':
      return [{ type, atMs, instances: random.integer(1, 3) }];
    case 'poison':
    case 'kill':
      return [{ type, atMs }];
  }
}

const weights = {
  burst: 2,
  poison: 2,
  slow: 6,
  outage: 4,
  tooManyRequests: 3,
  deploy: 4,
  scale: 6,
  kill: 1,
  silence: 3,
  brokerRestart: 2,
  pause: 2,
};

function planBurst(random: Random, atMs: number): Episode {
  const count = random.pick([4, 12, 24, 24, 24, 70]);
  return { type: 'burst', atMs, count, keys: random.pick([1, 3, 50]), gapMs: random.pick([0, 0, 0, 250]) };
}
