import { setTimeout as sleep } from 'node:timers/promises';
import { ownSubscriptions, findServicePattern } from '../core/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionFacts } from '../core/channel-info.js';
import {
  activePauses,
  newerPausesVersion,
  parsePauses,
  pausesVersion,
  withoutPause,
  withPause,
} from '../core/delivery/pauses.js';
import type { StanPause } from '../core/delivery/pauses.js';
import { resumeCommand } from '../core/errors/shell-command.js';
import { readChannel, readLast } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import { CommandError, printLine, printMessage } from './shared/cli-io.js';
import type { BrokerConnection, Connect, ConnectionFlags } from './shared/connection.js';
import {
  addConnectionFlags,
  currentUser,
  isJetStream,
  createUnavailableReporter,
  typedFlags,
  withChannels,
} from './shared/connection.js';
import { requireChannel } from './shared/events.js';
import { formatTime } from './shared/output.js';
import { createProgram, onRun, runProgram, toDuration, toHandledSubject, toSubject } from './shared/program.js';
import { storePauses } from './shared/store-pauses.js';

interface ServiceOptions extends ConnectionFlags {
  readonly service: string;
  readonly control?: string;
}

/** Runs `nestjs-stan pause`: stops a service from handling a subject. */
export function runPause(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addServiceFlags(
    createProgram('pause', 'Stops a service from handling a subject; running handlers finish.', io),
    io,
  ).option('--for <time>', 'resume automatically after this time, such as 1h', toDuration);
  onRun(program, async (subject: string, options: ServiceOptions & { readonly for?: number }, command: Program) => {
    const now = Date.now();
    const until = options.for === undefined ? undefined : new Date(now + options.for);
    const times = { at: new Date(now).toISOString(), ...(until !== undefined && { until: until.toISOString() }) };
    await change(options, io, subject, {
      inList: (paused) => withPause(paused, { subject, by: currentUser(), ...times }),
      onServer: until ?? new Date(now + foreverMs),
    });
    const end =
      until === undefined
        ? `until "${resumeCommand(subject, options.service, typedFlags(command, ['control']))}"`
        : `until ${formatTime(until.toISOString())}`;
    printLine(io.stdout, `"${options.service}" pauses "${subject}" ${end}`);
  });
  return runProgram(program, argv, io);
}

/** Runs `nestjs-stan resume`: the service continues where it stopped. */
export function runResume(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addServiceFlags(createProgram('resume', 'Resumes a paused subject of a service.', io), io);
  onRun(program, async (subject: string, options: ServiceOptions) => {
    await change(options, io, subject, { inList: (paused) => withoutPause(paused, subject), onServer: undefined });
    printLine(io.stdout, `"${options.service}" resumes "${subject}"`);
  });
  return runProgram(program, argv, io);
}

/** JetStream requires an end time for every pause, so an indefinite pause uses this duration. */
export const foreverMs = 100 * 365 * 86_400_000;

type Program = ReturnType<typeof createProgram>;

function addServiceFlags(program: Program, io: CliIo): Program {
  return addConnectionFlags(
    program.argument('<subject>', 'the subject or pattern of the handler', toHandledSubject),
    io,
  )
    .requiredOption('--service <name>', 'the queue group, or the durable of a service without one')
    .option('--control <channel>', "the service's option control, by default its name with :control", toSubject);
}

interface Change {
  readonly inList: (paused: readonly StanPause[]) => readonly StanPause[];
  readonly onServer: Date | undefined;
}

/**
 * Uses the service's control channel if it has one, so that instances know who paused them. Otherwise pauses the
 * consumer.
 */
async function change(options: ServiceOptions, io: CliIo, subject: string, wanted: Change): Promise<void> {
  const { service, control = `${service}:control` } = options;
  return withChannels(options, io, async (channels, connect) => {
    const onUnavailable = createUnavailableReporter(io);
    const list = await channels.channel(control, onUnavailable);
    if (list === undefined) return changeOnServer(channels, { subject, service, control }, wanted);
    const before = await readPauses(connect, list);
    if (before === undefined) throw new CommandError(`"${control}" is not a control channel; nothing was changed`);
    const isNew = wanted.onServer !== undefined && before.every((pause) => pause.subject !== subject);
    const channel = isNew
      ? await requireChannel(channels, subject, onUnavailable)
      : await channels.channel(subject, onUnavailable);
    const readers = channel === undefined ? [] : ownSubscriptions(channel, service);
    if (isNew) assertWholePattern(channel, service);
    // Publish even an unchanged list: an instance may still hold a pause that the channel's limits have dropped, or may
    // have failed to resubscribe after one.
    await storePauses(await connect(), control, wanted.inList(before), subject);
    if (isNew && readers.length === 0)
      printMessage(io.stderr, `no instance reads "${subject}" as "${service}" now; ${whoReads}`);
    if (wanted.onServer !== undefined) {
      const others = isJetStream(options)
        ? await stillRead(channels, subject, service)
        : findUncontrolledMembers(list, readers).join(', ');
      if (others !== '')
        printMessage(
          io.stderr,
          `${others} handles "${subject}" until it is stopped: it does not follow "${control}", probably because it runs ` +
            'an earlier release',
        );
      return;
    }
    // The consumer may also be paused on the server.
    if (readers.some(({ pausedUntil }) => pausedUntil !== undefined))
      await channels.pauseService?.(subject, service, undefined);
    else if (before.every((pause) => pause.subject !== subject)) {
      const held = activePauses(before).map((pause) => `"${pause.subject}"`);
      const remark = `"${control}" has no pause of "${subject}"${held.length === 0 ? '' : `, only of ${held.join(', ')}`}`;
      const isKnown = readers.length > 0 || (await wasEverPaused(await connect(), control, subject));
      if (!isKnown) throw new CommandError(`"${service}" does not read "${subject}", and ${remark}`);
      printMessage(io.stderr, remark);
    }
  });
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
  return events.some(({ data }) => parsePauses(data)?.some((pause) => pause.subject === subject));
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
  if (channels.pauseService === undefined)
    throw new CommandError(
      `"${service}" has no control channel "${control}"; give its ServerStan the option control: '${control}', or name the channel with --control`,
    );
  if ((await channels.pauseService(subject, service, onServer)) > 0) return;
  assertWholePattern(await channels.channel(subject), service);
  throw new CommandError(`no service "${service}" reads "${subject}"; ${whoReads}`);
}

/** A pause applies to a whole handler, which has one subject or pattern. */
function assertWholePattern(channel: ChannelInfo | undefined, service: string): void {
  const pattern = channel === undefined ? undefined : findServicePattern(channel, service);
  if (pattern === undefined) return;
  throw new CommandError(
    `"${service}" reads "${channel?.subject}" by the pattern "${pattern}", which can only be paused as a whole; ` +
      'nothing was changed',
  );
}

/**
 * Reads the pauses from the last message of a control channel; `undefined` if it has another format. Empty channels are
 * not read, because that would wait for a timeout.
 */
export async function readPauses(
  connect: Connect,
  { subject, events }: ChannelInfo,
): Promise<readonly StanPause[] | undefined> {
  if (events === 0) return [];
  const { driver } = await connect();
  const last = await readLast(driver, subject);
  if (last === undefined) return [];
  const newer = newerPausesVersion(last.data);
  if (newer !== undefined)
    throw new CommandError(
      `the pauses on "${subject}" are of a newer release (version ${newer}, this one reads ` +
        `${pausesVersion}): use the command of that release`,
    );
  return parsePauses(last.data);
}
