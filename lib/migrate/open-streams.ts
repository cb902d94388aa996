import { listed } from '../core/errors/describe.js';

import { JetStreamApiError } from '../drivers/jetstream/connection/jetstream-api.js';
import { nearestName } from '../core/errors/nearest-name.js';
import { formatShellOption } from '../core/errors/shell-command.js';
import { joinStream, ownedError, assertOwnStream } from './copy/closed-stream.js';
import { formatServiceName, getMoveCommand } from './positions/service.js';
import type { DurablePosition, Reader } from './positions/service.js';
import { listServices } from './positions/list-services.js';
import { assertNoLiveMembers } from './positions/live-members.js';
import { createLagError } from './endpoints/lag-error.js';
import { waitForCatchUp } from './endpoints/catch-up.js';
import { assertPreflight } from './preflight/preflight.js';
import type { ChannelState } from './endpoints/channel-state.js';
import { findForwarder, readChannels } from './endpoints/channel-state.js';
import type { CopiedStream } from './endpoints/copied-stream.js';
import { readLastSequenceAfterFence } from './endpoints/fence.js';
import { findCopiedStream, metadataNames, updateCopiedStream, widenWindow } from './endpoints/copied-stream.js';
import { filterLiveClientIds } from './endpoints/live-clients.js';
import { MigrationError } from './endpoints/migration.error.js';
import { getClosedStreamConfig, getPrivateSubjects } from './endpoints/private-subjects.js';
import { assertSameEvents, findMismatch, selectUnconfirmed } from './endpoints/same-events.js';
import { assertLeader } from './endpoints/same-system.js';
import type { JetStreamEndpoint, Endpoints, StanEndpoint } from './endpoints/endpoints.js';

/** How long the copier may make no progress, before and after the streams are opened. */
const copyStallTimeoutMs = 10_000;
const forwardStallTimeoutMs = 15_000;

export interface OpenedChannels {
  /** Includes channels that were already open. */
  readonly channels: number;
  /** False if no copier is forwarding new STAN events. */
  readonly isForwarding: boolean;
  /** True if the migration is finished, so that nothing needs forwarding. */
  readonly isFinished: boolean;
  /** Why new STAN events are not being forwarded. */
  readonly notForwarding?: MigrationError;
}

/**
 * Lets publishers write to the streams under the channel names. From then on the copier forwards new STAN events.
 * @param only - a single channel, such as the dead letters of a migrated service. If the service has already created
 * its stream, that stream gets the STAN events too
 * @param leaving - client ids of non-durable subscribers that stay on STAN
 * @throws MigrationError if a service has not moved, or a channel is not copied
 */
export async function openStreams(
  endpoints: Endpoints,
  only?: string,
  leaving: readonly string[] = [],
): Promise<OpenedChannels> {
  const isSelected = ({ channel }: ChannelState): boolean => only === undefined || channel.name === only;
  const states = await openCaughtUpStreams(endpoints, only, leaving);
  const isFinished = states.every(({ stream }) => stream?.stage === 'finished');
  if (isFinished) return { channels: states.length, isFinished, isForwarding: false };
  const notForwarding = await checkForwarding(endpoints, isSelected);
  return {
    channels: states.length,
    isFinished,
    isForwarding: notForwarding === undefined,
    ...(notForwarding !== undefined && { notForwarding }),
  };
}

/** Like {@link openStreams}, without waiting for the copier to forward. */
export async function openCaughtUpStreams(
  endpoints: Endpoints,
  only?: string,
  leaving: readonly string[] = [],
): Promise<readonly ChannelState[]> {
  await assertLeader(endpoints.stan);
  const found = await readChannels(endpoints);
  const comparable = found.filter((state) => !isClosing(state));
  await assertSameEvents(endpoints, selectUnconfirmed(comparable, only));
  await assertServicesMoved(endpoints, found, only, leaving);
  if (only !== undefined) await joinExisting(endpoints, only);
  const states = await waitUntilCaughtUp(endpoints, ({ channel }) => only === undefined || channel.name === only);
  const left = states.filter(({ stream }) => stream?.stage === 'copying' || stream?.stage === 'closing');
  for (const { channel, owner } of left) if (owner !== undefined) throw ownedError(channel.name, owner);
  await assertPreflight(endpoints.jetstream, 'open', { channels: left });
  for (const { stream } of left) if (stream !== undefined) await openStream(endpoints.jetstream, stream);
  return states;
}

