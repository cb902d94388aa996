import { setTimeout as sleep } from 'node:timers/promises';
import type { DeadLetterActionRequest, DeadLetterActionResult, StanAdmin } from '../../admin/index.js';
import { errorText, listed } from '../../core/errors/describe.js';
import { formatOutcome } from '../../core/util/format.js';
import { printWarnings, withAdmin } from '../shared/admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, interruptedBy, printLine, printMessage, toMessage, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { isJetStream } from '../shared/connection.js';
import { printJson, printJsonList, printTable } from '../shared/output.js';
import { Progress } from '../shared/progress.js';
import { editPayload } from './edit-payload.js';
import type { EditedPayload } from './edit-payload.js';
import { describeEntry, describeStep, describeTotal, entryAsJson, entryColumns, entryRow } from './entry-view.js';

export interface CommonOptions extends ConnectionFlags {
  readonly subject?: string;
  readonly service?: string;
  readonly json?: boolean;
}

export interface ListOptions extends CommonOptions {
  /** Includes replayed and dropped entries. */
  readonly all?: boolean;
}

export interface ShowOptions extends CommonOptions {
  /** False with `--no-state`. */
  readonly state: boolean;
}

export interface SettleOptions extends CommonOptions {
  readonly all?: boolean;
  readonly from?: number;
  readonly to?: number;
  readonly again?: boolean;
  readonly dryRun?: boolean;
}

export interface ReplayOptions extends SettleOptions {
  /** Republishes the events for every service, instead of sending each to the handler that failed. */
  readonly toSubject?: boolean;
  /** Opens the payload in an editor first. */
  readonly edit?: boolean;
  /** An AsyncAPI document that the edited payload must match. */
  readonly contract?: string;
}

export interface AddOptions extends ConnectionFlags {
  readonly service: string;
  readonly sequence: readonly number[];
  readonly control?: string;
  readonly json?: boolean;
}

/** Prints the open dead letters, oldest first. With `all`, also prints replayed and dropped ones. */
export function listDeadLetters(options: ListOptions, io: CliIo): Promise<void> {
  return withQueue(options, io, async ({ deadLetters }) => {
    const { service, subject, all } = options;
    const { queues, warnings, open, done, entries } = await deadLetters.export({ service, queue: subject, all });
    const hasSeveral = queues.length > 1;
    const now = io.now();
    let unreadable = 0;
    async function* convert<Row>(
      toRow: (entry: Parameters<typeof entryRow>[0], now: Date) => Row,
    ): AsyncGenerator<Row> {
      for await (const entry of entries) {
        if (entry.deadLetter === undefined) unreadable += 1;
        yield toRow(entry, now);
      }
    }
    if (options.json === true) await printJsonList(io, convert(entryAsJson));
    else {
      const toRow: typeof entryRow = (entry) => [...(hasSeveral ? [entry.queue] : []), ...entryRow(entry, now)];
      const rows = await Array.fromAsync(convert(toRow));
      if (rows.length > 0) printTable(io, [...(hasSeveral ? [{ title: 'QUEUE' }] : []), ...entryColumns], rows);
    }
    printLine(io.stderr, `${open} open, ${done} done on ${listed(queues.map((queue) => `"${queue}"`))}`);
    printWarnings(io, warnings);
    if (unreadable > 0) printLine(io.stderr, `${unreadable} of the listed entries cannot be read as dead letters`);
    const isGuessed = subject !== undefined || warnings.length > 0;
    if (open + done === 0 && isUnmonitored(options) && isGuessed) printLine(io.stderr, emptyChannel);
  });
}

/** A misspelled subject also appears empty. */
const emptyChannel =
  'The channel is empty. Check its name: reading a misspelled channel creates it. With --monitoring <url>, an unknown name is rejected instead.';

/** Prints one dead letter with payload and stack. */
export async function showDeadLetter(sequence: number, options: ShowOptions, io: CliIo): Promise<void> {
  const { service, subject: queue, state: withState } = options;
  const entry = await withQueue(options, io, ({ deadLetters }) =>
    deadLetters.exportEntry({ service, queue, sequence, withState }),
  );
  if (options.json === true)
    printJson(io, { ...entryAsJson(entry, io.now()), ...(!withState && { state: undefined }) });
  else printLine(io.stdout, describeEntry(entry, io.now(), withState));
}

/** Sends dead letters back and marks them as done. */
export async function replayDeadLetters(
  sequences: readonly number[],
  options: ReplayOptions,
  io: CliIo,
): Promise<number | undefined> {
  const { toSubject = false, edit: isEdited = false, dryRun = false } = options;
  if (options.contract !== undefined && !isEdited)
    throw new UsageError('--contract needs --edit, because it checks only an edited payload');
  if (isEdited && (sequences.length !== 1 || dryRun))
    throw new UsageError('--edit takes one dead letter, and cannot be combined with --dry-run');
  const contract =
    options.contract === undefined ? undefined : await (await import('./contract.js')).Contract.open(options.contract);
  let edited: EditedPayload | undefined;
  const edit = async (payload: Buffer, event: { subject: string; maxBytes: number }): Promise<Buffer> => {
    const check = contract?.for(event.subject);
    edited = await editPayload(payload, io, event.maxBytes);
    const data = edited.toBytes();
    check?.(data);
    return data;
  };
  let summary = '';
  const exitCode = await settle(sequences, options, io, async ({ deadLetters }, request) => {
    const target = toSubject ? 'subject' : 'handler';
    const result = await deadLetters.replay({ ...request, target, ...(isEdited && { edit }) });
    if (result.done === 0) return result;
    if (toSubject) summary = `${dryRun ? 'would be sent' : 'sent'} to every service that reads the subject`;
    else if (!dryRun && !isUnmonitored(options)) summary = await waitForOutcome(deadLetters, request, result);
    return result;
  }).catch((cause: unknown) => {
    if (edited === undefined) throw cause;
    const reason = cause instanceof Error ? toMessage(cause) : errorText(cause);
    throw new CommandError(`${reason}. Your edit is saved in ${edited.file}`, { cause });
  });
  if (summary !== '') printLine(io.stderr, summary);
  await edited?.discard();
  return exitCode;
}

