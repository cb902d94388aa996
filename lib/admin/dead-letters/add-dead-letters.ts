import { maxDeadLetterRequests, withRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/dead-letters/dead-letter-requests.js';
import type { Driver } from '../../core/driver/driver.js';
import type { EventIdentity } from '../../core/driver/same-channel.js';
import { AdminError } from '../../core/errors/admin.js';
import type { RunningEvent } from '../../core/instances/instance-query.js';
import { parsePauses } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { subjectProblem } from '../../core/options/subscription.js';
import { getServiceName, isAcked, isBeforeStart } from '../../core/reports/channel-info.js';
import type { ChannelSource, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { ActionResult } from '../api/common.js';
import type { DeadLetterAddRequest } from '../api/dead-letters.js';
import { isFollowed, toMissingControlError } from '../pauses/control-channel.js';
import { storePauses } from '../pauses/store-pauses.js';
import { listGroupNames } from '../shared/service-directory.js';
import type { Target } from '../shared/service-directory.js';
import { readConcurrency, readFirst, readLast } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { logGroups } from '../shared/log-groups.js';
import { ignoreUnavailable, requireChannel } from '../shared/session.js';

/** Asks a service to dead-letter events: it aborts a running handler, and starts none at the next delivery. */
export async function addDeadLetters(context: AdminContext, request: DeadLetterAddRequest): Promise<ActionResult> {
  const { session, instances, mayCreateChannels } = context;
  const { service: name, subject, by = currentUser() } = request;
  const sequences = [...new Set(request.sequences)];
  if (sequences.length > maxDeadLetterRequests) {
    const problem = `takes at most ${maxDeadLetterRequests} events at a time, got ${sequences.length}`;
    throw new AdminError('STAN_REJECTED', `sequences ${problem}`, { commandMessage: `--sequence ${problem}` });
  }
  const connection = await session.connect();
  const { driver } = connection;
  const channels = !session.hasChannels && mayCreateChannels ? undefined : await session.channels();
  const reports = await instances.query({ subject, sequences });
  const isReported = reports.instances.some(({ services, owner }) => services.includes(name) || owner === name);
  const directory = await context.directory.read({
    name,
    control: request.control,
    instances: reports.instances,
    // The control channel is read below in any case, and is the usual one unless an instance names another.
    mayCreateChannel: request.control !== undefined || !isReported,
  });
  const target = directory.resolve(name, { subject, control: request.control, prefersGroup: true });
  const { groups, control } = target;
  // Any client can send such a report.
  const running = reports.running.filter(
    (event) => groups.includes(event.service) && subjectProblem((event.replay ?? event).subject) === undefined,
  );
  const reported: RunningEvent[] = [...running, ...reports.events.filter(({ service }) => groups.includes(service))];
  // A parked or replayed event is acked, but its handler can still be running.
  const acked = reported.filter(({ isParked, replay }) => isParked === true || replay !== undefined);
  const subscriptions = channels === undefined ? undefined : await findSubscriptions(channels, subject, name, target);
  const wanted = sequences.flatMap((sequence) => {
    const pending = groups.flatMap((service) => {
      const report = acked.find((event) => event.service === service && event.sequence === sequence);
      const isPending = subscriptions?.some((one) => getServiceName(one) === service && !isAcked(one, sequence));
      // A request for the original would also end every later replay.
      return report === undefined && isPending === false
        ? []
        : { service, ...(report?.replay ?? { subject, sequence }) };
    });
    if (pending.length > 0) return pending;
    const problem = `"${name}" has already acked ${subject} #${sequence}; nothing was changed`;
    throw new AdminError('STAN_REJECTED', [problem, ...describeOthers(target)].join('; '));
  });
  const events = await inParallel(wanted, readConcurrency, async (event) => {
    const { timestampNs } = await readEvent(driver, event.subject, event.sequence);
    return { service: event.service, subject: event.subject, sequence: event.sequence, timestampNs };
  });
  const early = events.filter(
    (event) =>
      !reported.some((report) => (report.replay ?? report).sequence === event.sequence) &&
      subscriptions?.some((subscription) => seemsToNeed(subscription, event)) === false,
  );
  const hasInstance = reports.instances.some((instance) => instance.control === control);
  const paused = await readControl(driver, channels, control, hasInstance);
  if (paused === undefined) throw toMissingControlError(name, control);
  const unable = reported.find(({ canDeadLetter }) => !canDeadLetter);
  if (unable !== undefined)
    throw new AdminError(
      'STAN_REJECTED',
      `the handler of "${subject}" in "${unable.service}" has no option deadLetter; nothing was changed`,
    );
  if (events.length > maxDeadLetterRequests)
    throw new AdminError(
      'STAN_REJECTED',
      `the groups of "${name}" need ${events.length} requests, one per group and event, but the limit is ${maxDeadLetterRequests}: ` +
        'name fewer events, or one group; nothing was changed',
    );
  const at = new Date().toISOString();
  const requests = events.map((event): DeadLetterRequest => ({ ...event, by, at }));
  await storePauses(connection, control, paused, '', (current) => withRequests(current, requests));
  const touched = events.map(({ service }) => service);
  logGroups(session, 'will dead-letter', 'event', touched);
  const warnings = [...new Set(running.map(({ sequence }) => sequence))].map(
    (sequence) => `${subject} #${sequence} is running, and its signal aborts now; the run may still succeed`,
  );
  for (const sequence of new Set(early.map((event) => event.sequence)))
    warnings.push(`"${name}" seems to have started after ${subject} #${sequence}; if so, the request has no effect`);
  const remarks = target.group === name && target.service === name ? describeOthers(target) : [];
  return { done: sequences.length, remaining: 0, warnings: [...warnings, ...remarks] };
}

/** Only an estimate: up to nats-server 2.12, a restart can move a consumer's start time past its unacked events. */
function seemsToNeed(subscription: SubscriptionDetails, event: EventIdentity): boolean {
  const { handledUpTo, lastSent, unacked } = subscription;
  if (isAcked(subscription, event.sequence)) return false;
  return handledUpTo !== 0 || event.sequence > lastSent - unacked || !isBeforeStart(subscription, event);
}

function describeOthers({ others }: Target): string[] {
  return others.length === 0
    ? []
    : [`the subject is also read by ${listGroupNames(others)}, which this does not affect`];
}

async function findSubscriptions(
  channels: ChannelSource,
  subject: string,
  name: string,
  { includes }: Target,
): Promise<SubscriptionDetails[]> {
  const { subscriptions } = await requireChannel(channels, subject, ignoreUnavailable);
  const own = subscriptions.filter((one) => includes(getServiceName(one), one.pattern ?? subject));
  if (own.length > 0) return own;
  throw new AdminError(
    'STAN_NOT_FOUND',
    `no service "${name}" reads "${subject}"; "nestjs-stan lag" lists the services of each subject`,
  );
}

/**
 * The stored pauses; `undefined` if no service uses the control channel. A service publishes to it at its start, but that
 * message may have expired, or the server may have restarted without it.
 */
async function readControl(
  driver: Driver,
  channels: ChannelSource | undefined,
  control: string,
  hasInstance: boolean,
): Promise<readonly StanPause[] | undefined> {
  const channel = await channels?.channel(control, ignoreUnavailable);
  if (channels !== undefined && channel === undefined) return undefined;
  if (channel?.events === 0 && isFollowed(channel)) return [];
  const last = await readLast(driver, control);
  if (last === undefined) return hasInstance ? [] : undefined;
  const paused = parsePauses(last.data);
  if (paused !== undefined) return paused;
  throw new AdminError(
    'STAN_REJECTED',
    `"${control}" is not a control channel, or belongs to a newer release; nothing was changed`,
  );
}

async function readEvent(driver: Driver, subject: string, sequence: number): Promise<StoredMessage> {
  const event = await readFirst(driver, subject, sequence);
  if (event?.sequence === sequence) return event;
  throw new AdminError('STAN_NOT_FOUND', `"${subject}" has no event ${sequence}; nothing was changed`);
}