/** A position cannot be moved once its channel is open, so every service must have moved and disconnected from STAN. */
async function assertServicesMoved(
  endpoints: Endpoints,
  found: readonly ChannelState[],
  only: string | undefined,
  leaving: readonly string[],
): Promise<void> {
  // A foreign stream has its own sequences, so no position can move there.
  const closed = new Set(
    found
      .filter(({ stream, isTaken }) => !isTaken && (stream === undefined || stream.stage === 'copying'))
      .map(({ channel }) => channel.name),
  );
  const isSelected = ({ channel }: DurablePosition): boolean =>
    closed.has(channel) && (only === undefined || channel === only);
  const { services, readers } = await listServices(endpoints);
  const left = services.filter(({ positions }) =>
    positions.some((position) => position.location !== 'moved' && isSelected(position)),
  );
  const [first] = left;
  if (first === undefined) {
    const positions = services.flatMap((service) => service.positions);
    await assertNoLiveMembers(endpoints.stan, positions.filter(isSelected));
    return assertNoLiveReaders(
      endpoints.stan,
      readers.filter(
        ({ channel, clientId }) => closed.has(channel) && (only ?? channel) === channel && !leaving.includes(clientId),
      ),
    );
  }
  const names = left.map(formatServiceName);
  throw new MigrationError('too-early', `these services have not moved yet: ${listed(names)}`, {
    next: getMoveCommand(first),
  });
}

/** A non-durable subscriber tracks its own position, which becomes meaningless once the sequences diverge. */
async function assertNoLiveReaders(stan: StanEndpoint, readers: readonly Reader[]): Promise<void> {
  const ids = [...new Set(readers.map(({ clientId }) => clientId))];
  const liveClientIds = new Set(await filterLiveClientIds(stan, ids));
  const left = readers.filter(({ clientId }) => liveClientIds.has(clientId));
  if (left.length === 0) return;
  const names = listed(left.map(({ clientId, channel }) => `${clientId} (${channel})`));
  throw new MigrationError(
    'service-runs',
    `these clients still read from STAN without a durable name: ${names}; stop them, and start them with driver: jetstream(). ` +
      'Until "migrate open", sequences are the same on both servers. To keep a client on STAN, where it only receives events ' +
      'published to STAN, name it with --leave',
    { next: ['migrate open', ...new Set(left.map(({ clientId }) => formatShellOption('leave', clientId)))].join(' ') },
  );
}

async function joinExisting(endpoints: Endpoints, channel: string): Promise<void> {
  const names = (await readChannels(endpoints)).map((state) => state.channel.name);
  if (!names.includes(channel)) {
    const nearest = nearestName(channel, names);
    const hint =
      nearest === undefined
        ? 'there is nothing to open: the first publisher on JetStream creates its stream'
        : `did you mean "${nearest}"?`;
    throw new MigrationError('not-copied', `STAN has no channel "${channel}"; ${hint}`, { next: 'migrate status' });
  }
  const stream = await findCopiedStream(endpoints.jetstream, channel);
  if (stream === undefined || stream.stage !== undefined) return;
  if (stream.config.subjects?.includes(channel) !== true) {
    const message = `the stream "${stream.name}" does not have the subject "${channel}"; delete the stream if it is unused`;
    throw new MigrationError('foreign-stream', message, { next: 'migrate status' });
  }
  await joinStream(endpoints, stream);
}

