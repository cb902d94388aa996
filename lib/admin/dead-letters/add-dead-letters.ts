import { maxDeadLetterRequests, withRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/dead-letters/dead-letter-requests.js';
import type { Driver } from '../../core/driver/driver.js';
import { AdminError } from '../../core/errors/admin.js';
import type { RunningEvent } from '../../core/instances/instance-query.js';
import { parsePauses } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { subjectProblem } from '../../core/options/subscription.js';
import { getServiceName, isAcked } from '../../core/reports/channel-info.js';
import type { ChannelSource } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { ActionResult } from '../api/common.js';
import type { DeadLetterAddRequest } from '../api/dead-letters.js';
import { findControl, toMissingControlError } from '../pauses/control-channel.js';
import { storePauses } from '../pauses/store-pauses.js';
import { readConcurrency, readFirst, readLast } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { ignoreUnavailable, requireChannel } from '../shared/session.js';

/** Asks a service to dead-letter events: it aborts a running handler, and starts none at the next delivery. */
export async function addDeadLetters(context: AdminContext, request: DeadLetterAddRequest): Promise<ActionResult> {
  const { session, instances, mayCreateChannels } = context;
  const { service, subject, by = currentUser() } = request;
  const sequences = [...new Set(request.sequences)];
  if (sequences.length > maxDeadLetterRequests) {
    const problem = `takes at most ${maxDeadLetterRequests} events at a time, got ${sequences.length}`;
    throw new AdminError('STAN_REJECTED', `sequences ${problem}`, { commandMessage: `--sequence ${problem}` });
  }
  const connection = await session.connect();
  const { driver } = connection;
  const channels = !session.hasChannels && mayCreateChannels ? undefined : await session.channels();
  const reports = await instances.query({ subject, sequences });
  // Any client can send such a report.
  const running = reports.running.filter(
    (event) => event.service === service && subjectProblem((event.replay ?? event).subject) === undefined,
  );
  const reported: RunningEvent[] = [...running, ...reports.events.filter((event) => event.service === service)];
  // A parked or replayed event is acked, but its handler can still be running.
  const acked = reported.filter(({ isParked, replay }) => isParked === true || replay !== undefined);
  const others = sequences.filter((sequence) => !acked.some((event) => event.sequence === sequence));
  if (channels !== undefined) await assertPending(channels, subject, service, others);
  const events = await inParallel(sequences, readConcurrency, async (sequence) => {
    // A request for the original would also end every later replay.
    const stored = acked.find((event) => event.sequence === sequence)?.replay ?? { subject, sequence };
    const { timestampNs } = await readEvent(driver, stored.subject, stored.sequence);
    return { subject: stored.subject, sequence: stored.sequence, timestampNs };
  });
  const control = request.control ?? findControl(reports, service);
  const paused = await readControl(driver, channels, control, service);
  if (reported.some(({ canDeadLetter }) => !canDeadLetter))
    throw new AdminError(
      'STAN_REJECTED',
      `the handler of "${subject}" in "${service}" has no option deadLetter; nothing was changed`,
    );
  const at = new Date().toISOString();
  const requests = events.map((event): DeadLetterRequest => ({ service, ...event, by, at }));
  await storePauses(connection, control, paused, '', (current) => withRequests(current, requests));
  const warnings = [...new Set(running.map(({ sequence }) => sequence))].map(
    (sequence) => `${subject} #${sequence} is running, and its signal aborts now; the run may still succeed`,
  );
  return { done: sequences.length, remaining: 0, warnings };
}

async function assertPending(
  channels: ChannelSource,
  subject: string,
  service: string,
  sequences: readonly number[],
): Promise<void> {
  const { subscriptions } = await requireChannel(channels, subject, ignoreUnavailable);
  const own = subscriptions.filter((one) => getServiceName(one) === service);
  if (own.length === 0)
    throw new AdminError(
      'STAN_NOT_FOUND',
      `no service "${service}" reads "${subject}"; "nestjs-stan lag" lists those that do`,
    );
  const acked = sequences.find((sequence) => own.every((one) => isAcked(one, sequence)));
  if (acked !== undefined)
    throw new AdminError('STAN_REJECTED', `"${service}" has already acked ${subject} #${acked}; nothing was changed`);
}

/** A service that follows a control channel has published to it at its first start. */
async function readControl(
  driver: Driver,
  channels: ChannelSource | undefined,
  control: string,
  service: string,
): Promise<readonly StanPause[]> {
  const isMissing = channels !== undefined && (await channels.channel(control, ignoreUnavailable)) === undefined;
  const last = isMissing ? undefined : await readLast(driver, control);
  if (last === undefined) throw toMissingControlError(service, control);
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
