import type { ChannelInfo, ChannelSource, SubscriptionFacts } from '../core/channel-info.js';
import type { Driver } from '../core/driver/driver.js';
import { inParallel } from '../core/in-parallel.js';
import { getServiceName } from '../core/channel-info.js';
import { isFromSubscription, parseDeadLetter, parseDoneMarker } from '../core/delivery/dead-letter.js';
import type { DeadLetter } from '../core/delivery/dead-letter.js';
import { queryFailingEvents } from '../core/failing-events.js';
import type { FailingEvent } from '../core/failing-events.js';
import { getDeliveryId } from '../core/inbox/gated-handler.js';
import { decodeHeaders } from '../core/payload/headers.js';
import { parseText } from '../core/options/parse-settings.js';
import type { RecordedEvent } from '../core/event-records.js';
import type { EventRecord } from './shared/event-store.js';
import { readEventStore } from './shared/event-store.js';
import type { DeadLetterEntry } from './dead-letters/dead-letter-entry.js';
import { toEntries } from './dead-letters/dead-letter-entry.js';
import { findDeadLetterChannels } from './dead-letters/find-dead-letter-channels.js';
import { printDelayedEvent } from './find-delayed.js';
import { isAcked } from './shared/is-acked.js';
import { printOutboxEvents } from './find-in-outbox.js';
import type { StoredMessage } from './shared/channel-reader.js';
import { readChannel, readMessages, readConcurrency } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import { CommandError, printLine, printMessage, UsageError } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import {
  addConnectionFlags,
  isJetStream,
  readChannels,
  createUnavailableReporter,
  withChannels,
} from './shared/connection.js';
import type { EventJson } from './shared/events.js';
import { requireChannel, toEventJson } from './shared/events.js';
import { createFieldMatcher, getField, toKey, toNumber } from './shared/payload-fields.js';
import { describeUnreadableEvents, formatPayload, isUnreadable, readPayload } from './shared/payload.js';
import { formatAge, printJson } from './shared/output.js';
import { exitCodes, createProgram, onRun, runProgram, toDuration, toSequence, toSubject } from './shared/program.js';

interface FindOptions extends ConnectionFlags {
  readonly id?: string;
  readonly sequence?: number;
  readonly where?: string;
  readonly since?: number;
  readonly deadLetters?: string;
  readonly database?: string;
  readonly schema: string;
  readonly entity: string;
  readonly json?: boolean;
}

/** Runs `nestjs-stan find`: shows an event and its state at each service. */
export function runFind(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(
    createProgram('find', 'Finds events and shows their state at each service.', io),
    io,
  )
    .argument('<channel>', 'the subject of the event', toSubject)
    .option('--id <id>', 'its id: the header, or the field "id" of the payload')
    .option('--sequence <number>', 'its sequence', toSequence)
    .option('--where <field=value>', 'a field of the payload, such as ticketId=42 or user.name=Ann')
    .option('--since <duration>', 'search only this recent period, such as 1h', toDuration)
    .option('--dead-letters <subject>', 'the dead-letter subject to check (default: all)')
    .option('--database <url>', 'also show the records of the event store in this Postgres or MongoDB', parseText)
    .option('--schema <name>', 'the schema of its tables, or the prefix of its collections', parseText, 'nestjs_stan')
    .option('--entity <key,version>', 'the payload fields that hold the entity key and version', 'id,version')
    .option('--json', 'print JSON');
  onRun(program, async (subject: string, options: FindOptions) => {
    const searched = { total: 0, unreadable: 0 };
    const matches = toPredicate(options, searched);
    return withChannels(options, io, async (channels, connect) => {
      const onUnavailable = createUnavailableReporter(io);
      const existing = await channels.channel(subject, onUnavailable);
      const hasEvents = existing !== undefined && existing.events > 0;
      const events = hasEvents ? await search((await connect()).driver, existing, options, matches) : [];
      // A waiting event is a finding. It is not 0, which scripts take to mean that the event is in its stream.
      if (events.length === 0 && (await printDelayedEvent(connect, subject, options, io))) return exitCodes.found;
      const matchesInOutbox = toPredicate(options, { total: 0, unreadable: 0 });
      if (events.length === 0 && (await printOutboxEvents(subject, options, matchesInOutbox, io)))
        return exitCodes.found;
      const channel = existing ?? (await requireChannel(channels, subject));
      const notSearched =
        searched.unreadable === 0
          ? undefined
          : `${describeUnreadableEvents(searched.unreadable, searched.total)} and could not be searched`;
      if (events.length === 0)
        throw new CommandError(
          notSearched === undefined
            ? `"${subject}" has no such event: it was never stored, or is gone`
            : `no readable event of "${subject}" matches: ${notSearched}; see them with peek or --sequence`,
        );
      if (notSearched !== undefined) printMessage(io.stderr, notSearched);
      const { driver } = await connect();
      const dead = await readDeadLetters(
        driver,
        await resolveDeadLetterChannels(channels, options, onUnavailable),
        subject,
      );
      const failing = await findFailing(driver, channel, events, options);
      const traces = events.map((event) => traceEvent(event, channel, dead, failing));
      const records = await readRecords(events, channel, options);
      const found = traces.map((trace, index): EventTrace =>
        records === undefined ? trace : { ...trace, eventStore: records[index] ?? [] },
      );
      if (options.json === true) printJson(io, found);
      else for (const [index, trace] of found.entries()) print(trace, events[index] as StoredMessage);
      return exitCodes.fine;
    });
  });
  return runProgram(program, argv, io);

  function print(trace: EventTrace, event: StoredMessage): void {
    const age = formatAge(io.now().getTime() - event.storedAt.getTime());
    printMessage(io.stdout, `${trace.subject} #${event.sequence}, stored ${trace.storedAt} (${age} ago)`);
    printMessage(io.stdout, `  ${formatPayload(event.data)}`);
    for (const { service, pattern, state } of trace.services)
      printMessage(io.stdout, `  ${service}: ${state}${pattern === undefined ? '' : ` (by ${pattern})`}`);
    for (const one of trace.deadLetters)
      printMessage(
        io.stdout,
        `  dead letter ${one.sequence} of ${one.channel}: ${one.service}, ${one.state}: ${one.cause}`,
      );
    for (const { service, state } of trace.eventStore ?? [])
      printMessage(io.stdout, `  event store: ${service}: ${state}`);
    if (trace.eventStore?.length === 0) printLine(io.stdout, '  event store: nothing about this event');
    if (trace.services.length === 0) printLine(io.stdout, '  no service reads this channel');
  }
}

