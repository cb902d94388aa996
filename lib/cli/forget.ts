import { listed } from '../core/errors/describe.js';
import { resumeCommand } from '../core/errors/shell-command.js';
import { ownSubscriptions, findServicePattern } from '../core/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionFacts } from '../core/channel-info.js';
import { activePauses } from '../core/delivery/pauses.js';
import { removeDurable } from '../drivers/stan/remove-durable.js';
import { readPauses } from './pause.js';
import type { CliIo } from './shared/cli-io.js';
import { CommandError, printLine } from './shared/cli-io.js';
import type { Connect, ConnectionFlags } from './shared/connection.js';
import {
  addConnectionFlags,
  readChannels,
  createUnavailableReporter,
  typedFlags,
  withBrokerConnection,
  withChannels,
} from './shared/connection.js';
import { requireChannel } from './shared/events.js';
import { printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toHandledSubject } from './shared/program.js';

interface ForgetOptions extends ConnectionFlags {
  readonly channel?: string;
  readonly yes?: boolean;
}

/** Runs `nestjs-stan forget`: removes the durables of a stopped service. */
export function runForget(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(
    createProgram('forget', 'Removes the durables of a service that is gone for good, with their positions.', io),
    io,
  )
    .argument('<service>', 'its queue group, or the durable of a service without one')
    .option('--channel <name>', 'only on this channel, if the service handles its events no longer', toHandledSubject)
    .option('--yes', 'do not ask first');
  onRun(program, async (service: string, options: ForgetOptions, command: typeof program) => {
    const wanted = {
      service,
      channel: options.channel,
      flags: typedFlags(command),
      onUnavailable: createUnavailableReporter(io),
    };
    const found = await withChannels(options, io, (channels, connect) =>
      findOfflineDurables(channels, connect, wanted),
    );
    printTable(io, columns, found.map(toCells));
    if (options.yes !== true) await confirm(io, service, found);
    // The service may have been started while the prompt was open.
    const removed = await withChannels(options, io, async (channels, connect) => {
      const gone = await findOfflineDurables(channels, connect, wanted);
      if (channels.removeService === undefined) return removeFromStan(options, io, gone);
      for (const { subject } of gone) await channels.removeService(subject, service);
      return gone;
    });
    printLine(io.stdout, `"${service}" is forgotten on ${listed(removed.map(({ subject }) => `"${subject}"`))}`);
  });
  return runProgram(program, argv, io);
}

const columns = [{ title: 'CHANNEL' }, { title: 'DURABLE' }, { title: 'TO HANDLE', isNumber: true }];

function toCells({ subject, durableName = '', total }: SubscriptionFacts): string[] {
  return [subject, durableName, String(total)];
}

interface Wanted {
  readonly service: string;
  /** Undefined for all channels. */
  readonly channel: string | undefined;
  /** The connection flags, for suggested commands. */
  readonly flags: readonly string[];
  /** Called for each stream or consumer that is skipped because its servers are down. */
  readonly onUnavailable: (what: string) => void;
}

/**
 * The durables of a service that have no subscriber.
 * @throws CommandError if there are none, or somebody is connected, or may come back
 */
async function findOfflineDurables(
  source: ChannelSource,
  connect: Connect,
  { service, channel, flags, onUnavailable }: Wanted,
): Promise<SubscriptionFacts[]> {
  const channels =
    channel === undefined ? await readChannels(source, onUnavailable) : [await requireChannel(source, channel)];
  const own = channels.flatMap((one) => ownSubscriptions(one, service));
  const durables = own.filter(({ isDurable }) => isDurable);
  if (durables.length === 0) {
    const where = channel === undefined ? '' : ` on "${channel}"`;
    const pattern = channel === undefined ? undefined : channels.map((one) => findServicePattern(one, service))[0];
    if (pattern !== undefined)
      throw new CommandError(
        `"${service}" reads "${channel}" by the pattern "${pattern}", and has one position for all of it: ` +
          `--channel '${pattern}'`,
      );
    throw new CommandError(`"${service}" has no durable${where}; "nestjs-stan lag" lists the services that have one`);
  }
  assertOffline(service, own);
  await assertNotPaused(await source.channel(`${service}:control`), connect, { service, flags }, durables);
  return durables;
}

function assertOffline(service: string, subscriptions: readonly SubscriptionFacts[]): void {
  const online = subscriptions.filter(({ isOffline }) => !isOffline);
  if (online.length === 0) return;
  const readers = online.flatMap((one) => one.readers.filter(({ isOffline }) => !isOffline));
  const clients = new Set(readers.map(({ clientId }) => clientId).filter((clientId) => clientId !== ''));
  const who = clients.size === 0 ? 'somebody' : listed(clients);
  const where = listed(online.map(({ subject }) => `"${subject}"`));
  throw new CommandError(
    `"${service}" still reads ${where}, connected as ${who}: stop it first; the server takes a process that was killed for ` +
      'connected until its pings have failed',
  );
}

/** A running service unsubscribes from a paused subject but needs its durable to resume. */
async function assertNotPaused(
  control: ChannelInfo | undefined,
  connect: Connect,
  { service, flags }: Pick<Wanted, 'service' | 'flags'>,
  durables: readonly SubscriptionFacts[],
): Promise<void> {
  const isRunning = control?.subscriptions.some(({ isOffline }) => !isOffline) === true;
  const paused = isRunning ? activePauses((await readPauses(connect, control)) ?? []) : [];
  const held = durables.find(
    ({ subject, pausedUntil }) => pausedUntil !== undefined || paused.some((pause) => pause.subject === subject),
  );
  if (held === undefined) return;
  throw new CommandError(
    `"${service}" has paused "${held.subject}" and needs its position to go on: ` +
      resumeCommand(held.subject, service, flags),
  );
}

async function confirm(io: CliIo, service: string, durables: readonly SubscriptionFacts[]): Promise<void> {
  const total = durables.reduce((sum, one) => sum + one.total, 0);
  const loss = total === 0 ? '' : `, and never handle ${total} events`;
  const reply = await io.ask(`Forget "${service}" on these channels${loss}? [y/N] `);
  if (reply === undefined) throw new CommandError('nobody is there to be asked: add --yes; nothing was changed');
  if (!/^y(es)?$/i.test(reply.trim())) throw new CommandError('nothing was changed');
}

/** A durable without a queue group can only be removed under the client id that owns it. */
async function removeFromStan(
  options: ForgetOptions,
  io: CliIo,
  durables: readonly SubscriptionFacts[],
): Promise<readonly SubscriptionFacts[]> {
  const getOwner = ({ queueGroup, clientId }: SubscriptionFacts): string | undefined =>
    queueGroup === undefined ? clientId : undefined;
  for (const owner of new Set(durables.map(getOwner))) {
    const flags = owner === undefined ? options : { ...options, clientId: owner };
    await withBrokerConnection(flags, io, async ({ driver }) => {
      for (const durable of durables) if (getOwner(durable) === owner) await removeDurable(driver.native(), durable);
    });
  }
  return durables;
}
