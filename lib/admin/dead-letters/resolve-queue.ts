import { replayedSubject, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import { subjectProblem } from '../../core/options/subscription.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource } from '../../core/reports/channel-info.js';
import type { DeadLetterQueueQuery } from '../api/dead-letters.js';
import type { ServiceDirectory } from '../shared/service-directory.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { ignoreUnavailable } from '../shared/session.js';

export interface Queue {
  readonly subject: string;
  /** Set on a subject that others share, to select only the entries of these groups. */
  readonly groups: readonly string[] | undefined;
  /** Set if only the service's handlers with a queue group of their own use it. */
  readonly isOfOtherGroups?: boolean;
  /** `missing`: nothing has been dead-lettered yet, and reading would create it. `unknown`: STAN without monitoring. */
  readonly channel: ChannelInfo | 'missing' | 'unknown';
}

export interface ResolvedQueues {
  /** `<service>:dead` comes first, and the queues of the service's other groups come last. */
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
    throw new InvalidOptionError('service', 'to be set, unless queue is', undefined, {
      owner: 'StanAdmin',
      conflict: 'is missing, and so is "queue". Set one of them to select the dead letters',
    });
  }
  const channel = isUnmonitored ? 'unknown' : await findChannel(await session.channels(), queue);
  if (channel !== undefined) {
    const isWhole = service === undefined || queue === getDeadLetterSubject(service);
    const groups = isWhole ? undefined : (await readDirectory(context, service)).listGroups(service);
    return { queues: [{ subject: queue, groups, channel }], warnings: [] };
  }
  throw new AdminError(
    'STAN_NOT_FOUND',
    `the server has no channel "${queue}": nothing has been dead-lettered there yet, or the name is misspelled`,
  );
}

/** A group reads the replays of each of its queues, with a durable that outlives it. */
async function findQueues(context: AdminContext, name: string): Promise<ResolvedQueues> {
  const source = await context.session.channels();
  const failures = new Failures();
  // The usual queue does not require the permission to list all streams.
  const channels = await failures.attempt('broker', 'the channels', () =>
    context.channelList.read(failures.onUnavailable),
  );
  const directory = await context.directory.read({ channels, name });
  const usual = getUsualQueue(name, directory);
  const usualChannel =
    subjectProblem(usual.subject) === undefined ? await findChannel(source, usual.subject) : undefined;
  const own =
    channels?.filter(({ subject, subscriptions }) =>
      subscriptions.some((one) => directory.matches(name, getServiceName(one), subject)),
    ) ?? [];
  const queues: Queue[] = usualChannel === undefined ? [] : [{ ...usual, channel: usualChannel }];
  const groups = directory.listGroups(name);
  for (const { subject: replays, subscriptions } of own) {
    const subject = replayedSubject(replays);
    if (subject === undefined || subject === usual.subject) continue;
    const isOfOtherGroups = !subscriptions.some((one) => getServiceName(one) === name);
    const channel = (await source.channel(subject, ignoreUnavailable)) ?? 'missing';
    queues.push({ subject, groups, isOfOtherGroups, channel });
  }
  if (queues.length === 0) {
    failures.throwIfAny();
    if (own.length === 0)
      throw new AdminError('STAN_NOT_FOUND', `there is no service "${name}"; "nestjs-stan lag" lists the services`);
    assertLegal(usual.subject, name);
  }
  const [first = { ...usual, channel: 'missing' } as const, ...rest] = queues.sort(otherGroupsLast);
  const warnings = failures.list.map(({ message }) => `"${name}" may have more dead-letter queues: ${message}`);
  return { queues: [first, ...rest], warnings };
}

/** Without its monitoring port, STAN lists no channels, and reading one that does not exist creates it. */
async function askInstances(context: AdminContext, name: string): Promise<ResolvedQueues> {
  const { instances } = await context.instances.query();
  const directory = await context.directory.read({ name, instances, mayCreateChannel: name.includes('/') });
  const usual = getUsualQueue(name, directory);
  const handlers = instances.flatMap((instance) => instance.handlers ?? []);
  const isOfOtherGroups = (queue: string): boolean =>
    queue !== usual.subject && !handlers.some((one) => one.service === name && one.deadLetterSubject === queue);
  const reported = handlers.flatMap(({ service: group, subject, deadLetterSubject: queue }) =>
    queue !== undefined && (directory.matches(name, group, subject) || queue === usual.subject) ? queue : [],
  );
  const groups = directory.listGroups(name);
  const [first, ...rest] = [
    ...new Set([...reported.filter((subject) => subject === usual.subject), ...reported.sort()]),
  ]
    .filter((subject) => subjectProblem(subject) === undefined)
    .map((subject): Queue => ({
      ...(subject === usual.subject ? usual : { subject, groups }),
      isOfOtherGroups: isOfOtherGroups(subject),
      channel: 'unknown',
    }))
    .sort(otherGroupsLast);
  if (first !== undefined) return { queues: [first, ...rest], warnings: [] };
  assertLegal(usual.subject, name);
  const warning =
    `no running instance of "${name}" has named its dead-letter subjects, so only "${usual.subject}" is read; ` +
    "the server's monitoring URL would show any others";
  return { queues: [{ ...usual, channel: 'unknown' }], warnings: [warning] };
}

function otherGroupsLast(one: Queue, other: Queue): number {
  return Number(one.isOfOtherGroups === true) - Number(other.isOfOtherGroups === true);
}

async function readDirectory(context: AdminContext, name: string): Promise<ServiceDirectory> {
  const mayCreateChannel = context.mayCreateChannels && name.includes('/');
  return context.directory.read({ name, mayCreateChannel });
}

/** A service's own subject holds the dead letters of all its groups. */
function getUsualQueue(name: string, directory: ServiceDirectory): Omit<Queue, 'channel'> {
  const { service, group } = directory.parse(name);
  return { subject: getDeadLetterSubject(service), groups: group === undefined ? undefined : [group] };
}

/** A service opens its replay channel at startup, and its dead-letter channel only with the first dead letter. */
async function findChannel(source: ChannelSource, subject: string): Promise<ChannelInfo | 'missing' | undefined> {
  const channel = await source.channel(subject, ignoreUnavailable);
  if (channel !== undefined) return channel;
  return (await source.channel(replaySubject(subject), ignoreUnavailable)) === undefined ? undefined : 'missing';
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

function assertLegal(usual: string, name: string): void {
  if (subjectProblem(usual) === undefined) return;
  const problem = `"${usual}" is not a valid subject: name the dead letters of "${name}" with`;
  throw new AdminError('STAN_REJECTED', `${problem} queue`, { commandMessage: `${problem} --subject` });
}
