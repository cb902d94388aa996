import { activePauses } from '../../core/instances/pauses.js';
import { getControlSubject } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { Pause, PausedQuery, PausedResult } from '../api/overview.js';
import { allGroups, ServiceDirectory } from '../shared/service-directory.js';
import type { Claim } from '../shared/service-directory.js';
import * as is from '../shared/arguments.js';
import { readConcurrency } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { isControlSubject } from '../shared/internal-subscriptions.js';
import { readChannels, requireChannel } from '../shared/session.js';
import { foreverMs } from './change-pause.js';
import { readPauses } from './control-channel.js';

export async function listPauses(context: AdminContext, query: PausedQuery): Promise<PausedResult> {
  const { session } = context;
  is.assertArguments('paused', query, { service: is.text, control: is.subject });
  if (query.control !== undefined) await requireChannel(await session.channels(), query.control);
  const failures = new Failures();
  const channels = await readChannels(await session.channels(failures.onStandby), failures.onUnavailable);
  const onServer = channels.flatMap(({ subject, subscriptions }) =>
    subscriptions.flatMap((one): Pause[] =>
      one.pausedUntil === undefined
        ? []
        : [{ subject, service: getServiceName(one), until: toPauseEnd(one.pausedUntil) }],
    ),
  );
  const controls = channels.filter(({ subject }) => subject === query.control || isControlSubject(subject));
  const stored = await inParallel(controls, readConcurrency, async (channel) => {
    const pauses = activePauses((await readPauses(session, channel)) ?? []);
    return pauses.map((pause) => ({ ...pause, control: channel.subject }));
  });
  const { service: name, control: named } = query;
  const isNeeded = name !== undefined && onServer.length + stored.flat().length > 0;
  const directory = isNeeded ? await context.directory.read({ channels }) : new ServiceDirectory();
  const items = stored.flat().flatMap(({ subject, group, by, at, until, control }): Pause[] => {
    const owner = isControlSubject(control) ? control.slice(0, -getControlSubject('').length) : control;
    const service = control === named ? (name?.split('/')[0] ?? owner) : owner;
    const isStopped = (claim: Claim): boolean =>
      claim.control === control && claim.subject === subject && claim.group === (group ?? claim.group);
    const isSelected =
      name === undefined || [service, `${service}/${allGroups}`].includes(name) || directory.list(name).some(isStopped);
    return isSelected ? [{ subject, service, ...(group !== undefined && { group }), by, at, until }] : [];
  });
  const selected = onServer.filter(({ service, subject }) => directory.matches(name, service, subject));
  return { items: [...selected, ...items], unavailable: failures.list };
}

/** Maps the far-future end of an indefinite pause to `undefined`. */
export function toPauseEnd(until: string): string | undefined {
  return Date.parse(until) - Date.now() > foreverMs / 2 ? undefined : until;
}
