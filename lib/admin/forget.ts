import { parseDeadLetter, replayedSubject } from '../core/dead-letters/dead-letter.js';
import { parseDeadLetterReference } from '../core/dead-letters/dead-letter-parts.js';
import { parseDeadLetterRequests } from '../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../core/dead-letters/dead-letter-requests.js';
import { AdminError } from '../core/errors/admin.js';
import { errorText, listed } from '../core/errors/describe.js';
import { formatShellOption, resumeCommand } from '../core/errors/shell-command.js';
import { activePauses, findGroupPause, parsePauses } from '../core/instances/pauses.js';
import { runsSuffix } from '../core/options/service.js';
import { covers } from '../core/options/subject-patterns.js';
import { findListedChannel, findServicePattern, getServiceName } from '../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource, ConsumerDetails, SubscriptionDetails } from '../core/reports/channel-info.js';
import type { RecordCounts, ServiceSelector } from '../core/store/service-records.js';
import { removeDurable } from '../drivers/stan/remove-durable.js';
import type { ForgetRequest, ForgetResult } from './api/forget.js';
import { toKey } from './doctor/snapshot.js';
import { isFollowed, readPauses } from './pauses/control-channel.js';
import { storePauses } from './pauses/store-pauses.js';
import { findTarget, listSubscriptions } from './pauses/find-target.js';
import { listGroupNames } from './shared/service-directory.js';
import type { Target } from './shared/service-directory.js';
import * as is from './shared/arguments.js';
import { readLast } from './shared/channel-reader.js';
import type { AdminContext } from './shared/context.js';
import { findUniqueName, listDurableNames, removeConsumerCommand } from './shared/durable-names.js';
import { logGroups } from './shared/log-groups.js';
import { readChannels, requireChannel } from './shared/session.js';
import type { BrokerConnection, Session } from './shared/session.js';

/** Removes the durables of a stopped service, and optionally its records in the event stores. */
export async function forget(context: AdminContext, request: ForgetRequest): Promise<ForgetResult> {
  is.assertRequest('forget', request, {
    service: is.required(is.text),
    subject: is.pattern,
    durable: is.text,
    records: is.flag,
    consumers: is.listOf(is.text),
    confirm: is.callback,
    commandFlags: is.listOf(is.text),
  });
  const { session, stores } = context;
  const { service, subject: channel, durable, records: withRecords = false } = request;
  const { consumers = [], commandFlags: flags = [] } = request;
  if (withRecords && ((channel ?? durable) !== undefined || stores.length === 0))
    throw new AdminError(
      'STAN_REJECTED',
      '"records" deletes the records of the whole service, so it needs the option "stores" and cannot be combined with "subject" or "durable"',
    );
  const target = await findTarget(context, service, { subject: channel, prefersGroup: true });
  const selectors = target.groups.map((group, index) => ({ service: group, consumers: index === 0 ? consumers : [] }));
  const records = withRecords ? await countRecords(context, selectors) : undefined;
  const hasRecords = Object.values(records ?? {}).some((count) => count !== 0);
  const wanted = { service, channel, durable, target, flags, hasRecords };
  const kept =
    target.service === service && durable === undefined
      ? target.others.filter(({ isAbsent }) => isAbsent !== true)
      : [];
  const otherGroups = kept.filter((one) => one.isBroadcast !== true && replayedSubject(one.subject) === undefined);
  const toResult = (plan: RemovalPlan): ForgetResult => {
    const warnings = [...plan.warnings];
    if (otherGroups.length > 0)
      warnings.push(
        `the durables of ${listGroupNames(otherGroups)} are kept; "${service}/*" names all groups of the service`,
      );
    return {
      durables: plan.durables.map(({ subject, durableName = '', total }) => ({ subject, durableName, total })),
      keptReplays: plan.keptReplays.map(({ subject }) => subject),
      records,
      ...(warnings.length > 0 && { warnings }),
    };
  };
  const prepare = async (): Promise<RemovalPlan> => {
    const plan = await planRemoval(session, wanted);
    if (!hasRecords) return plan;
    for (const other of plan.ofOtherServices) await assertRecordsUnused(context, target, other);
    const shared = plan.ofOtherServices.map(
      (other) => `${describeNameClash(other)}: if it uses this event store, its records are deleted too`,
    );
    return { ...plan, warnings: [...plan.warnings, ...new Set(shared)] };
  };
  const shown = request.confirm === undefined ? undefined : await prepare();
  if (shown !== undefined) await request.confirm?.(toResult(shown));

  // Plan again: the service may have been started during the confirmation.
  const plan = await prepare();
  if (shown !== undefined) assertShown(service, plan, shown);
  await dropDeadLetterRequests(session, wanted, plan.outOfScope);
  // A consumer with several subjects is listed once for each.
  const durables = [...new Map(plan.durables.map((one) => [getIdentity(one), one])).values()];
  await removeDurables(session, durables);
  logGroups(session, 'removed', 'durable', durables.map(getServiceName));
  // Last, because a service that kept its positions but lost its versions would park every later event.
  try {
    for (const store of withRecords ? stores : [])
      for (const selector of selectors)
        await store.write((admin) => admin.getServiceRecords(selector).delete(), bulkTimeoutMs);
  } catch (cause) {
    const state = `the durables of "${service}" are removed, but its records may remain`;
    const advice = 'repeat this before you start it, or it will skip its events as duplicates';
    throw new AdminError('STAN_UNAVAILABLE', `${errorText(cause)}; ${state}: ${advice}`, { cause });
  }
  return toResult(plan);
}