async function waitUntilCaughtUp(
  endpoints: Endpoints,
  isSelected: (state: ChannelState) => boolean,
): Promise<ChannelState[]> {
  const read = async (): Promise<ChannelState[]> => {
    const states = (await readChannels(endpoints)).filter(isSelected);
    const taken = states.find(({ isTaken }) => isTaken);
    const foreign = taken === undefined ? undefined : await findCopiedStream(endpoints.jetstream, taken.channel.name);
    if (foreign !== undefined) assertOwnStream(endpoints, foreign);
    if (states.length === 0) throw new MigrationError('not-copied', 'STAN has no channels', { next: 'migrate plan' });
    return states;
  };
  const { states } = await waitForCatchUp(read, { stallTimeoutMs: copyStallTimeoutMs, isExempt: isClosing });
  const followed = states.filter((state) => !isClosing(state));
  const mismatch = findMismatch(followed);
  if (mismatch !== undefined) throw mismatch;
  const lagging = followed.find(({ stream, behind }) => stream === undefined || behind > 0);
  if (lagging === undefined) return states;
  const what = lagging.stream === undefined ? 'has not been copied' : `is ${lagging.behind} events behind`;
  throw await createLagError(endpoints.stan, `"${lagging.channel.name}" ${what}`);
}

/** The copier leaves a stream alone that a killed run left closed. It forwards the missing events once that is open. */
const isClosing = ({ stream }: ChannelState): boolean => stream?.stage === 'closing';

/** Safe to kill at any point: a rerun continues from the stream's stage. */
async function openStream(jetstream: JetStreamEndpoint, stream: CopiedStream): Promise<void> {
  // An update replaces all metadata, and the copier may have recorded a restart since the streams were listed.
  const found = (await findCopiedStream(jetstream, stream.channel)) ?? stream;
  const own = getPrivateSubjects(found.channel, found);
  // Fence off all writers: remove the copier's subjects before adding the publishers'. The transform stays until the
  // events queued in the server are stored, since it gives them the channel's subject.
  const widened = found.stage === 'closing' ? found : await widenWindow(jetstream, found);
  const closed = await updateCopiedStream(jetstream, widened, {
    subjects: [own.fence],
    metadata: { [metadataNames.stage]: 'closing' },
  });
  const copiedTo = found.numbering.toStan((await readLastSequenceAfterFence(jetstream, closed, own.fence)) + 1) - 1;
  try {
    await jetstream.api.purgeStream(found.name, { filter: own.gaps });
    await updateCopiedStream(jetstream, closed, {
      subjects: [found.channel],
      subject_transform: undefined,
      metadata: { [metadataNames.stage]: 'open', [metadataNames.copiedTo]: String(copiedTo) },
    });
  } catch (error) {
    // After a permanent error, roll back so that the copy continues. After a transient one, the next run completes the
    // step.
    if (error instanceof JetStreamApiError && !error.isTransient)
      await updateCopiedStream(jetstream, closed, {
        ...getClosedStreamConfig(found.channel, own),
        metadata: { [metadataNames.stage]: 'copying' },
      }).catch(() => undefined);
    throw error;
  }
}

/** Returns the reason if the copier does not forward. A copier that lags but makes progress does forward. */
async function checkForwarding(
  endpoints: Endpoints,
  isSelected: (state: ChannelState) => boolean,
): Promise<MigrationError | undefined> {
  const read = async (): Promise<ChannelState[]> => (await readChannels(endpoints)).filter(isSelected);
  const isReady = ({ channel }: ChannelState): boolean => findForwarder(channel)?.is_offline === false;
  const { outcome, states } = await waitForCatchUp(read, { stallTimeoutMs: forwardStallTimeoutMs, isReady });
  const stalled = outcome === 'stalled' ? states.find((state) => !isReady(state) || state.behind > 0) : undefined;
  if (stalled === undefined) return undefined;
  return createLagError(endpoints.stan, `new STAN events of "${stalled.channel.name}" are not being forwarded`);
}
