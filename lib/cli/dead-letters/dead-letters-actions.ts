import { replaySubject } from '../../core/delivery/dead-letter.js';
import { DuplicateClientIdError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, printLine, UsageError } from '../shared/cli-io.js';
import type { BrokerConnection, ConnectionFlags } from '../shared/connection.js';
import { currentUser, withBrokerConnection } from '../shared/connection.js';
import { printJson, printJsonList, printTable } from '../shared/output.js';
import { Progress } from '../shared/progress.js';
import type { DeadLetterEntry } from './dead-letter-entry.js';
import { describeEntry, describeStep, entryAsJson, entryColumns, entryRow, toTaken } from './entry-view.js';
import type { TakenStep } from './entry-view.js';
import { DeadLetterChannel } from './dead-letter-channel.js';
import type { EntrySummary } from './dead-letter-channel.js';
import { editPayload } from './edit-payload.js';
import type { EditedPayload } from './edit-payload.js';
import { lockingClientId, whileLocked } from './replay-lock.js';
import { getChannelSource } from './resolve-subject.js';
import type { Selection } from './select-entries.js';
import { findEntry, assertClearSelection, selectEntries } from './select-entries.js';
import type { Step } from './settle-entries.js';
import { dropStep, replayStep, takeSteps } from './settle-entries.js';

export interface CommonOptions extends ConnectionFlags {
  readonly subject: string;
  /** On a subject that several services share, selects the entries of this one. */
  readonly service?: string;
  /** True if the subject was derived from `--service`, so that a missing channel is not a typo. */
  readonly isKnown: boolean;
  readonly json?: boolean;
  /** The STAN monitoring URL, used to check that the subject exists. */
  readonly monitoring?: string;
}

export interface ListOptions extends CommonOptions {
  /** Includes replayed and dropped entries. */
  readonly all?: boolean;
}

export interface SettleOptions extends CommonOptions, Omit<Selection, 'sequences'> {
  readonly dryRun?: boolean;
}

export interface ReplayOptions extends SettleOptions {
  readonly handler?: boolean;
  /** Opens the payload in an editor first. */
  readonly edit?: boolean;
  /** An AsyncAPI document that the edited payload must match. */
  readonly contract?: string;
}

/** Prints the open dead letters, oldest first. With `all`, also prints replayed and dropped ones. */
export async function listDeadLetters(options: ListOptions, io: CliIo): Promise<void> {
  const { subject, all = false, json = false } = options;
  await withBrokerConnection(options, io, async ({ driver }) => {
    const channel = await openChannel(driver, options);
    const { entries } = channel;
    const open = entries.filter(({ done }) => done === undefined);
    const shown = channel.read(all ? entries : open);
    const now = io.now();
    if (json)
      await printJsonList(
        io,
        each(shown, (entry) => entryAsJson(entry, now)),
      );
    else {
      const rows: string[][] = [];
      for await (const entry of shown) rows.push(entryRow(entry, now));
      if (rows.length > 0) printTable(io, entryColumns, rows);
    }
    printLine(io.stderr, `${open.length} open, ${entries.length - open.length} done on "${subject}"`);
    const unreadable = (all ? entries : open).filter(({ isReadable }) => !isReadable).length;
    if (unreadable > 0) printLine(io.stderr, `${unreadable} of the listed entries cannot be read as dead letters`);
    if (entries.length === 0 && getChannelSource(driver, options) === undefined) printLine(io.stderr, emptyChannel);
  });
}

/** Prints one dead letter with payload and stack. */
export async function showDeadLetter(sequence: number, options: CommonOptions, io: CliIo): Promise<void> {
  await withBrokerConnection(options, io, async ({ driver }) => {
    const channel = await openChannel(driver, options);
    for await (const entry of channel.read([findEntry(channel.entries, sequence)])) {
      if (options.json === true) printJson(io, entryAsJson(entry, io.now()));
      else printLine(io.stdout, describeEntry(entry, io.now()));
    }
  });
}

/** Sends dead letters back and marks them as done. */
export async function replayDeadLetters(
  sequences: readonly number[],
  options: ReplayOptions,
  io: CliIo,
): Promise<void> {
  const { subject, handler = false, edit = false, dryRun = false } = options;
  if (options.contract !== undefined && !edit) throw new UsageError('--contract checks what --edit has changed');
  if (edit && (sequences.length !== 1 || handler || dryRun))
    throw new UsageError('--edit takes one dead letter, and neither --handler nor --dry-run');
  const contract =
    options.contract === undefined ? undefined : await (await import('./contract.js')).Contract.open(options.contract);
  const edits: EditedPayload[] = [];
  const toStep = async (entry: DeadLetterEntry): Promise<Step> => {
    const step = replayStep(entry, subject, handler);
    if (!edit || step.send === undefined) return step;
    const check = contract?.for(step.send.subject);
    const edited = await editPayload(step.send.data, io);
    edits.push(edited);
    const data = edited.toBytes();
    check?.(data);
    return { ...step, isEdited: true, send: { ...step.send, data } };
  };
  try {
    await settle(sequences, options, io, toStep);
  } catch (error) {
    const [edited] = edits;
    if (edited === undefined) throw error;
    throw new CommandError(`${errorText(error)}. What you have saved is in ${edited.file}`, { cause: error });
  }
  for (const edited of edits) await edited.discard();
}

