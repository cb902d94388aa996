import { isForbidden } from '../drivers/jetstream/connection/jetstream-api.js';
import { getChannelLimits } from '../stan-monitoring/channel-limits.js';
import type { ChannelLimits } from '../stan-monitoring/index.js';
import { ownedError } from './copy/closed-stream.js';
import type { ChannelState } from './endpoints/channel-state.js';
import { readChannels } from './endpoints/channel-state.js';
import type { JetStreamEndpoint, Endpoints } from './endpoints/endpoints.js';
import type { MigrationError } from './endpoints/migration.error.js';
import { getMaxPayload } from './endpoints/native-client.js';
import { withProbeSession } from './endpoints/probe-session.js';
import { findMismatch, markDiverged } from './endpoints/same-events.js';
import { isOwnClient } from './endpoints/tool-names.js';
import { inFlightWarnings } from './positions/in-flight-warnings.js';
import { listServices, readSubscriptions } from './positions/list-services.js';
import { toConsumerRef } from './positions/moved-consumer.js';
import type { Reader, Service } from './positions/service.js';
import { allSteps, permissionProblems } from './preflight/permissions.js';
import { bytesBehind, completeNewStreams, runPreflight, createPreflightError } from './preflight/preflight.js';
import type { NewStreams } from './preflight/preflight.js';

export interface MovePlan {
  readonly channels: readonly ChannelState[];
  readonly services: readonly Service[];
  /** Non-durable subscribers, which have no position to move. */
  readonly readers: readonly Reader[];
  readonly warnings: readonly string[];
  /** False if `migrate copy` would fail its preflight checks. */
  readonly canCopy: boolean;
  /** The estimated duration of the copy. */
  readonly seconds: number;
}

/** The throughput of an ordinary machine. The estimate uses whichever limit is slower. */
export const eventsPerSecond = 24_000;
const bytesPerSecond = 50 * 1_024 * 1_024;

const nearLimit = 0.9;

/**
 * Inspects both servers and reports what a migration would do and which steps would fail. Read-only.
 * @param streams - the settings that `migrate copy` would be given
 */
export async function planMove(endpoints: Endpoints, streams: NewStreams = {}): Promise<MovePlan> {
  try {
    return await buildPlan(endpoints, streams);
  } catch (error) {
    if (isForbidden(error)) throw (await forbiddenError(endpoints)) ?? error;
    throw error;
  }
}

/** Lists all missing permissions when the user lacks even those for the plan. */
async function forbiddenError({ stan, jetstream }: Endpoints): Promise<MigrationError | undefined> {
  const channels = await Array.fromAsync(stan.monitoring.channels(), ({ name }) => ({ name }));
  const { durables } = await readSubscriptions(stan.monitoring);
  const consumers = durables.map(toConsumerRef);
  const problems = await permissionProblems(jetstream, allSteps, { channels, consumers });
  return problems.length === 0 ? undefined : createPreflightError(problems);
}

async function buildPlan(endpoints: Endpoints, streams: NewStreams): Promise<MovePlan> {
  const channels = await markDiverged(endpoints, await readChannels(endpoints));
  const mismatch = findMismatch(channels);
  const { replicas, maxBytes } = completeNewStreams(endpoints.jetstream, channels, streams);
  const { services, readers } = await listServices(endpoints);
  const store = await endpoints.stan.monitoring.storez();
  const events = channels.reduce((sum, { behind }) => sum + behind, 0);
  const consumers = services.flatMap(({ positions }) => positions.map(toConsumerRef));
  const maxPayload = await withProbeSession(endpoints.stan, getMaxPayload);
  const failures = await runPreflight(endpoints.jetstream, allSteps, { channels, consumers, replicas, maxBytes });
  return {
    channels,
    services,
    readers,
    warnings: [
      ...(mismatch === undefined ? [] : [mismatch.message]),
      ...failures.map(({ step, text }) => `migrate ${step} would fail: ${text}`),
      ...(await inFlightWarnings(endpoints.jetstream, { services, channels, replicas })),
      ...payloadWarnings(maxPayload, endpoints.jetstream),
      ...(store.type === 'MEMORY'
        ? ['STAN uses the memory store: a restart loses all events that have not been copied']
        : []),
      ...channels.flatMap((state) => getChannelWarnings(state, getChannelLimits(store, state.channel.name))),
    ],
    canCopy: failures.every(({ step }) => step !== 'copy'),
    seconds: Math.ceil(Math.max(events / eventsPerSecond, bytesBehind(channels) / bytesPerSecond)),
  };
}

function payloadWarnings(onStan: number, { connection }: JetStreamEndpoint): string[] {
  const max = connection.info?.max_payload ?? onStan;
  if (max >= onStan) return [];
  return [
    `max_payload is ${max} bytes on the nats-server and ${onStan} on STAN: raise it to match, or a larger event will stall the copy of its channel`,
  ];
}

function getChannelWarnings({ channel, stream, isTaken, owner }: ChannelState, limits: ChannelLimits): string[] {
  const { name, msgs, bytes } = channel;
  const share = Math.max(
    limits.max_msgs === 0 ? 0 : msgs / limits.max_msgs,
    limits.max_bytes === 0 ? 0 : bytes / limits.max_bytes,
  );
  const isFull = stream === undefined && share >= nearLimit;
  const { max_subscriptions: maxSubscriptions } = limits;
  const readers = (channel.subscriptions ?? []).filter(({ client_id: clientId }) => !isOwnClient(clientId)).length;
  return [
    ...(isFull
      ? [`${name} is at ${Math.round(share * 100)} % of its limit: older events may be dropped before they are copied`]
      : []),
    ...(maxSubscriptions > 0 && readers >= maxSubscriptions
      ? [
          `STAN allows ${maxSubscriptions} subscriptions to ${name}, and all are in use: the copier needs one more (max_subs)`,
        ]
      : []),
    ...(isTaken
      ? [`JetStream has a stream for ${name} that "migrate copy" did not create, so the channel will not be copied`]
      : []),
    ...(owner === undefined ? [] : [ownedError(name, owner).message]),
  ];
}