/** The predicate counts the payloads that it searches in `searched`. */
function toPredicate(
  { id, sequence, where }: FindOptions,
  searched: { total: number; unreadable: number },
): (event: StoredMessage) => boolean {
  if ([id, sequence, where].filter((one) => one !== undefined).length !== 1)
    throw new UsageError('select the event with exactly one of: --id, --sequence, --where');
  if (sequence !== undefined) return (event) => event.sequence === sequence;
  const [, path = 'id', value = id] = /^([^=]+)=(.*)$/s.exec(where ?? '') ?? [];
  if (value === undefined) throw new UsageError(`--where takes field=value, got "${where ?? ''}"`);
  const matchesField = createFieldMatcher(value);
  return ({ data, headerText }) => {
    searched.total += 1;
    if (id !== undefined && decodeHeaders(headerText).get('id') === id) return true;
    const payload = readPayload(data);
    if (isUnreadable(payload)) searched.unreadable += 1;
    return payload.kind === 'json' && matchesField(getField(payload.value, path));
  };
}

function search(
  driver: Driver,
  { subject, firstSequence, lastSequence }: ChannelInfo,
  { sequence, since }: FindOptions,
  isWanted: (event: StoredMessage) => boolean,
): Promise<StoredMessage[]> {
  if (sequence === undefined)
    return readChannel(driver, subject, { isWanted, startAt: since === undefined ? 'first' : { agoMs: since } });
  if (sequence < firstSequence || sequence > lastSequence) return Promise.resolve([]);
  return readMessages(driver, subject, { startAt: { sequence }, isLast: () => true, isWanted });
}

/** Asks the running instances, but only about events that may be unacked, since waiting for replies takes a second. */
async function findFailing(
  driver: Driver,
  { subject, subscriptions }: ChannelInfo,
  events: readonly StoredMessage[],
  flags: FindOptions,
): Promise<FailingEvent[]> {
  const sequences = events
    .map(({ sequence }) => sequence)
    .filter((sequence) => subscriptions.some((one) => sequence <= one.lastSent && !isAcked(one, sequence)))
    .slice(0, maxQueriedEvents);
  if (sequences.length === 0) return [];
  return queryFailingEvents(driver, isJetStream(flags) ? '' : flags.cluster, { subject, sequences });
}

/** Keeps the query below the server's maximum payload. */
const maxQueriedEvents = 1_000;

interface FoundDeadLetter {
  readonly channel: string;
  readonly entry: DeadLetterEntry;
}

