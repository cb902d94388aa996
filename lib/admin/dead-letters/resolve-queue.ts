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
import { Failures } from '../shared/failures.js';
import { ignoreUnavailable } from '../shared/session.js';

export interface Queue {
  readonly subject: string;
  /** Set on a subject that several services share, to leave out the entries of the others. */
  readonly service: string | undefined;
  /** `missing`: nothing has been dead-lettered yet, and reading would create it. `unknown`: STAN without monitoring. */
  readonly channel: ChannelInfo | 'missing' | 'unknown';
}

export interface ResolvedQueues {
  /** `<service>:dead` comes first. */
  readonly queues: readonly [Queue, ...Queue[]];
  /** Why a queue of the service may be missing. */
  readonly warnings: readonly string[];
}

/**
 * The named queue, or else all queues of the service.
 * @throws AdminError for an unknown service or subject
 */
export async function resolveQueues(context: AdminContext, query: DeadLetterQueueQuery): Promise<ResolvedQueues> {
  const { session, mayCreateChannels } = context;
  const { service, queue } = query;
  const isUnmonitored = !session.hasChannels && mayCreateChannels;
  if (queue === undefined) {
    if (service !== undefined) return isUnmonitored ? askInstances(context, service) : findQueues(context, service);
    throw new InvalidOptionError('service', 'to be set, unless queue is', undefined, { owner: 'StanAdmin' });
  }
  const channel = isUnmonitored ? 'unknown' : await findChannel(await session.channels(), queue);
  if (channel !== undefined) return { queues: [toQueue(queue, service, channel)], warnings: [] };
  throw new AdminError(
    'STAN_NOT_FOUND',
    `the server has no channel "${queue}": nothing has been dead-lettered there yet, or the name is misspelled`,
  );
}

/** A service reads the replays of each of its queues, with a durable that outlives it. */
async function findQueues({ session, channelList }: AdminContext, service: string): Promise<ResolvedQueues> {
  const source = await session.channels();
  const usual = getDeadLetterSubject(service);
  const usualChannel = subjectProblem(usual) === undefined ? await findChannel(source, usual) : undefined;
  const failures = new Failures();
  // The usual queue does not require the permission to list all streams.
  const channels = await failures.attempt('broker', 'the channels', () => channelList.read(failures.onUnavailable));
  const own =
    channels?.filter(({ subscriptions }) => subscriptions.some((one) => getServiceName(one) === service)) ?? [];
  const others = own.flatMap(({ subject }) => replayedSubject(subject) ?? []).filter((subject) => subject !== usual);
  const queues = usualChannel === undefined ? [] : [toQueue(usual, service, usualChannel)];
  for (const subject of others)
    queues.push(toQueue(subject, service, (await source.channel(subject, ignoreUnavailable)) ?? 'missing'));
  if (queues.length === 0) {
    failures.throwIfAny();
    if (own.length === 0)
      throw new AdminError('STAN_NOT_FOUND', `there is no service "${service}"; "nestjs-stan lag" lists the services`);
  }
  const [first = toQueue(getUsualSubject(service), service, 'missing'), ...rest] = queues;
  const warnings = failures.list.map(({ message }) => `"${service}" may have more dead-letter queues: ${message}`);
  return { queues: [first, ...rest], warnings };
}

/** Without its monitoring port, STAN lists no channels, and reading one that does not exist creates it. */
async function askInstances({ instances }: AdminContext, service: string): Promise<ResolvedQueues> {
  const usual = getDeadLetterSubject(service);
  const reported = (await instances.query()).instances
    .flatMap(({ handlers = [] }) => handlers)
    .flatMap(({ service: owner, deadLetterSubject: subject }) =>
      subject !== undefined && (owner === service || subject === usual) ? subject : [],
    );
  const [first, ...rest] = [...new Set([...reported.filter((subject) => subject === usual), ...reported.sort()])]
    .filter((subject) => subjectProblem(subject) === undefined)
    .map((subject) => toQueue(subject, service, 'unknown'));
  if (first !== undefined) return { queues: [first, ...rest], warnings: [] };
  const warning =
    `no running instance of "${service}" has named its dead-letter subjects, so only "${usual}" is read; ` +
    "the server's monitoring URL would show any others";
  return { queues: [toQueue(getUsualSubject(service), service, 'unknown')], warnings: [warning] };
}

/** A service opens its replay channel at startup, and its dead-letter channel only with the first dead letter. */
async function findChannel(source: ChannelSource, subject: string): Promise<ChannelInfo | 'missing' | undefined> {
  const channel = await source.channel(subject, ignoreUnavailable);
  if (channel !== undefined) return channel;
  return (await source.channel(replaySubject(subject), ignoreUnavailable)) === undefined ? undefined : 'missing';
}

/** A service's own subject also holds the dead letters of its handlers that are in other queue groups. */
function toQueue(subject: string, service: string | undefined, channel: Queue['channel']): Queue {
  const isOwn = service === undefined || subject === getDeadLetterSubject(service);
  return { subject, service: isOwn ? undefined : service, channel };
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

function getUsualSubject(service: string): string {
  const usual = getDeadLetterSubject(service);
  if (subjectProblem(usual) === undefined) return usual;
  const problem = `"${usual}" is not a valid subject: name the dead letters of "${service}" with`;
  throw new AdminError('STAN_REJECTED', `${problem} queue`, { commandMessage: `${problem} --subject` });
}