/** Marks dead letters as done without sending them anywhere. */
export function dropDeadLetters(sequences: readonly number[], options: SettleOptions, io: CliIo): Promise<void> {
  return settle(sequences, options, io, dropStep);
}

async function settle(
  sequences: readonly number[],
  options: SettleOptions,
  io: CliIo,
  toStep: (entry: DeadLetterEntry) => Step | Promise<Step>,
): Promise<void> {
  const { subject, dryRun = false } = options;
  const selection = { ...options, sequences };
  assertClearSelection(selection);
  // A dry run changes nothing, so it needs no lock.
  const clientId = options.clientId ?? (dryRun ? undefined : lockingClientId(subject));
  await withBrokerConnection(
    { ...options, ...(clientId === undefined ? {} : { clientId }) },
    io,
    async (connection) => {
      const taken: TakenStep[] = [];
      const onStep = (step: Step): void => void taken.push(toTaken(step));
      const take = async (): Promise<void> => {
        const channel = await openChannel(connection.driver, options);
        const entries = selectEntries(channel.entries, selection);
        // Validate unreadable entries and edited payloads before anything is sent.
        const doubtful = entries.length === 1 ? entries : entries.filter(({ isReadable }) => !isReadable);
        const checked: Step[] = [];
        for await (const entry of channel.read(doubtful)) checked.push(await toStep(entry));
        const steps = entries.length === 1 ? checked : each(channel.read(entries), toStep);
        if (dryRun) for await (const step of steps) onStep(step);
        else await takeWithProgress(entries, steps, { connection, subject, io, onStep });
      };
      await (dryRun ? take() : whileLocked({ ...options, io }, connection.driver, subject, take));
      printSteps(taken, options, io);
    },
  ).catch((error: unknown) => {
    // The original error suggests another client id, which would bypass the lock.
    if (!(error instanceof DuplicateClientIdError) || options.clientId !== undefined) throw error;
    throw new CommandError(
      `another command is changing the dead letters of "${subject}": wait until it is done, then check the list again`,
      { cause: error },
    );
  });
}

async function* each<Item, Result>(
  items: AsyncIterable<Item>,
  work: (item: Item) => Result | Promise<Result>,
): AsyncGenerator<Result> {
  for await (const item of items) yield await work(item);
}

/** A misspelled subject also appears empty. */
const emptyChannel =
  'The channel is empty; if it did not exist before, it does now. With --monitoring <url>, subjects that the server does not have are refused.';

interface Taking {
  readonly connection: BrokerConnection;
  readonly subject: string;
  readonly io: CliIo;
  readonly onStep: (step: Step) => void;
}

async function takeWithProgress(
  entries: readonly EntrySummary[],
  steps: Iterable<Step> | AsyncIterable<Step>,
  { connection, subject, io, onStep }: Taking,
): Promise<void> {
  const progress = new Progress(io.stderr);
  let doneCount = 0;
  try {
    await takeSteps(steps, connection, {
      deadLetterSubject: subject,
      by: currentUser(),
      now: () => io.now(),
      onStep: (step) => {
        onStep(step);
        doneCount += 1;
        progress.show(doneCount, entries.length);
      },
    });
  } catch (error) {
    const reason = errorText(error);
    const at = String(entries[doneCount]?.sequence);
    throw new CommandError(
      `stopped at ${at}, after ${doneCount} of ${entries.length}: ${reason}; ${at} and later entries stay open`,
      { cause: error },
    );
  } finally {
    progress.stop();
  }
}

function printSteps(steps: readonly TakenStep[], { json, dryRun = false }: SettleOptions, io: CliIo): void {
  if (json === true) {
    const rows = steps.map(({ sequence, action, to }) => ({ sequence, action, ...(to !== undefined && { to }) }));
    printJson(io, { dryRun, steps: rows });
    return;
  }
  for (const step of steps) printLine(io.stdout, `${dryRun ? 'would be: ' : ''}${describeStep(step)}`);
  printLine(io.stderr, `${steps.length} ${dryRun ? 'would be done (dry run)' : 'done'}`);
}

async function openChannel(driver: BrokerConnection['driver'], options: CommonOptions): Promise<DeadLetterChannel> {
  const { subject, service } = options;
  const channels = getChannelSource(driver, options);
  const exists = async (name: string): Promise<boolean> =>
    (await channels?.channel(name, () => undefined)) !== undefined;
  if (channels === undefined || (await exists(subject))) {
    // A service's own subject also holds the dead letters of its handlers that are in other queue groups.
    const isOwn = service === undefined || subject === getDeadLetterSubject(service);
    return DeadLetterChannel.open(driver, subject, isOwn ? {} : { service });
  }
  // A service opens its replay channel at startup, and its dead-letter channel only with the first dead letter.
  if (options.isKnown || (await exists(replaySubject(subject)))) return DeadLetterChannel.empty(driver, subject);
  throw new CommandError(
    `the server has no channel "${subject}": nothing has been dead-lettered there yet, or the name is misspelled`,
  );
}
