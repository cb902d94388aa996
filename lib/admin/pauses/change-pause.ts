import { setTimeout as sleep } from 'node:timers/promises';
import { AdminError } from '../../core/errors/admin.js';
import { activePauses, parsePauses, withoutPause, withPause } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { ownSubscriptions, findServicePattern } from '../../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionFacts } from '../../core/reports/channel-info.js';
import type { ActionResult } from '../api/common.js';
import type { PauseRequest, ResumeRequest } from '../api/overview.js';
import * as is from '../shared/arguments.js';
import { readChannel } from '../shared/channel-reader.js';
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { describeLeftOut } from '../shared/failures.js';
import { toIsoTime } from '../shared/format.js';
import { requireChannel } from '../shared/session.js';
import type { BrokerConnection } from '../shared/session.js';
import { lookUpControl, readPauses, toMissingControlError } from './control-channel.js';
import { storePauses } from './store-pauses.js';

export async function pause(context: AdminContext, request: PauseRequest): Promise<ActionResult> {
  is.assertRequest('pause', request, { ...targetRules, forMs: is.durationMs, by: is.text });
  const { subject, forMs, by = currentUser() } = request;
  const now = Date.now();
  const times = { at: toIsoTime(now), ...(forMs !== undefined && { until: toIsoTime(now + forMs) }) };
  return change(context, request, {
    inList: (paused) => withPause(paused, { subject, by, ...times }),
    onServer: new Date(now + (forMs ?? foreverMs)),
  });
}

export async function resume(context: AdminContext, request: ResumeRequest): Promise<ActionResult> {
  is.assertRequest('resume', request, targetRules, ['by', 'at', 'until']);
  return change(context, request, { inList: (paused) => withoutPause(paused, request.subject), onServer: undefined });
}

const targetRules = { service: is.required(is.text), subject: is.required(is.pattern), control: is.subject };

/** JetStream requires an end time for every pause, so an indefinite pause uses this duration. */
export const foreverMs = 100 * 365 * 86_400_000;

interface Change {
  readonly inList: (paused: readonly StanPause[]) => readonly StanPause[];
  readonly onServer: Date | undefined;
}

/**
 * Uses the service's control channel if it has one, so that instances know who paused them. Otherwise pauses the
 * consumer.
 */
async function change(context: AdminContext, request: ResumeRequest, wanted: Change): Promise<ActionResult> {
  const { session } = context;
  const { service, subject } = request;
  const channels = await session.channels();
  const control = request.control ?? (await lookUpControl(context, channels, service));
  const warnings = new Set<string>();
  const toResult = (): ActionResult => ({ done: 1, remaining: 0, warnings: [...warnings] });
  const onUnavailable = (what: string): void => void warnings.add(describeLeftOut(what));
  const list = await channels.channel(control, onUnavailable);
  if (list === undefined) {
    await changeOnServer(channels, { subject, service, control }, wanted);
    return toResult();
  }
  const before = await readPauses(session, list);
  if (before === undefined)
    throw new AdminError('STAN_REJECTED', `"${control}" is not a control channel; nothing was changed`);
  const wasPaused = before.some((one) => one.subject === subject);
  const isNew = wanted.onServer !== undefined && !wasPaused;
  const channel = isNew
    ? await requireChannel(channels, subject, onUnavailable)
    : await channels.channel(subject, onUnavailable);
  const readers = channel === undefined ? [] : ownSubscriptions(channel, service);
  if (isNew) assertWholePattern(channel, service);
  // Publish even an unchanged list: an instance may still hold a pause that the channel's limits have dropped, or may
  // have failed to resubscribe after one.
  await storePauses(await session.connect(), control, wanted.inList(before), subject);
  if (isNew && readers.length === 0) warnings.add(`no instance reads "${subject}" as "${service}" now; ${whoReads}`);
  if (wanted.onServer !== undefined) {
    const others = session.isJetStream
      ? await stillRead(channels, subject, service)
      : findUncontrolledMembers(list, readers).join(', ');
    if (others !== '')
      warnings.add(
        `${others} handles "${subject}" until it is stopped: it does not follow "${control}", probably because it runs ` +
          'an earlier release',
      );
  } else if (readers.some(({ pausedUntil }) => pausedUntil !== undefined)) {
    // The consumer may also be paused on the server.
    await channels.pauseService?.(subject, service, undefined);
  } else if (!wasPaused) {
    const held = activePauses(before).map((one) => `"${one.subject}"`);
    const remark = `"${control}" has no pause of "${subject}"${held.length === 0 ? '' : `, only of ${held.join(', ')}`}`;
    const isKnown = readers.length > 0 || (await wasEverPaused(await session.connect(), control, subject));
    if (!isKnown) throw new AdminError('STAN_NOT_FOUND', `"${service}" does not read "${subject}", and ${remark}`);
    warnings.add(remark);
  }
  return toResult();
}

/** Running members that do not subscribe to the control channel. STAN only. */
function findUncontrolledMembers(control: ChannelInfo, subscriptions: readonly SubscriptionFacts[]): string[] {
  const followers = new Set(control.subscriptions.map(({ clientId }) => clientId));
  const members = subscriptions.flatMap(({ readers }) => readers).filter(({ isOffline }) => !isOffline);
  return [...new Set(members.map(({ clientId }) => clientId))].filter((clientId) => !followers.has(clientId));
}

/** How long the instances of a service may take to stop reading. */
const stopsWithinMs = 3_000;

/**
 * JetStream does not report members, so wait to see whether the consumer is still being read. Resolves with '' if it is
 * not.
 */
async function stillRead(channels: ChannelSource, subject: string, service: string): Promise<string> {
  const endMs = Date.now() + stopsWithinMs;
  while (Date.now() < endMs) {
    const channel = await channels.channel(subject);
    const [found] = channel === undefined ? [] : ownSubscriptions(channel, service);
    // A consumer with unacked events counts as online for a while, even without a client.
    if (found === undefined || found.isOffline || found.unacked > 0) return '';
    await sleep(200);
  }
  return `an instance of "${service}"`;
}

/** A stopped service without a durable leaves no other record of its subjects. */
async function wasEverPaused({ driver }: BrokerConnection, control: string, subject: string): Promise<boolean> {
  const events = await readChannel(driver, control);
  return events.some(({ data }) => parsePauses(data)?.some((one) => one.subject === subject));
}

const whoReads = '"nestjs-stan lag" lists those that do';

interface PauseTarget {
  readonly subject: string;
  readonly service: string;
  readonly control: string;
}

async function changeOnServer(
  channels: ChannelSource,
  { subject, service, control }: PauseTarget,
  { onServer }: Change,
): Promise<void> {
  if (channels.pauseService === undefined) throw toMissingControlError(service, control);
  if ((await channels.pauseService(subject, service, onServer)) > 0) return;
  assertWholePattern(await channels.channel(subject), service);
  throw new AdminError('STAN_NOT_FOUND', `no service "${service}" reads "${subject}"; ${whoReads}`);
}

/** A pause applies to a whole handler, which has one subject or pattern. */
function assertWholePattern(channel: ChannelInfo | undefined, service: string): void {
  const pattern = channel === undefined ? undefined : findServicePattern(channel, service);
  if (pattern === undefined) return;
  throw new AdminError(
    'STAN_REJECTED',
    `"${service}" reads "${channel?.subject}" by the pattern "${pattern}", which can only be paused as a whole; ` +
      'nothing was changed',
  );
}
