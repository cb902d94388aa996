import { getServiceName } from '../../core/channel-info.js';
import type { ChannelSource } from '../../core/channel-info.js';
import { replayedSubject, replaySubject } from '../../core/delivery/dead-letter.js';
import type { Driver } from '../../core/driver/driver.js';
import { listed } from '../../core/errors/describe.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import { subjectProblem } from '../../core/options/subscription.js';
import { MonitoredChannels } from '../../monitoring/index.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { createMonitoring, isJetStream, readChannels, withChannels } from '../shared/connection.js';

/** The flags that say whose dead letters a command works on. At least one is required. */
export interface TargetFlags extends ConnectionFlags {
  readonly subject?: string;
  readonly service?: string;
}

/**
 * The dead-letter subject that the flags name. A service's subject is found by the replay channel that it subscribes
 * to, and is `<service>:dead` if the channels cannot be listed.
 * @throws UsageError without either flag, CommandError for an unknown service or one with several such subjects
 */
export async function resolveSubject(flags: TargetFlags, io: CliIo): Promise<string> {
  const { subject, service } = flags;
  if (subject !== undefined) return subject;
  if (service === undefined) throw new UsageError('name the dead letters with --service <name> or --subject <subject>');
  const usual = getDeadLetterSubject(service);
  if (subjectProblem(usual) !== undefined)
    throw new UsageError(`"${usual}" is not a valid subject: name the dead letters of "${service}" with --subject`);
  if (!isJetStream(flags) && flags.monitoring === undefined) return usual;
  return withChannels(flags, io, async (source) => {
    const channels = await readChannels(source, () => undefined);
    if (channels.some((channel) => channel.subject === usual || channel.subject === replaySubject(usual))) return usual;
    const own = channels.filter(({ subscriptions }) => subscriptions.some((one) => getServiceName(one) === service));
    if (own.length === 0)
      throw new CommandError(`there is no service "${service}"; "nestjs-stan lag" lists the services`);
    const [found = usual, ...others] = own.flatMap((channel) => replayedSubject(channel.subject) ?? []);
    if (others.length === 0) return found;
    throw new CommandError(`"${service}" has dead letters on ${listed([found, ...others])}: choose one with --subject`);
  });
}

/** `undefined` on STAN without `--monitoring`, which the dead-letter commands do not require. */
export function getChannelSource(driver: Driver, flags: ConnectionFlags): ChannelSource | undefined {
  // On JetStream, ignore NATS_MONITORING_URL: it may point to a STAN server that runs alongside.
  if (isJetStream(flags)) return driver.channels;
  return flags.monitoring === undefined ? undefined : new MonitoredChannels(createMonitoring(flags));
}
