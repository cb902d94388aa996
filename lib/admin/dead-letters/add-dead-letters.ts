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
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { logGroups } from '../shared/log-groups.js';
import { ignoreUnavailable, requireChannel } from '../shared/session.js';

/** Asks a service to dead-letter events: it aborts a running handler, and starts none at the next delivery. */
export async function addDeadLetters(context: AdminContext, request: DeadLetterAddRequest): Promise<ActionResult> {
  const { session, mayCreateChannels } = context;
  const { service, subject, by = currentUser() } = request;
  const sequences = [...new Set(request.sequences)];
  if (sequences.length > maxDeadLetterRequests) {
    const problem = `takes at most ${maxDeadLetterRequests} events at a time, got ${sequences.length}`;
    throw new AdminError('STAN_REJECTED', `sequences ${problem}`, { commandMessage: `--sequence ${problem}` });
  }
  const connection = await session.connect();
  const channels = !session.hasChannels && mayCreateChannels ? undefined : await session.channels();

  const recipient = await findRecipient(context, channels, { service, subject, sequences, control: request.control });
  const pending = sequences.flatMap((sequence) => requirePending(recipient, subject, sequence));
  const events = await inParallel(pending, readConcurrency, (event) => addTimestamp(connection.driver, event));
  const { control } = recipient.target;
  const paused = await readControl(connection.driver, channels, control, recipient.hasInstance);
  if (paused === undefined) throw toMissingControlError(service, control);
  assertCanDeadLetter(recipient, subject, events);

  const at = new Date().toISOString();
  const requests = events.map((event): DeadLetterRequest => ({ ...event, by, at }));
  await storePauses(connection, control, paused, '', { editRequests: (current) => withRequests(current, requests) });
  const touched = events.map((event) => event.service);
  logGroups(session, 'will dead-letter', 'event', touched);
  return { done: sequences.length, remaining: 0, warnings: listWarnings(recipient, subject, events) };
}

/** The service or group that is asked, as its instances and the broker report it. */
interface Recipient {
  readonly name: string;
  readonly target: Target;
  readonly hasInstance: boolean;
  readonly running: readonly RunningEvent[];
  /** The running events and the failing events. */
  readonly reported: readonly RunningEvent[];
  /** `undefined` on STAN without monitoring. */
  readonly subscriptions: readonly SubscriptionDetails[] | undefined;
}

type PendingEvent = Pick<DeadLetterRequest, 'service' | 'subject' | 'sequence'>;

async function findRecipient(
  context: AdminContext,
  channels: ChannelSource | undefined,
  { service: name, subject, sequences, control }: DeadLetterAddRequest,
): Promise<Recipient> {
  const reports = await context.instances.query({ subject, sequences });
  const { instances } = reports;
  const isReported = instances.some(({ services, owner }) => services.includes(name) || owner === name);
  // The control channel is read later in any case, and is the usual one unless an instance names another.
  const mayCreateChannel = control !== undefined || !isReported;
  const directory = await context.directory.read({ name, control, instances, mayCreateChannel });
  const target = directory.resolve(name, { subject, control, prefersGroup: true });
  const hasInstance = instances.some((instance) => instance.control === target.control);
  // Any client can send such a report.
  const running = reports.running.filter(
    (event) => target.groups.includes(event.service) && subjectProblem((event.replay ?? event).subject) === undefined,
  );
  const reported = [...running, ...reports.events.filter(({ service }) => target.groups.includes(service))];
  const subscriptions = channels === undefined ? undefined : await findSubscriptions(channels, subject, name, target);
  return { name, target, hasInstance, running, reported, subscriptions };
}

/** Lists the event once for each group that has not finished it. */
function requirePending(recipient: Recipient, subject: string, sequence: number): PendingEvent[] {
  const { name, target, reported, subscriptions } = recipient;
  // A parked or replayed event is acked, but its handler can still be running.
  const acked = reported.filter(({ isParked, replay }) => isParked === true || replay !== undefined);
  const pending = target.groups.flatMap((service) => {
    const report = acked.find((event) => event.service === service && event.sequence === sequence);
    const isPending = subscriptions?.some((one) => getServiceName(one) === service && !isAcked(one, sequence));
    if (report === undefined && isPending === false) return [];
    // A request for the original would also end every later replay.
    return { service, ...(report?.replay ?? { subject, sequence }) };
  });
  if (pending.length > 0) return pending;
  const problem = `"${name}" has already acked ${subject} #${sequence}; nothing was changed`;
  throw new AdminError('STAN_REJECTED', [problem, ...describeOthers(target)].join('; '));
}

function assertCanDeadLetter({ name, reported }: Recipient, subject: string, events: readonly PendingEvent[]): void {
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
}

function listWarnings(recipient: Recipient, subject: string, events: readonly EventIdentity[]): string[] {
  const { name, target, running, reported, subscriptions } = recipient;
  const warnings = [...new Set(running.map(({ sequence }) => sequence))].map(
    (sequence) => `${subject} #${sequence} is running, and its signal aborts now; the run may still succeed`,
  );
  const early = events.filter(
    (event) =>
      !reported.some((report) => (report.replay ?? report).sequence === event.sequence) &&
      subscriptions?.some((subscription) => seemsToNeed(subscription, event)) === false,
  );
  for (const sequence of new Set(early.map((event) => event.sequence)))
    warnings.push(`"${name}" seems to have started after ${subject} #${sequence}; if so, the request has no effect`);
  if (target.group === name && target.service === name) warnings.push(...describeOthers(target));
  return warnings;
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

async function addTimestamp(driver: Driver, event: PendingEvent): Promise<PendingEvent & EventIdentity> {
  const { service, subject, sequence } = event;
  const stored = await readFirst(driver, subject, sequence);
  if (stored?.sequence === sequence) return { service, subject, sequence, timestampNs: stored.timestampNs };
  throw new AdminError('STAN_NOT_FOUND', `"${subject}" has no event ${sequence}; nothing was changed`);
}