const outcomeWaitMs = 2_000;

/** The replay has succeeded, whether or not its outcome can be read. */
async function waitForOutcome(
  deadLetters: StanAdmin['deadLetters'],
  { service, queue }: DeadLetterActionRequest,
  { done: last, steps }: DeadLetterActionResult,
): Promise<string> {
  const sequences = steps.map(({ sequence }) => sequence);
  const endMs = performance.now() + outcomeWaitMs;
  for (;;) {
    const outcome = await deadLetters.outcome({ service, queue, sequences, last }).catch(() => undefined);
    if (outcome === undefined) return '';
    if (outcome.pending === 0 || performance.now() >= endMs) return `result of the replay: ${formatOutcome(outcome)}`;
    await sleep(outcomeWaitMs / 10);
  }
}

/** Marks dead letters as done without sending them anywhere. */
export function dropDeadLetters(
  sequences: readonly number[],
  options: SettleOptions,
  io: CliIo,
): Promise<number | undefined> {
  return settle(sequences, options, io, ({ deadLetters }, request) => deadLetters.drop(request));
}

export async function addDeadLetters(subject: string, options: AddOptions, io: CliIo): Promise<void> {
  const { service, control } = options;
  const sequences = [...new Set(options.sequence)];
  const request = { service, subject, sequences, control };
  const { warnings } = await withQueue(options, io, ({ deadLetters }) => deadLetters.add(request));
  printWarnings(io, warnings);
  if (options.json === true) printJson(io, { service, subject, sequences });
  else
    for (const sequence of sequences)
      printMessage(io.stdout, `"${service}" will dead-letter ${subject} #${sequence} at its next delivery`);
}

/** Resolves with an exit code if a signal has stopped it. */
async function settle(
  sequences: readonly number[],
  options: SettleOptions,
  io: CliIo,
  act: (admin: StanAdmin, request: DeadLetterActionRequest) => Promise<DeadLetterActionResult>,
): Promise<number | undefined> {
  const { service, subject: queue, all = false, from, to: upTo, again = false, dryRun = false } = options;
  if ([sequences.length > 0, all, from !== undefined || upTo !== undefined].filter(Boolean).length !== 1)
    throw new UsageError('select entries with exactly one of: <sequence...>, --all, --from/--to');
  const progress = new Progress(io.stderr);
  const stop = new AbortController();
  let stopped: Promise<void> | undefined;
  const onProgress = (done: number, total: number): void => {
    // Until something is sent, a signal may end the process at once.
    stopped ??= io.untilStopped().then((signal) => stop.abort(signal));
    progress.show(done, total);
  };
  const request: DeadLetterActionRequest = {
    service,
    queue,
    all,
    from,
    upTo,
    dryRun,
    onProgress,
    signal: stop.signal,
    ...(sequences.length > 0 && { sequences }),
    ifDone: again ? 'repeat' : 'reject',
  };
  const result = await withQueue(options, io, (admin) => act(admin, request)).finally(() => progress.stop());
  printSteps(result, options, io);
  return stop.signal.aborted ? interruptedBy(String(stop.signal.reason)) : undefined;
}

function printSteps({ steps, remaining, warnings }: DeadLetterActionResult, options: SettleOptions, io: CliIo): void {
  const { json, dryRun = false } = options;
  printWarnings(io, warnings);
  if (json === true)
    printJson(io, { dryRun, steps: steps.map(({ queue, sequence, action, to }) => ({ queue, sequence, action, to })) });
  else {
    const hasSeveral = steps.some(({ queue }) => queue !== steps[0]?.queue);
    for (const step of steps) printLine(io.stdout, describeStep(step, hasSeveral, dryRun));
    printLine(io.stderr, describeTotal(steps, dryRun));
  }
  if (remaining > 0) printLine(io.stderr, `interrupted, with ${remaining} left`);
}

/** These commands do not need STAN's monitoring port, so they do not guess its address. */
function isUnmonitored(flags: ConnectionFlags): boolean {
  return !isJetStream(flags) && flags.monitoring === undefined;
}

function withQueue<T>(options: CommonOptions, io: CliIo, work: (admin: StanAdmin) => Promise<T>): Promise<T> {
  if (options.subject === undefined && options.service === undefined)
    throw new UsageError('name the dead letters with --service <name> or --subject <subject>');
  return withAdmin(options, io, work, isUnmonitored(options) ? { monitoring: undefined, mayCreateChannels: true } : {});
}
