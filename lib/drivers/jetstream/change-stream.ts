import type { StanError } from '../../core/errors/base.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { isDoneWithin, pauseFor, systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { formatDuration } from '../../core/util/format.js';
import { adviseStepDown, hasDelayedEvents } from './delayed/schedule.js';
import { isForbidden } from './jetstream-api.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from './jetstream-api.js';

export interface StreamChangeHost {
  /** Aborted when the driver closes. */
  readonly stopped: AbortSignal;
  onWarning(error: StanError): void;
}

const pollIntervalMs = 100;
/** A large stream takes longer to copy, and its first publish must not time out meanwhile. */
const maxWaitMs = 5_000;
/** For the step-down of a stream that is still being copied after {@link maxWaitMs}. */
const background = { pollIntervalMs: 1_000, maxWaitMs: 600_000 };
/** A stream does not reply while it elects its leader. */
const requestTimeoutMs = 500;

/**
 * Updates a stream, and waits a limited time for the replicas that the update adds. Until a majority has joined, the
 * cluster rejects new consumers with "insufficient resources".
 * Source: nats-server 2.15.2 server/jetstream_cluster.go (createGroupForConsumer).
 */
export async function changeStream(
  api: JetStreamApi,
  existing: StreamConfig,
  changes: Partial<StreamConfig>,
  host: StreamChangeHost,
  clock: Clock = systemClock,
): Promise<StreamConfig> {
  const updated = await api.updateStream({ ...existing, ...changes });
  const { num_replicas: before = 1 } = existing;
  if ((updated.config.num_replicas ?? 1) > before)
    await isDoneWithin(
      maxWaitMs,
      finishScaleUp(api.withTimeout(requestTimeoutMs), updated, before, host, clock),
      clock,
    );
  return updated.config;
}

/**
 * Waits for the new replicas. If a stream with delayed events had one replica, it then steps the leader down once: that
 * leader neither restarts its sources nor retries the schedules that fired during the change. Never rejects.
 * Source: nats-server 2.15.2 server/stream.go (skipTeardown).
 */
async function finishScaleUp(
  api: JetStreamApi,
  updated: StreamInfo,
  replicasBefore: number,
  host: StreamChangeHost,
  clock: Clock,
): Promise<void> {
  const { name } = updated.config;
  const startedAtMs = clock.nowMs();
  let [info, firstLeader, hasFirstLeader] = [updated, updated.cluster?.leader, replicasBefore === 1];
  const needsStepDown = (): boolean => hasFirstLeader && hasDelayedEvents(info.config);
  let failure: unknown;
  while (!host.stopped.aborted && !isForbidden(failure)) {
    const waitedMs = clock.nowMs() - startedAtMs;
    if (waitedMs >= (needsStepDown() ? background.maxWaitMs : maxWaitMs)) break;
    try {
      failure = undefined;
      info = await api.streamInfo(name);
      firstLeader ??= info.cluster?.leader;
      if (hasAllReplicas(info)) {
        // Another instance may have raised the stream at the same time, and replaced the leader.
        if (!needsStepDown() || info.cluster?.leader !== firstLeader) return;
        await api.request(`STREAM.LEADER.STEPDOWN.${name}`);
        hasFirstLeader = false;
      }
    } catch (error) {
      failure = error;
    }
    const pauseMs = waitedMs < maxWaitMs ? pollIntervalMs : background.pollIntervalMs;
    if (!isForbidden(failure)) await pauseFor(clock, pauseMs, host.stopped).catch(() => undefined);
  }
  if (!needsStepDown()) return;
  const unready = `its new replicas were not current after ${formatDuration(clock.nowMs() - startedAtMs)}`;
  const about = `the stream "${name}" needs a new leader, or its delayed events may stop`;
  const advice = adviseStepDown(name);
  host.onWarning(
    new SubscribeFailedError(name, failure === undefined ? unready : errorText(failure), { about, advice }),
  );
}

function hasAllReplicas({ config, cluster }: StreamInfo): boolean {
  if (cluster === undefined) return true;
  const { leader, replicas: followers = [], desired } = cluster;
  const currentCount = 1 + followers.filter(({ current }) => current).length;
  return leader !== undefined && desired === undefined && currentCount >= (config.num_replicas ?? 1);
}
