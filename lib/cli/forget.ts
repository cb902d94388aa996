import { listed } from '../core/errors/describe.js';
import { formatShellOption, resumeCommand } from '../core/errors/shell-command.js';
import { ownSubscriptions, findServicePattern } from '../core/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionFacts } from '../core/channel-info.js';
import { parseDeadLetter, replayedSubject } from '../core/delivery/dead-letter.js';
import { parseDeadLetterRequests } from '../core/delivery/dead-letter-requests.js';
import type { DeadLetterRequest } from '../core/delivery/dead-letter-requests.js';
import { activePauses, parsePauses } from '../core/delivery/pauses.js';
import { parseText } from '../core/options/parse-settings.js';
import { getControlSubject } from '../core/options/service.js';
import { covers } from '../core/options/subject-patterns.js';
import type { RecordCounts, ServiceRecords } from '../core/service-records.js';
import { removeDurable } from '../drivers/stan/remove-durable.js';
import { formatCounts, withServiceRecords } from './forget-records.js';
import { readPauses } from './pause.js';
import { readLast } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import { CommandError, printMessage, UsageError } from './shared/cli-io.js';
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
import { storePauses } from './shared/store-pauses.js';

interface ForgetOptions extends ConnectionFlags {
  readonly channel?: string;
  readonly database?: string;
  readonly schema: string;
  readonly consumer?: readonly string[];
  readonly yes?: boolean;
}

/** Runs `nestjs-stan forget`: removes the durables of a stopped service, and optionally its records in the event store. */
export function runForget(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Removes the durables of a stopped service, to retire it or to rebuild its read model.';
  const program = addConnectionFlags(createProgram('forget', description, io), io)
    .argument('<service>', 'its queue group, or its durable name if it has no group')
    .option('--channel <name>', 'only on this channel, which the service has stopped reading', toHandledSubject)
    .option(
      '--database <url>',
      'also delete its versions, inbox ids and parked events in this Postgres or MongoDB',
      parseText,
    )
    .option('--schema <name>', "the event store's schema, or the prefix of its collections", parseText, 'nestjs_stan')
    .option('--consumer <name>', 'also delete the ids of this inbox.consumer; may be repeated', collectConsumer)
    .option('--yes', 'do not ask for confirmation');
  onRun(program, (service: string, options: ForgetOptions, command: typeof program) =>
    forget(service, options, typedFlags(command), io),
  );
  return runProgram(program, argv, io);
}

function collectConsumer(text: string, previous: readonly string[] | undefined): string[] {
  return [...(previous ?? []), parseText(text)];
}

async function forget(service: string, options: ForgetOptions, flags: readonly string[], io: CliIo): Promise<void> {
  const { channel, database, schema, consumer: consumers = [] } = options;
  if (database !== undefined && channel !== undefined)
    throw new UsageError(
      '--database clears the whole service, since versions are not kept per channel: omit --channel',
    );
  if (database === undefined && consumers.length > 0) throw new UsageError('--consumer needs --database');
  const withRecords = async <T>(work: (records: ServiceRecords) => Promise<T>): Promise<T | undefined> =>
    database === undefined ? undefined : withServiceRecords({ url: database, schema }, { service, consumers }, work);
  const counts = await withRecords((records) => records.count());
  const hasRecords = Object.values(counts ?? {}).some((count) => count !== 0);
  const wanted = { service, channel, flags, hasRecords, onUnavailable: createUnavailableReporter(io) };

  const found = await withChannels(options, io, (channels, connect) => planRemoval(channels, connect, wanted));
  if (found.durables.length > 0) printTable(io, columns, found.durables.map(toCells));
  if (options.yes !== true) await confirm(io, service, found.durables, counts);

  // Plan again: the service may have been started while the prompt was open.
  const { durables, keptReplays } = await withChannels(options, io, async (channels, connect) => {
    const plan = await planRemoval(channels, connect, wanted);
    await dropDeadLetterRequests(channels, connect, wanted);
    if (channels.removeService === undefined) await removeFromStan(options, io, plan.durables);
    else for (const { subject } of plan.durables) await channels.removeService(subject, service);
    return plan;
  });
  if (durables.length > 0)
    printMessage(io.stdout, `"${service}" is forgotten on ${listed(durables.map(({ subject }) => `"${subject}"`))}`);
  for (const { subject } of keptReplays) printMessage(io.stdout, describeKeptReplay(subject));

  // Last, because a service that kept its positions but lost its versions would park every later event.
  await withRecords((records) => records.delete());
  if (counts !== undefined) printMessage(io.stdout, `deleted from the event store: ${formatCounts(counts)}`);
}

function describeKeptReplay(subject: string): string {
  return (
    `the durable on "${subject}" is kept, so that old replays do not run again; if the service will not come back, ` +
    `remove it with ${formatShellOption('channel', subject)}`
  );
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
  /** Whether `--database` has something to delete, so that a service without durables is not an error. */
  readonly hasRecords: boolean;
  /** Called for each stream or consumer that is skipped because its servers are down. */
  readonly onUnavailable: (what: string) => void;
}

interface RemovalPlan {
  readonly durables: readonly SubscriptionFacts[];
  /** A new durable on a replay channel would start from its first message. */
  readonly keptReplays: readonly SubscriptionFacts[];
}