/** Counting or deleting millions of rows takes minutes. */
const bulkTimeoutMs = 3_600_000;

async function countRecords({ stores }: AdminContext, selectors: readonly ServiceSelector[]): Promise<RecordCounts> {
  const total = { versions: 0, inbox: 0, parked: 0, runs: 0 };
  for (const store of stores) {
    // A silent database must fail within the usual time limit, which is too short for the count.
    await store.read(({ outbox }) => outbox.exists());
    for (const selector of selectors) {
      const counts = await store.read((admin) => admin.getServiceRecords(selector).count(), bulkTimeoutMs);
      for (const kind of ['versions', 'inbox', 'parked', 'runs'] as const) total[kind] += counts[kind];
    }
  }
  return total;
}

/**
 * A store keeps records under the name of their group, so two services with one group name and one store share them.
 * Inbox ids and parked events have a subject, which shows their service. Versions do not, so they prove nothing.
 * @throws AdminError if the other service is running, and a store has records of its subscription
 */
async function assertRecordsUnused(context: AdminContext, target: Target, other: SubscriptionDetails): Promise<void> {
  const [group, subject] = [getServiceName(other), other.subject];
  // A subscription that has moved to the other service and its store leaves its old records behind.
  if (target.history.some((claim) => claim.group === group && covers(claim.subject, subject))) return;
  const name = `${group}/${subject}`;
  const { inbox, runs } = await countRecords(context, [{ service: name, consumers: [name, name + runsSuffix] }]);
  let count = inbox + runs;
  for (const store of context.stores)
    count += (await store.read((admin) => admin.listParked({ consumer: group, subject }, 1), bulkTimeoutMs)).length;
  if (count === 0) return;
  if (other.isOffline) {
    // A paused or busy service also looks offline.
    const handlers = (await context.instances.query()).instances.flatMap((instance) => instance.handlers ?? []);
    if (!handlers.some((one) => one.service === group && covers(one.subject, subject))) return;
  }
  throw new AdminError(
    'STAN_REJECTED',
    `${describeNameClash(other)}, and its records in this event store would be deleted too; nothing was changed. ` +
      'To rebuild both services, stop that service as well and forget both groups',
  );
}

function describeNameClash(other: SubscriptionDetails): string {
  return `another service reads "${other.subject}" in a group that is also named "${getServiceName(other)}"`;
}

export function describeKeptReplay(subject: string): string {
  return (
    `the durable on "${subject}" is kept, so that old replays do not run again; if the service will not come back, ` +
    `remove it with ${formatShellOption('channel', subject)}`
  );
}

interface Scope {
  readonly target: Target;
  /** Undefined for all channels. */
  readonly channel: string | undefined;
  /** Undefined for all durables. */
  readonly durable: string | undefined;
}

