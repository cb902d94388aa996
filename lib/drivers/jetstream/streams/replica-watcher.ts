import { pauseFor } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import { isForbidden } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';

/** What is known of a stream. If an update has timed out, that is only its config. */
export type StreamSnapshot = Pick<StreamInfo, 'config' | 'cluster'>;

/** While the caller of an update waits. A large stream takes longer to copy, and its first publish must not time out. */
export const foreground = { pollIntervalMs: 100, maxWaitMs: 5_000 };
const background = { pollIntervalMs: 1_000, maxWaitMs: 600_000 };

/** Polls a stream that an update has given more replicas, and records what the polls show. No method rejects. */
export class ReplicaWatcher {
  /**
   * - `waiting`: for a poll that shows all replicas as current. A failed step-down returns here.
   * - `ready`: they are current, and still have the first leader after the update.
   * - `leaderReplaced`: by this instance, or by another that has raised the stream at the same time. This is final.
   */
  phase: 'waiting' | 'ready' | 'leaderReplaced' = 'waiting';
  /** From the latest poll, or else from the update. */
  stream: StreamSnapshot;
  /** The error of the latest request. */
  failure: unknown;
  private firstLeader: string | undefined;
  /** The pause after the latest poll, or after the step-down that follows it. */
  private pollIntervalMs = foreground.pollIntervalMs;
  private readonly startedAtMs: number;

  constructor(
    private readonly api: JetStreamApi,
    private readonly updated: StreamSnapshot,
    private readonly stopped: AbortSignal,
    private readonly clock: Clock,
  ) {
    this.stream = updated;
    this.firstLeader = updated.cluster?.leader;
    this.startedAtMs = clock.nowMs();
  }

  get elapsedMs(): number {
    return this.clock.nowMs() - this.startedAtMs;
  }

  /**
   * Polls until all replicas are current. It gives up at a time limit, when the driver stops, or if a request is forbidden.
   * @param continuesInBackground - whether to keep polling after the foreground's time limit
   */
  async waitForReplicas(continuesInBackground: () => boolean): Promise<void> {
    while (!this.stopped.aborted && !isForbidden(this.failure)) {
      const isInBackground = this.elapsedMs >= foreground.maxWaitMs;
      if (isInBackground && (!continuesInBackground() || this.elapsedMs >= background.maxWaitMs)) return;
      this.pollIntervalMs = (isInBackground ? background : foreground).pollIntervalMs;
      if (await this.poll()) return;
      await this.pause();
    }
  }

  async stepDown(): Promise<void> {
    try {
      await this.api.request(`STREAM.LEADER.STEPDOWN.${this.updated.config.name}`);
      this.phase = 'leaderReplaced';
    } catch (error) {
      this.phase = 'waiting';
      this.failure = error;
    }
    await this.pause();
  }

  /** Records the stream's state, and resolves with whether all replicas are current. */
  private async poll(): Promise<boolean> {
    const { name, num_replicas: replicas = 1 } = this.updated.config;
    try {
      this.stream = await this.api.streamInfo(name);
      this.failure = undefined;
    } catch (error) {
      this.failure = error;
      return false;
    }
    const leader = this.stream.cluster?.leader;
    this.firstLeader ??= leader;
    if (!hasCurrentReplicas(this.stream, replicas)) return false;
    if (this.phase === 'waiting') this.phase = leader === this.firstLeader ? 'ready' : 'leaderReplaced';
    return true;
  }

  private async pause(): Promise<void> {
    // A forbidden request is not retried.
    if (isForbidden(this.failure)) return;
    await pauseFor(this.clock, this.pollIntervalMs, this.stopped).catch(() => undefined);
  }
}

function hasCurrentReplicas({ cluster }: StreamSnapshot, count: number): boolean {
  if (cluster === undefined) return true;
  const { leader, replicas: followers = [], desired } = cluster;
  const currentCount = 1 + followers.filter(({ current }) => current).length;
  return leader !== undefined && desired === undefined && currentCount >= count;
}
