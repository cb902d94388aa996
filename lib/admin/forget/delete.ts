import { parseDeadLetterRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/dead-letters/dead-letter-requests.js';
import { AdminError } from '../../core/errors/admin.js';
import { errorText } from '../../core/errors/describe.js';
import { parsePauses } from '../../core/instances/pauses.js';
import { covers } from '../../core/options/subject-patterns.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { removeDurable } from '../../drivers/stan/remove-durable.js';
import { findRecentStart } from '../pauses/control-channel.js';
import { storePauses } from '../pauses/store-pauses.js';
import { readLast } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { logGroups } from '../shared/log-groups.js';
import type { BrokerConnection, Session } from '../shared/session.js';
import { bulkTimeoutMs, getIdentity } from './select.js';
import type { Wanted } from './select.js';

/** A service that starts over should try the events of `dead-letters add` again. A durable that stays still needs them. */
export async function dropDeadLetterRequests(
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
  await storePauses(connection, control.subject, paused, '', {
    editRequests: (requests) => requests.filter((one) => !isDropped(one)),
    startAt: findRecentStart(control),
  });
}

export async function removeDurables(session: Session, planned: readonly SubscriptionDetails[]): Promise<void> {
  // A consumer with several subjects is listed once for each.
  const durables = [...new Map(planned.map((one) => [getIdentity(one), one])).values()];
  const source = await session.channels();
  if (source.removeConsumer === undefined) await removeStanDurables(session, durables);
  else for (const { consumer } of durables) if (consumer !== undefined) await source.removeConsumer(consumer);
  logGroups(session, 'removed', 'durable', durables.map(getServiceName));
}

/** A durable without a queue group can only be removed under the client id that owns it. */
async function removeStanDurables(session: Session, durables: readonly SubscriptionDetails[]): Promise<void> {
  const getOwner = ({ queueGroup, clientId }: SubscriptionDetails): string | undefined =>
    queueGroup === undefined ? clientId : undefined;
  for (const owner of new Set(durables.map(getOwner))) {
    const remove = async ({ driver }: BrokerConnection): Promise<void> => {
      for (const durable of durables) if (getOwner(durable) === owner) await removeDurable(driver.native(), durable);
    };
    await (owner === undefined ? remove(await session.connect()) : session.withClientId(owner, remove));
  }
}

export async function deleteRecords({ stores }: AdminContext, { service, selectors }: Wanted): Promise<void> {
  try {
    for (const store of stores)
      for (const selector of selectors)
        await store.write((admin) => admin.getServiceRecords(selector).delete(), bulkTimeoutMs);
  } catch (cause) {
    const state = `the durables of "${service}" are removed, but its records may remain`;
    const advice = 'repeat this before you start it, or it will skip its events as duplicates';
    throw new AdminError('STAN_UNAVAILABLE', `${errorText(cause)}; ${state}: ${advice}`, { cause });
  }
}
