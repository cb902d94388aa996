import type { StanError } from '../../../core/errors/base.js';
import { SubscribeFailedError } from '../../../core/errors/connection.js';
import { errorText } from '../../../core/errors/describe.js';
import { isDoneWithin, systemClock } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import { formatDuration } from '../../../core/util/format.js';
import { adviseStepDown, hasDelayedEvents } from './delayed-subjects.js';
import { JetStreamApiError } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamConfig } from '../connection/jetstream-api.js';
import { foreground, ReplicaWatcher } from './replica-watcher.js';
import type { StreamSnapshot } from './replica-watcher.js';

export interface StreamChangeHost {
  /** Aborted when the driver closes. */
  readonly stopped: AbortSignal;
  /** Of the connected server. */
  version(): string;
  onWarning(error: StanError): void;
}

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
  const wanted = { ...existing, ...changes };
  if ((wanted.num_replicas ?? 1) <= (existing.num_replicas ?? 1)) return (await api.updateStream(wanted)).config;
  const hadOneReplica = (existing.num_replicas ?? 1) === 1;
  // After the time limit the caller continues, and the scale-up finishes in the background.
  const finish = (updated: StreamSnapshot): Promise<unknown> => {
    const watcher = new ReplicaWatcher(api.withTimeout(requestTimeoutMs), updated, host.stopped, clock);
    return isDoneWithin(foreground.maxWaitMs, finishScaleUp(watcher, hadOneReplica, host), clock);
  };
  try {
    const updated = await api.updateStream(wanted);
    await finish(updated);
    return updated.config;
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || !error.isTimeout) throw error;
    // During a copy or an election, a cluster may apply the update without replying in time.
    await finish({ config: wanted });
    const { config } = await api.streamInfo(wanted.name);
    if (config.num_replicas !== wanted.num_replicas) throw error;
    return config;
  }
}

/**
 * Waits for the new replicas. The first leader of a stream that had one replica neither restarts its sources nor retries
 * the schedules that fired during the change, so it is replaced if the stream has delayed events. Never rejects.
 * Source: nats-server 2.15.2 server/stream.go (skipTeardown).
 */
async function finishScaleUp(watcher: ReplicaWatcher, hadOneReplica: boolean, host: StreamChangeHost): Promise<void> {
  const needsNewLeader = (): boolean =>
    hadOneReplica && watcher.phase !== 'leaderReplaced' && hasDelayedEvents(watcher.stream.config);
  await watcher.waitForReplicas(needsNewLeader);
  while (watcher.phase === 'ready' && needsNewLeader()) {
    await watcher.stepDown();
    // Waits for the election, or for the next attempt.
    await watcher.waitForReplicas(needsNewLeader);
  }
  if (!needsNewLeader()) return;
  const { name } = watcher.stream.config;
  const about = `the stream "${name}" needs a new leader, or its delayed events may stop`;
  const failure = watcher.failure ?? `its new replicas were not current after ${formatDuration(watcher.elapsedMs)}`;
  host.onWarning(new SubscribeFailedError(name, errorText(failure), { about, advice: adviseStepDown(name) }));
}