interface Wanted extends Scope {
  /** The name as given. */
  readonly service: string;
  /** The connection flags, for suggested commands. */
  readonly flags: readonly string[];
  /** Whether there are records to delete, so that a service without durables is not an error. */
  readonly hasRecords: boolean;
}

interface Selection {
  readonly durables: readonly SubscriptionDetails[];
  /** The service's subscriptions in the scope, durable or not. */
  readonly inScope: readonly SubscriptionDetails[];
  /** The service's subscriptions that `durable` does not name. */
  readonly outOfScope: readonly SubscriptionDetails[];
  /** What the removal means for other programs and services. */
  readonly warnings: readonly string[];
}

interface RemovalPlan extends Omit<Selection, 'inScope'> {
  /** A new durable on a replay channel would start from its first message. */
  readonly keptReplays: readonly SubscriptionDetails[];
  /** The subscriptions of other services that have a group of the same name. */
  readonly ofOtherServices: readonly SubscriptionDetails[];
}

/** @throws AdminError if there is nothing to forget, a stream is down, or the service is connected or paused */
async function planRemoval(session: Session, wanted: Wanted): Promise<RemovalPlan> {
  const { service, channel, target, hasRecords } = wanted;
  const source = await session.channels();
  const channels = await findChannels(source, wanted);
  const control = await source.channel(target.control);

  const { durables: selected, inScope, outOfScope, warnings } = selectDurables(channels, wanted, control !== undefined);
  const keptReplays: SubscriptionDetails[] = [];
  for (const info of channels) {
    const onChannel = info.subscriptions.filter((subscription) => selected.includes(subscription));
    if (channel === undefined && onChannel.length > 0 && (await hasReplays(session, info)))
      keptReplays.push(...onChannel);
  }
  const durables = selected.filter((durable) => !keptReplays.includes(durable));

  if (durables.length === 0 && !hasRecords) throw nothingToForget(wanted, channels, keptReplays, warnings);
  assertOffline(service, inScope);
  await assertNotPaused(control, session, wanted, durables);

  return { durables, keptReplays, outOfScope, ofOtherServices: listNameClashes(channels, target), warnings };
}

/**
 * Selects the service's durables in the scope of `forget`. Another program's consumer may have the service's name. If it
 * reads more than a handler would, it is selected only if no service of this package has that name.
 * @throws AdminError if `durable` matches several durables on a channel
 */
export function selectDurables(channels: readonly ChannelInfo[], scope: Scope, hasControlChannel: boolean): Selection {
  const own = channels.flatMap((channel) => listOwn(channel, scope.target));
  const inScope = own.filter((subscription) => isInScope(subscription, scope));
  const usesPackage = hasControlChannel || own.some(({ consumer }) => consumer?.isForeign === false);
  const durables: SubscriptionDetails[] = [];
  const warnings: string[] = [];
  for (const channel of channels) {
    const candidates = channel.subscriptions.filter((candidate) => candidate.isDurable && inScope.includes(candidate));
    if (scope.durable !== undefined) assertUnambiguous(scope.durable, channel, candidates);
    for (const candidate of candidates) {
      const { consumer } = candidate;
      if (consumer?.isForeign !== true || readsLikeHandler(consumer, channel, scope)) durables.push(candidate);
      else if (usesPackage) warnings.push(describeForeignConsumer(consumer, { isKept: true }));
      else {
        durables.push(candidate);
        if (scope.channel !== undefined) warnings.push(describeForeignConsumer(consumer, { isKept: false }));
      }
    }
  }
  return { durables, inScope, outOfScope: own.filter((subscription) => !inScope.includes(subscription)), warnings };
}

function isInScope(subscription: SubscriptionDetails, { channel, durable }: Scope): boolean {
  if (durable === undefined) return true;
  // The durable for replays is named after its group, so it stays in use when `durableName` changes.
  if (channel === undefined && replayedSubject(subscription.subject) !== undefined) return false;
  return listDurableNames(subscription).includes(durable);
}

