import { pauseFor, systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { readChannels } from './channel-state.js';
import type { ChannelState } from './channel-state.js';
import type { Endpoints } from './endpoints.js';
import { isCopierRunning } from './live-clients.js';

interface CatchUpOptions {
  /** Gives up when the copier has made no progress for this long. */
  readonly stallTimeoutMs: number;
  /** Gives up after this long even if the copier is making progress. */
  readonly timeoutMs?: number;
  /** Channels that are not waited for. */
  readonly isExempt?: (state: ChannelState) => boolean;
  /** A further condition that each channel has to meet. */
  readonly isReady?: (state: ChannelState) => boolean;
  readonly clock?: Clock;
}

interface CatchUp {
  /** `outpaced`: the copier is working, but its backlog is not shrinking. */
  readonly outcome: 'caughtUp' | 'stalled' | 'outpaced';
  /** A channel that has caught up is reported as of the sequence that it had to reach, with `behind` 0. */
  readonly states: ChannelState[];
}

/** A copier that lags by no more than this is keeping up. */
const maxLagMs = 5_000;
const pollIntervalMs = 100;

/**
 * Waits until the copier has every event that STAN had a moment ago. While publishers are active some events are always
 * in flight, so waiting for an instant without any would never end. If reaching the target takes longer than
 * {@link maxLagMs}, the events published meanwhile become the next target.
 */
export async function waitForCatchUp(
  read: () => Promise<ChannelState[]>,
  {
    stallTimeoutMs,
    timeoutMs = Infinity,
    isExempt = () => false,
    isReady = () => true,
    clock = systemClock,
  }: CatchUpOptions,
): Promise<CatchUp> {
  let states = await read();
  const deadlineMs = clock.nowMs() + timeoutMs;
  let previousBacklog = Infinity;
  for (;;) {
    const targets = new Map(states.map(({ channel }) => [channel.name, channel.last_seq]));
    const asOfTarget = (state: ChannelState): ChannelState => {
      const { channel, behind } = state;
      const target = Math.min(targets.get(channel.name) ?? Infinity, channel.last_seq);
      if (!targets.has(channel.name)) targets.set(channel.name, target);
      const hasReached = state.stream !== undefined && behind > 0 && channel.last_seq - behind >= target;
      return hasReached ? { ...state, channel: { ...channel, last_seq: target }, behind: 0 } : state;
    };
    // Events below the targets, plus one for each channel that is not set up yet.
    const countRemaining = (): number =>
      states
        .map(asOfTarget)
        .filter((state) => !isExempt(state))
        .reduce((sum, state) => {
          const newer = Math.max(0, state.channel.last_seq - (targets.get(state.channel.name) ?? 0));
          const isSetUp = state.stream !== undefined && !state.isDiverged && isReady(state);
          return sum + Math.max(0, state.behind - newer) + (isSetUp ? 0 : 1);
        }, 0);

    const backlog = countRemaining();
    if (backlog >= previousBacklog) return { outcome: 'outpaced', states };
    previousBacklog = backlog;
    const startedAtMs = clock.nowMs();
    let [remaining, progressAtMs, polls] = [backlog, startedAtMs, 0];
    while (remaining > 0) {
      if (clock.nowMs() - progressAtMs > stallTimeoutMs || clock.nowMs() > deadlineMs)
        return { outcome: 'stalled', states: states.map(asOfTarget) };
      await pauseFor(clock, pollIntervalMs);
      states = await read();
      polls += 1;
      const before = remaining;
      remaining = countRemaining();
      if (remaining < before) progressAtMs = clock.nowMs();
    }
    // With thousands of channels a single poll may take longer than the allowed lag.
    if (polls <= 1 || clock.nowMs() - startedAtMs <= maxLagMs)
      return { outcome: 'caughtUp', states: states.map(asOfTarget) };
  }
}

/** Reads all channels. If some are behind and a copier is running, it first gets time to catch up. */
export async function readAfterCatchUp(
  endpoints: Endpoints,
  options: Pick<CatchUpOptions, 'timeoutMs' | 'isExempt'> = {},
): Promise<ChannelState[]> {
  const states = await readChannels(endpoints);
  if (states.every(({ behind, isDiverged }) => behind === 0 && !isDiverged) || !(await isCopierRunning(endpoints.stan)))
    return states;
  return (await waitForCatchUp(() => readChannels(endpoints), { stallTimeoutMs: maxLagMs, ...options })).states;
}
