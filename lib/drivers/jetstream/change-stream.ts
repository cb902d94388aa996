import type { StanError } from '../../core/errors/base.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { isDoneWithin, pauseFor, systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { formatDuration } from '../../core/util/format.js';
import { mayLoseEventsInScaleUp, mayStallAfterScaleUp } from './connection/server-version.js';
import { adviseStepDown, hasDelayedEvents } from './delayed/schedule.js';
import { isForbidden, JetStreamApiError } from './jetstream-api.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from './jetstream-api.js';
import { adviseReplicaRepair } from './replica-advice.js';

export interface StreamChangeHost {
  /** Aborted when the driver closes. */
  readonly stopped: AbortSignal;
  /** Of the connected server. */
  version(): string;
  onWarning(error: StanError): void;
}

const pollIntervalMs = 100;
/** A large stream takes longer to copy, and its first publish must not time out meanwhile. */
const maxWaitMs = 5_000;
/** For a stream that still awaits its step-down, or the leader that shows its state, after {@link maxWaitMs}. */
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
  const wanted = { ...existing, ...changes };
  const { num_replicas: before = 1 } = existing;
  if ((wanted.num_replicas ?? 1) <= before) return (await api.updateStream(wanted)).config;
  const quickApi = api.withTimeout(requestTimeoutMs);
  const mayLoseEvents = before === 1 && mayLoseEventsInScaleUp(host.version());
  // The reply to the update may be lost, or already count an event that has overtaken the copy.
  const original = mayLoseEvents ? await quickApi.streamInfo(wanted.name).catch(() => undefined) : undefined;
  const finish = (updated: ScaledStream): Promise<unknown> =>
    isDoneWithin(
      maxWaitMs,
      finishScaleUp(quickApi, updated, { ...(original ?? updated), config: existing }, host, clock),
      clock,
    );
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

type ScaledStream = Pick<StreamInfo, 'config' | 'cluster'> & Partial<Pick<StreamInfo, 'state'>>;

/**
 * Waits for the new replicas, and warns if they may lack older events. If the first leader may stall delayed events, it
 * then steps that leader down once, or logs the command. Never rejects.
 */
async function finishScaleUp(
  api: JetStreamApi,
  updated: ScaledStream,
  before: ScaledStream,
  host: StreamChangeHost,
  clock: Clock,
): Promise<void> {
  const { name, num_replicas: replicas = 1 } = updated.config;
  const [startedAtMs, version] = [clock.nowMs(), host.version()];
  const { messages: eventsBefore = 0, last_seq: lastBefore = 0 } = before.state ?? {};
  const hadOneReplica = (before.config.num_replicas ?? 1) === 1;
  // A step-down could make an incomplete replica the leader.
  const isSafe = !mayLoseEventsInScaleUp(version);
  const isAtRisk = !isSafe && hadOneReplica && eventsBefore > 0;
  let [info, firstLeader] = [updated, updated.cluster?.leader];
  let mayStall = hadOneReplica && mayStallAfterScaleUp(version);
  let lastAfter = lastBefore;
  const needsStepDown = (): boolean => mayStall && hasDelayedEvents(info.config);
  let failure: unknown;
  while (!host.stopped.aborted && !isForbidden(failure)) {
    const waitedMs = clock.nowMs() - startedAtMs;
    const keepsWaiting = isSafe ? needsStepDown() : isAtRisk && info.cluster?.leader === undefined;
    if (waitedMs >= (keepsWaiting ? background.maxWaitMs : maxWaitMs)) break;
    try {
      failure = undefined;
      info = await api.streamInfo(name);
      firstLeader ??= info.cluster?.leader;
      // During an election, an empty replica may reply.
      if (info.cluster?.leader !== undefined && info.config.num_replicas === replicas)
        lastAfter = info.state?.last_seq ?? 0;
      if (hasReplicas(info, replicas)) {
        // Another instance may have raised the stream at the same time, and replaced the leader.
        if (info.cluster?.leader !== firstLeader) mayStall = false;
        if (!needsStepDown() || !isSafe) break;
        await api.request(`STREAM.LEADER.STEPDOWN.${name}`);
        mayStall = false;
      }
    } catch (error) {
      failure = error;
    }
    const pauseMs = waitedMs < maxWaitMs ? pollIntervalMs : background.pollIntervalMs;
    if (!isForbidden(failure)) await pauseFor(clock, pauseMs, host.stopped).catch(() => undefined);
  }
  const repair = adviseReplicaRepair(name, replicas, before.cluster?.leader);
  if (isAtRisk && lastAfter !== lastBefore) {
    const about = `the new replicas of the stream "${name}" may lack its older events`;
    const reason = `its last sequence went from ${lastBefore} to ${lastAfter} during the copy, which is unsafe before nats-server 2.15`;
    host.onWarning(new SubscribeFailedError(name, reason, { about, advice: `before any server restarts, ${repair}` }));
  }
  if (!needsStepDown()) return;
  failure ??= `its new replicas were not current after ${formatDuration(clock.nowMs() - startedAtMs)}`;
  const about = `the stream "${name}" needs a new leader, or its delayed events may stop`;
  const reason = isSafe ? errorText(failure) : `on nats-server ${version}, a new replica may lack older events`;
  const advice = isSafe ? adviseStepDown(name) : `first ${repair}; in either case, ${adviseStepDown(name)}`;
  host.onWarning(new SubscribeFailedError(name, reason, { about, advice }));
}

function hasReplicas({ cluster }: ScaledStream, count: number): boolean {
  if (cluster === undefined) return true;
  const { leader, replicas: followers = [], desired } = cluster;
  const currentCount = 1 + followers.filter(({ current }) => current).length;
  return leader !== undefined && desired === undefined && currentCount >= count;
}
