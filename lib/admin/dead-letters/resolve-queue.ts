import { replayedSubject, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import { subjectProblem } from '../../core/options/subscription.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource } from '../../core/reports/channel-info.js';
import type { DeadLetterQueueQuery } from '../api/dead-letters.js';
import type { AdminContext } from '../shared/context.js';
import { ignoreUnavailable, readChannels } from '../shared/session.js';

export interface Queue {
  readonly subject: string;
  /** Set on a subject that several services share, to leave out the entries of the others. */
  readonly service: string | undefined;
  /** `missing`: nothing has been dead-lettered yet, and reading would create it. `unknown`: STAN without monitoring. */
  readonly channel: ChannelInfo | 'missing' | 'unknown';
}

/** @throws AdminError for an unknown service or subject, or a service with several queues */
export async function resolveQueue(
  { session, mayCreateChannels }: AdminContext,
  { service, queue }: DeadLetterQueueQuery,
): Promise<Queue> {
  const named = queue ?? getUsualSubject(service);
  const toQueue = (subject: string, channel: Queue['channel']): Queue => {
    // A service's own subject also holds the dead letters of its handlers that are in other queue groups.
    const isOwn = service === undefined || subject === getDeadLetterSubject(service);
    return { subject, service: isOwn ? undefined : service, channel };
  };
  if (!session.hasChannels && mayCreateChannels) return toQueue(named, 'unknown');
  const source = await session.channels();
  const channel = await source.channel(named, ignoreUnavailable);
  if (channel !== undefined) return toQueue(named, channel);
  // A service opens its replay channel at startup, and its dead-letter channel only with the first dead letter.
  if ((await source.channel(replaySubject(named), ignoreUnavailable)) !== undefined) return toQueue(named, 'missing');
  if (queue !== undefined || service === undefined)
    throw new AdminError(
      'STAN_NOT_FOUND',
      `the server has no channel "${named}": nothing has been dead-lettered there yet, or the name is misspelled`,
    );
  const subject = (await findByReplayChannel(source, service)) ?? named;
  return toQueue(subject, (await source.channel(subject, ignoreUnavailable)) ?? 'missing');
}

/**
 * A stream with interest retention acks a replay that no consumer waits for, and its dead letter would be marked as done.
 * @throws AdminError if the service of an entry has no consumer on such a stream
 */
export async function assertReplaysAreKept(
  { session }: AdminContext,
  queue: string,
  entries: readonly { readonly service: string | undefined }[],
): Promise<void> {
  const subject = replaySubject(queue);
  // Replaying does not require the permission to inspect this stream.
  const channel = await (await session.channels()).channel(subject).catch(() => undefined);
  // A temporary consumer is named after its client, which need not be the name in the dead letter.
  if (channel?.hasInterestRetention !== true || channel.subscriptions.some(({ isDurable }) => !isDurable)) return;
  const listening = new Set(channel.subscriptions.map(getServiceName));
  const absent = new Set(
    entries.flatMap(({ service }) => (service === undefined || listening.has(service) ? [] : service)),
  );
  if (absent.size === 0) return;
  throw new AdminError(
    'STAN_REJECTED',
    `"${subject}" has no consumer for ${listed(absent)}, so its stream would drop the replays: start the service and check its health; nothing was sent`,
  );
}

function getUsualSubject(service: string | undefined): string {
  if (service === undefined)
    throw new InvalidOptionError('service', 'to be set, unless queue is', undefined, { owner: 'StanAdmin' });
  const usual = getDeadLetterSubject(service);
  if (subjectProblem(usual) === undefined) return usual;
  const problem = `"${usual}" is not a valid subject: name the dead letters of "${service}" with`;
  throw new AdminError('STAN_REJECTED', `${problem} queue`, { commandMessage: `${problem} --subject` });
}

async function findByReplayChannel(source: ChannelSource, service: string): Promise<string | undefined> {
  const channels = await readChannels(source, ignoreUnavailable);
  const own = channels.filter(({ subscriptions }) => subscriptions.some((one) => getServiceName(one) === service));
  if (own.length === 0)
    throw new AdminError('STAN_NOT_FOUND', `there is no service "${service}"; "nestjs-stan lag" lists the services`);
  const found = own.flatMap((channel) => replayedSubject(channel.subject) ?? []);
  if (found.length <= 1) return found[0];
  const problem = `"${service}" has dead letters on ${listed(found)}: choose one with`;
  throw new AdminError('STAN_REJECTED', `${problem} queue`, { commandMessage: `${problem} --subject` });
}