async function resolveDeadLetterChannels(
  channels: ChannelSource,
  { deadLetters }: FindOptions,
  onUnavailable: (what: string) => void,
): Promise<ChannelInfo[]> {
  if (deadLetters === undefined) return findDeadLetterChannels(await readChannels(channels, onUnavailable), /dead/i);
  return [await requireChannel(channels, deadLetters, () => undefined)];
}

async function readDeadLetters(
  driver: Driver,
  channels: readonly ChannelInfo[],
  subject: string,
): Promise<FoundDeadLetter[]> {
  const withEvents = channels.filter(({ events }) => events > 0);
  const isWanted = ({ data }: StoredMessage): boolean =>
    parseDeadLetter(data)?.subject === subject || parseDoneMarker(data) !== undefined;
  const found = await inParallel(withEvents, readConcurrency, async (channel) => {
    const entries = toEntries(await readChannel(driver, channel.subject, { isWanted }));
    return entries.map((entry) => ({ channel: channel.subject, entry }));
  });
  return found.flat();
}

/** Reads the event store's records for each event; `undefined` without `--database`. */
async function readRecords(
  events: readonly StoredMessage[],
  { subject, subscriptions }: ChannelInfo,
  { database, schema, entity }: FindOptions,
): Promise<EventRecord[][] | undefined> {
  if (database === undefined) return undefined;
  const [keyPath = '', versionPath = ''] = entity.split(',');
  const services = [...new Set(subscriptions.map(getServiceName))];
  const wanted = events.map((event): RecordedEvent => {
    const { headers, data } = toEventJson(event);
    const key = toKey(getField(data, keyPath));
    const version = toNumber(getField(data, versionPath));
    const ids = [headers['id'], toKey(getField(data, 'id')), getDeliveryId({ ...event, subject })];
    return {
      subject,
      sequence: event.sequence,
      services,
      ids: ids.filter((id) => id !== undefined),
      ...(key !== undefined && version !== undefined && { entity: { key, version } }),
    };
  });
  return readEventStore({ url: database, schema }, wanted);
}

interface EventTrace extends EventJson {
  readonly subject: string;
  readonly services: readonly { readonly service: string; readonly pattern?: string; readonly state: string }[];
  readonly deadLetters: readonly {
    readonly channel: string;
    readonly sequence: number;
    readonly service: string;
    readonly state: string;
    readonly cause: string;
  }[];
  /** Only with `--database`. */
  readonly eventStore?: readonly EventRecord[];
}

function traceEvent(
  event: StoredMessage,
  channel: ChannelInfo,
  dead: readonly FoundDeadLetter[],
  failing: readonly FailingEvent[],
): EventTrace {
  const deadLetters = dead.flatMap(({ channel: name, entry: { sequence, deadLetter, done } }) =>
    deadLetter?.sequence !== event.sequence
      ? []
      : [
          {
            channel: name,
            sequence,
            service: deadLetter.service,
            state: done?.action ?? 'open',
            cause: `${deadLetter.error.name}: ${deadLetter.error.message}`,
          },
        ],
  );
  const services = channel.subscriptions.map((one) => {
    const hasGivenUp = dead.some(
      ({ entry: { deadLetter } }) => deadLetter?.sequence === event.sequence && isFrom(deadLetter, one),
    );
    const state = hasGivenUp ? 'gave up on it' : stateAt(one, event.sequence, failing);
    return { service: getServiceName(one), ...(one.pattern !== undefined && { pattern: one.pattern }), state };
  });
  return { subject: channel.subject, ...toEventJson(event), services, deadLetters };
}

/** A service may have several handlers for a subject. Dead letters of earlier releases name only the service. */
function isFrom(deadLetter: DeadLetter, one: SubscriptionFacts): boolean {
  if (deadLetter.service !== getServiceName(one)) return false;
  const { subscription } = deadLetter;
  return subscription === undefined || (isFromSubscription(deadLetter, one) && subscription.pattern === one.pattern);
}

/**
 * The broker reports the last sequence sent and the number of unacked events. STAN does not report which are unacked.
 */
function stateAt(subscription: SubscriptionFacts, sequence: number, failing: readonly FailingEvent[]): string {
  const { lastSent, unacked, isOffline, subject, pattern = subject } = subscription;
  if (sequence > lastSent) return `not sent yet: it is at ${lastSent}${isOffline ? ', and offline' : ''}`;
  if (isAcked(subscription, sequence)) return 'handled';
  const service = getServiceName(subscription);
  const found = failing.find(
    (one) => one.sequence === sequence && one.service === service && (one.pattern ?? one.subject) === pattern,
  );
  if (found !== undefined) return `failing, ${found.deliveries} deliveries so far: ${found.error}`;
  return `sent; handled, or one of the ${unacked} that it has not acked`;
}
