import { getServiceName } from '../../core/channel-info.js';
import type { ChannelSource } from '../../core/channel-info.js';
import { maxDeadLetterRequests, withRequests } from '../../core/delivery/dead-letter-requests.js';
import type { DeadLetterRequest } from '../../core/delivery/dead-letter-requests.js';
import { parsePauses } from '../../core/delivery/pauses.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import type { Driver } from '../../core/driver/driver.js';
import { queryFailingEvents } from '../../core/failing-events.js';
import { inParallel } from '../../core/in-parallel.js';
import { getControlSubject } from '../../core/options/service.js';
import { isAcked } from '../shared/is-acked.js';
import { readConcurrency, readLast, readMessages } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, printMessage, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { currentUser, isJetStream, withBrokerConnection } from '../shared/connection.js';
import { requireChannel } from '../shared/events.js';
import { printJson } from '../shared/output.js';
import { storePauses } from '../shared/store-pauses.js';
import { getChannelSource } from './resolve-subject.js';

export interface AddOptions extends ConnectionFlags {
  readonly service: string;
  readonly sequence: readonly number[];
  readonly control?: string;
  readonly json?: boolean;
}

/** Asks a service to dead-letter events at their next delivery, without running their handler. */
export async function addDeadLetters(subject: string, options: AddOptions, io: CliIo): Promise<void> {
  const { service, control = getControlSubject(service) } = options;
  const sequences = [...new Set(options.sequence)];
  if (sequences.length > maxDeadLetterRequests)
    throw new UsageError(`--sequence takes at most ${maxDeadLetterRequests} events at a time, got ${sequences.length}`);
  await withBrokerConnection(options, io, async (connection) => {
    const { driver } = connection;
    const channels = getChannelSource(driver, options);
    if (channels !== undefined) await assertPending(channels, subject, service, sequences);
    const paused = await readControl(driver, channels, control, service);
    const [events, failing] = await Promise.all([
      inParallel(sequences, readConcurrency, (sequence) => readEvent(driver, subject, sequence)),
      queryFailingEvents(driver, isJetStream(options) ? '' : options.cluster, { subject, sequences }),
    ]);
    if (failing.some((event) => event.service === service && !event.canDeadLetter))
      throw new CommandError(
        `the handler of "${subject}" in "${service}" has no option deadLetter; nothing was changed`,
      );
    const origin = { by: currentUser(), at: new Date().toISOString() };
    const requests = events.map(({ sequence, timestampNs }): DeadLetterRequest => ({
      ...{ service, subject, sequence, timestampNs },
      ...origin,
    }));
    await storePauses(connection, control, paused, '', (current) => withRequests(current, requests));
  });
  if (options.json === true) printJson(io, { service, subject, sequences });
  else
    for (const sequence of sequences)
      printMessage(io.stdout, `"${service}" dead-letters ${subject} #${sequence} at its next delivery`);
}

async function assertPending(
  channels: ChannelSource,
  subject: string,
  service: string,
  sequences: readonly number[],
): Promise<void> {
  const { subscriptions } = await requireChannel(channels, subject, () => undefined);
  const own = subscriptions.filter((one) => getServiceName(one) === service);
  if (own.length === 0)
    throw new CommandError(`no service "${service}" reads "${subject}"; "nestjs-stan lag" lists those that do`);
  const acked = sequences.find((sequence) => own.every((one) => isAcked(one, sequence)));
  if (acked !== undefined)
    throw new CommandError(`"${service}" has already acked ${subject} #${acked}; nothing was changed`);
}

/** A service that follows a control channel has published to it at its first start. */
async function readControl(
  driver: Driver,
  channels: ChannelSource | undefined,
  control: string,
  service: string,
): Promise<readonly StanPause[]> {
  const isMissing = channels !== undefined && (await channels.channel(control, () => undefined)) === undefined;
  const last = isMissing ? undefined : await readLast(driver, control);
  if (last === undefined)
    throw new CommandError(
      `"${service}" has no control channel "${control}"; give its ServerStan the option control: '${control}', or name ` +
        'the channel with --control',
    );
  const paused = parsePauses(last.data);
  if (paused !== undefined) return paused;
  throw new CommandError(`"${control}" is not a control channel, or belongs to a newer release; nothing was changed`);
}

async function readEvent(driver: Driver, subject: string, sequence: number): Promise<StoredMessage> {
  const [event] = await readMessages(driver, subject, { startAt: { sequence }, isLast: () => true });
  if (event?.sequence === sequence) return event;
  throw new CommandError(`"${subject}" has no event ${sequence}; nothing was changed`);
}