/** @throws CommandError if there is nothing to forget, or the service is connected or paused */
async function planRemoval(source: ChannelSource, connect: Connect, wanted: Wanted): Promise<RemovalPlan> {
  const { service, channel, hasRecords, onUnavailable } = wanted;
  const channels =
    channel === undefined ? await readChannels(source, onUnavailable) : [await requireChannel(source, channel)];
  const own = channels.flatMap((one) => ownSubscriptions(one, service));
  const durables: SubscriptionFacts[] = [];
  const keptReplays: SubscriptionFacts[] = [];
  for (const one of channels) {
    const found = ownSubscriptions(one, service).filter(({ isDurable }) => isDurable);
    const isKept = found.length > 0 && channel === undefined && (await hasReplays(connect, one));
    (isKept ? keptReplays : durables).push(...found);
  }
  if (durables.length === 0 && !hasRecords) throw nothingToForget(wanted, channels, keptReplays);
  assertOffline(service, own);
  await assertNotPaused(await source.channel(getControlSubject(service)), connect, wanted, durables);
  return { durables, keptReplays };
}

/** Checks the content as well, since an ordinary subject may end with `.replay`. */
async function hasReplays(connect: Connect, { subject, events }: ChannelInfo): Promise<boolean> {
  if (events === 0 || replayedSubject(subject) === undefined) return false;
  const last = await readLast((await connect()).driver, subject);
  return last !== undefined && parseDeadLetter(last.data) !== undefined;
}

function nothingToForget(
  { service, channel }: Wanted,
  [first]: readonly ChannelInfo[],
  [kept]: readonly SubscriptionFacts[],
): CommandError {
  if (kept !== undefined)
    return new CommandError(`"${service}" is already forgotten: ${describeKeptReplay(kept.subject)}`);
  const pattern = channel === undefined || first === undefined ? undefined : findServicePattern(first, service);
  if (pattern !== undefined)
    return new CommandError(
      `"${service}" reads "${channel}" by the pattern "${pattern}", and has one position for all of it: ` +
        `--channel '${pattern}'`,
    );
  const where = channel === undefined ? '' : ` on "${channel}"`;
  return new CommandError(`"${service}" has no durable${where}; "nestjs-stan lag" lists the services that have one`);
}

/** A service that starts over should try the events of `dead-letters add` again. */
async function dropDeadLetterRequests(
  source: ChannelSource,
  connect: Connect,
  { service, channel }: Wanted,
): Promise<void> {
  const control = await source.channel(getControlSubject(service));
  if (control === undefined || control.events === 0) return;
  const connection = await connect();
  const last = await readLast(connection.driver, control.subject);
  const paused = last === undefined ? undefined : parsePauses(last.data);
  const isDropped = (request: DeadLetterRequest): boolean =>
    request.service === service && (channel === undefined || covers(channel, request.subject));
  if (last === undefined || paused === undefined || !parseDeadLetterRequests(last.data).some(isDropped)) return;
  await storePauses(connection, control.subject, paused, '', (requests) => requests.filter((one) => !isDropped(one)));
}

function assertOffline(service: string, subscriptions: readonly SubscriptionFacts[]): void {
  const online = subscriptions.filter(({ isOffline }) => !isOffline);
  if (online.length === 0) return;
  const readers = online.flatMap((one) => one.readers.filter(({ isOffline }) => !isOffline));
  const clients = new Set(readers.map(({ clientId }) => clientId).filter((clientId) => clientId !== ''));
  const who = clients.size === 0 ? 'an unknown client' : listed(clients);
  const where = listed(online.map(({ subject }) => `"${subject}"`));
  throw new CommandError(
    `"${service}" still reads ${where}, connected as ${who}: stop it first; a killed process counts as ` +
      'connected until its heartbeats time out',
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
    `"${service}" has paused "${held.subject}" and needs its position to resume: ` +
      resumeCommand(held.subject, service, flags),
  );
}

async function confirm(
  io: CliIo,
  service: string,
  durables: readonly SubscriptionFacts[],
  counts: RecordCounts | undefined,
): Promise<void> {
  const total = durables.reduce((sum, one) => sum + one.total, 0);
  const loss = total === 0 ? '' : `, and never handle ${total} events`;
  const question =
    counts === undefined
      ? `Forget "${service}" on these channels${loss}?`
      : `Forget "${service}", and delete ${formatCounts(counts)} from the event store?`;
  const reply = await io.ask(`${question} [y/N] `);
  if (reply === undefined) throw new CommandError('there is no terminal to confirm on: add --yes; nothing was changed');
  if (!/^y(es)?$/i.test(reply.trim())) throw new CommandError('nothing was changed');
}

/** A durable without a queue group can only be removed under the client id that owns it. */
async function removeFromStan(
  options: ForgetOptions,
  io: CliIo,
  durables: readonly SubscriptionFacts[],
): Promise<void> {
  const getOwner = ({ queueGroup, clientId }: SubscriptionFacts): string | undefined =>
    queueGroup === undefined ? clientId : undefined;
  for (const owner of new Set(durables.map(getOwner))) {
    const flags = owner === undefined ? options : { ...options, clientId: owner };
    await withBrokerConnection(flags, io, async ({ driver }) => {
      for (const durable of durables) if (getOwner(durable) === owner) await removeDurable(driver.native(), durable);
    });
  }
}
