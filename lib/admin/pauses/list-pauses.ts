import { activePauses } from '../../core/instances/pauses.js';
import { getControlSubject } from '../../core/options/service.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { Pause, PausedQuery, PausedResult } from '../api/overview.js';
import * as is from '../shared/arguments.js';
import { readConcurrency } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { isControlSubject } from '../shared/internal-subscriptions.js';
import { readChannels, requireChannel } from '../shared/session.js';
import { foreverMs } from './change-pause.js';
import { readPauses } from './control-channel.js';

export async function listPauses({ session }: AdminContext, query: PausedQuery): Promise<PausedResult> {
  is.assertArguments('paused', query, { service: is.text, control: is.subject });
  const source = await session.channels();
  if (query.control !== undefined) await requireChannel(source, query.control);
  const failures = new Failures();
  const channels = await readChannels(source, failures.onUnavailable);
  const onServer = channels.flatMap(({ subject, subscriptions }) =>
    subscriptions.flatMap((one): Pause[] =>
      one.pausedUntil === undefined
        ? []
        : [{ subject, service: getServiceName(one), until: toPauseEnd(one.pausedUntil) }],
    ),
  );
  const controls = channels.filter(({ subject }) => subject === query.control || isControlSubject(subject));
  const stored = await inParallel(controls, readConcurrency, async (channel): Promise<Pause[]> => {
    const named = isControlSubject(channel.subject)
      ? channel.subject.slice(0, -getControlSubject('').length)
      : channel.subject;
    const service = channel.subject === query.control ? (query.service ?? named) : named;
    const pauses = activePauses((await readPauses(session, channel)) ?? []);
    return pauses.map(({ subject, by, at, until }) => ({ subject, service, by, at, until }));
  });
  const items = [...onServer, ...stored.flat()].filter(({ service }) => service === (query.service ?? service));
  return { items, unavailable: failures.list };
}

/** Maps the far-future end of an indefinite pause to `undefined`. */
export function toPauseEnd(until: string): string | undefined {
  return Date.parse(until) - Date.now() > foreverMs / 2 ? undefined : until;
}