/** No handler reads a view, or several subjects with one consumer. The subjects matter only if a channel is named. */
function readsLikeHandler({ subjects }: ConsumerDetails, { isView }: ChannelInfo, scope: Scope): boolean {
  return scope.channel === undefined ? isView !== true : subjects.length === 1;
}

/** No service claims the name of a view, so the subjects of the consumer show whether it belongs to another service. */
function listOwn(channel: ChannelInfo, target: Target): SubscriptionDetails[] {
  const found = listSubscriptions(channel, target);
  if (channel.isView !== true) return found;
  return found.filter((one) =>
    one.consumer?.subjects.every((subject) => target.includes(getServiceName(one), subject)),
  );
}

function describeForeignConsumer(consumer: ConsumerDetails, { isKept }: { readonly isKept: boolean }): string {
  const subjects = listed(consumer.subjects.map((subject) => `"${subject}"`));
  const result = isKept
    ? `is kept; if that program is retired, run "${removeConsumerCommand(consumer)}"`
    : 'loses its position on all of them';
  return `the consumer "${consumer.name}" of another program, which reads ${subjects}, ${result}`;
}

function assertUnambiguous(name: string, channel: ChannelInfo, found: readonly SubscriptionDetails[]): void {
  if (found.length <= 1) return;
  const choices = found.flatMap((one) => {
    const unique = findUniqueName(one, channel);
    if (unique !== undefined) return `name "${unique}"`;
    return one.consumer === undefined ? [] : `run "${removeConsumerCommand(one.consumer)}"`;
  });
  throw new AdminError(
    'STAN_REJECTED',
    `"${name}" matches ${found.length} durables on "${channel.subject}": ${choices.join(', or ')}; nothing was changed`,
  );
}

/** Ignores replay durables, which outlive a service that was renamed or retired. */
function listNameClashes(channels: readonly ChannelInfo[], target: Target): SubscriptionDetails[] {
  return channels
    .flatMap(({ subject, subscriptions }) => (replayedSubject(subject) === undefined ? subscriptions : []))
    .filter((other) => target.groups.includes(getServiceName(other)))
    .filter((other) => !target.includes(getServiceName(other), other.pattern ?? other.subject));
}

function assertShown(service: string, plan: RemovalPlan, shown: RemovalPlan): void {
  const confirmed = new Set(shown.durables.map(getIdentity));
  const added = plan.durables.find((one) => !confirmed.has(getIdentity(one)));
  if (added === undefined) return;
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" has created a durable on "${added.subject}" during the confirmation: try again; nothing was changed`,
  );
}

function getIdentity(durable: SubscriptionDetails): string {
  return durable.consumer === undefined ? toKey(durable) : JSON.stringify(durable.consumer);
}

/** A durable on a stream that is down would survive, and the service would skip the events before its position. */
async function findChannels(source: ChannelSource, { service, channel }: Wanted): Promise<ChannelInfo[]> {
  if (channel !== undefined)
    return [(await findListedChannel(source, channel)) ?? (await requireChannel(source, channel))];
  const unavailable: string[] = [];
  const channels = await readChannels(source, (what) => unavailable.push(what));
  if (unavailable.length === 0) return channels;
  throw new AdminError(
    'STAN_UNAVAILABLE',
    `no server that has ${listed(unavailable)} is available, and "${service}" may have a durable there; nothing was ` +
      'changed. Try again when that server is back, or forget one channel at a time',
  );
}

/** Checks the content as well, since an ordinary subject may end with `.replay`. */
async function hasReplays(session: Session, { subject, events }: ChannelInfo): Promise<boolean> {
  if (events === 0 || replayedSubject(subject) === undefined) return false;
  const last = await readLast((await session.connect()).driver, subject);
  return last !== undefined && (parseDeadLetter(last.data) ?? parseDeadLetterReference(last.data)) !== undefined;
}

