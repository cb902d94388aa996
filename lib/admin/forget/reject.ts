import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { formatShellOption, resumeCommand, shellQuote } from '../../core/errors/shell-command.js';
import { activePauses, findGroupPause } from '../../core/instances/pauses.js';
import { runsSuffix } from '../../core/options/service.js';
import { covers } from '../../core/options/subject-patterns.js';
import { findServicePattern, getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import type { ForgetRequest } from '../api/forget.js';
import { isFollowed, readPauses } from '../pauses/control-channel.js';
import type { Target } from '../shared/service-directory.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import type { Session } from '../shared/session.js';
import { bulkTimeoutMs, countRecords, getIdentity } from './select.js';
import type { Wanted } from './select.js';

export function assertValidRequest({ stores }: AdminContext, request: ForgetRequest): void {
  is.assertRequest('forget', request, {
    service: is.required(is.text),
    subject: is.pattern,
    durable: is.text,
    records: is.flag,
    consumers: is.listOf(is.text),
    confirm: is.callback,
    commandFlags: is.listOf(is.text),
  });
  if (request.records === true && ((request.subject ?? request.durable) !== undefined || stores.length === 0))
    throw new AdminError(
      'STAN_REJECTED',
      '"records" deletes the records of the whole service, so it needs the option "stores" and cannot be combined with "subject" or "durable"',
    );
}

/** A service's own name is also that of its main group, and neither meaning is safe to guess: both delete positions. */
export function assertUnambiguous({ service, durable, target }: Wanted): void {
  if (target.service !== service || durable !== undefined) return;
  const others = target.others.filter(
    (other) => other.isAbsent !== true && other.isBroadcast !== true && replayedSubject(other.subject) === undefined,
  );
  if (others.length === 0) return;
  const groups = new Set([service, ...others.map(({ group }) => group).sort()]);
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" has several groups: name all of them with ${shellQuote(`${service}/*`)}, or one of ` +
      `${listed([...groups].map((group) => shellQuote(`${service}/${group}`)))}; nothing was changed`,
  );
}

export function nothingToForget(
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
        formatShellOption('channel', pattern),
    );
  const where = channel === undefined ? '' : ` on "${channel}"`;
  if (durable !== undefined)
    return new AdminError('STAN_NOT_FOUND', `"${service}" has no durable "${durable}"${where}; check its durableName`);
  return new AdminError(
    'STAN_NOT_FOUND',
    `"${service}" has no durable${where}; "nestjs-stan lag" lists the services that have one`,
  );
}

export function describeKeptReplay(subject: string): string {
  return (
    `the durable on "${subject}" is kept, so that old replays do not run again; if the service will not come back, ` +
    `remove it with ${formatShellOption('channel', subject)}`
  );
}

export function assertOffline(service: string, subscriptions: readonly SubscriptionDetails[]): void {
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
export async function assertNotPaused(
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

/**
 * A store keeps records under the name of their group, so two services with one group name and one store share them.
 * Inbox ids and parked events have a subject, which shows their service. Versions do not, so they prove nothing.
 * @throws AdminError if the other service is running, and a store has records of its subscription
 */
export async function assertRecordsUnused(
  context: AdminContext,
  target: Target,
  other: SubscriptionDetails,
): Promise<void> {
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

export function describeNameClash(other: SubscriptionDetails): string {
  return `another service reads "${other.subject}" in a group that is also named "${getServiceName(other)}"`;
}

export function assertShown(
  service: string,
  planned: readonly SubscriptionDetails[],
  shown: readonly SubscriptionDetails[],
): void {
  const confirmed = new Set(shown.map(getIdentity));
  const added = planned.find((one) => !confirmed.has(getIdentity(one)));
  if (added === undefined) return;
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" has created a durable on "${added.subject}" during the confirmation: try again; nothing was changed`,
  );
}