function nothingToForget(
  { service, channel, durable, target }: Wanted,
  [first]: readonly ChannelInfo[],
  [kept]: readonly SubscriptionDetails[],
  warnings: readonly string[],
): AdminError {
  if (warnings.length > 0) return new AdminError('STAN_REJECTED', `nothing was changed: ${warnings.join('; ')}`);
  if (kept !== undefined)
    return new AdminError('STAN_NOT_FOUND', `"${service}" is already forgotten: ${describeKeptReplay(kept.subject)}`);
  const [pattern] =
    channel === undefined || first === undefined
      ? []
      : target.groups.flatMap((group) => findServicePattern(first, group) ?? []);
  if (pattern !== undefined)
    return new AdminError(
      'STAN_REJECTED',
      `"${service}" reads "${channel}" by the pattern "${pattern}", and has one position for all of it: ` +
        `--channel '${pattern}'`,
    );
  const where = channel === undefined ? '' : ` on "${channel}"`;
  if (durable !== undefined)
    return new AdminError('STAN_NOT_FOUND', `"${service}" has no durable "${durable}"${where}; check its durableName`);
  return new AdminError(
    'STAN_NOT_FOUND',
    `"${service}" has no durable${where}; "nestjs-stan lag" lists the services that have one`,
  );
}

/** A service that starts over should try the events of `dead-letters add` again. A durable that stays still needs them. */
async function dropDeadLetterRequests(
  session: Session,
  { channel, target }: Wanted,
  kept: readonly SubscriptionDetails[],
): Promise<void> {
  const control = await (await session.channels()).channel(target.control);
  if (control === undefined || control.events === 0) return;
  const connection = await session.connect();
  const last = await readLast(connection.driver, control.subject);
  const paused = last === undefined ? undefined : parsePauses(last.data);
  const isDropped = (request: DeadLetterRequest): boolean =>
    target.groups.includes(request.service) &&
    (channel === undefined || covers(channel, request.subject)) &&
    !kept.some((one) => getServiceName(one) === request.service && covers(one.subject, request.subject));
  if (last === undefined || paused === undefined || !parseDeadLetterRequests(last.data).some(isDropped)) return;
  await storePauses(connection, control.subject, paused, '', (requests) => requests.filter((one) => !isDropped(one)));
}

function assertOffline(service: string, subscriptions: readonly SubscriptionDetails[]): void {
  const online = subscriptions.filter(({ isOffline }) => !isOffline);
  if (online.length === 0) return;
  const readers = online.flatMap((one) => one.readers.filter(({ isOffline }) => !isOffline));
  const clients = new Set(readers.map(({ clientId }) => clientId).filter((clientId) => clientId !== ''));
  const who = clients.size === 0 ? 'an unknown client' : listed(clients);
  const where = listed(online.map(({ subject }) => `"${subject}"`));
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" still reads ${where}, connected as ${who}: stop it first; a killed process counts as ` +
      'connected until its heartbeats time out',
  );
}

/** A running service unsubscribes from a paused subject but needs its durable to resume. */
async function assertNotPaused(
  control: ChannelInfo | undefined,
  session: Session,
  { service, flags }: Pick<Wanted, 'service' | 'flags'>,
  durables: readonly SubscriptionDetails[],
): Promise<void> {
  const isRunning = control !== undefined && isFollowed(control);
  const paused = isRunning ? activePauses((await readPauses(session, control)) ?? []) : [];
  const held = durables.find(
    (one) => one.pausedUntil !== undefined || findGroupPause(paused, one.subject, getServiceName(one)) !== undefined,
  );
  if (held === undefined) return;
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" has paused "${held.subject}" and needs its position to resume: ` +
      resumeCommand(held.subject, service, flags),
  );
}

async function removeDurables(session: Session, durables: readonly SubscriptionDetails[]): Promise<void> {
  const source = await session.channels();
  if (source.removeConsumer !== undefined) {
    for (const { consumer } of durables) if (consumer !== undefined) await source.removeConsumer(consumer);
    return;
  }
  // On STAN, a durable without a queue group can only be removed under the client id that owns it.
  const getOwner = ({ queueGroup, clientId }: SubscriptionDetails): string | undefined =>
    queueGroup === undefined ? clientId : undefined;
  for (const owner of new Set(durables.map(getOwner))) {
    const remove = async ({ driver }: BrokerConnection): Promise<void> => {
      for (const durable of durables) if (getOwner(durable) === owner) await removeDurable(driver.native(), durable);
    };
    await (owner === undefined ? remove(await session.connect()) : session.withClientId(owner, remove));
  }
}
