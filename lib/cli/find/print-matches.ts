import type {
  EventAtService,
  EventDeadLetter,
  EventPage,
  EventRecord,
  FoundEvent,
  OutboxItem,
} from '../../admin/index.js';
import { formatTime } from '../../admin/shared/format.js';
import { formatPayload } from '../../admin/shared/payload.js';
import {
  formatAge,
  formatCopy,
  formatDeliveries,
  formatCount,
  formatGroup,
  skipReasons,
} from '../../core/util/format.js';
import type { CliIo } from '../shared/cli-io.js';
import { printMessage } from '../shared/cli-io.js';
import { toPayloadJson } from '../shared/events.js';

/** Stored events come first. Scripts rely on the sentences in `state`. */
export function toMatchesJson({ items, outbox, delayed, deadLetters = [] }: EventPage): object[] {
  const unpublished = { services: [], deadLetters: [] };
  return [
    ...items.map(toFoundJson),
    ...outbox.map((item) => ({ subject: item.subject, id: item.id, outbox: item, ...unpublished })),
    ...delayed.map(({ subject, id, dueAt }) => ({ subject, id, dueAt, ...unpublished })),
    ...deadLetters.map((one) => ({
      subject: one.subject,
      sequence: one.eventSequence,
      services: [],
      deadLetters: [toDeadLetterJson(one)],
    })),
  ];
}

function toFoundJson(event: FoundEvent): object {
  const { subject, sequence, storedAt, headers, services, deadLetters, records } = event;
  return {
    subject,
    sequence,
    storedAt,
    headers,
    ...toPayloadJson(getBytes(event)),
    services: services.map((one) => ({
      service: one.service,
      owner: one.owner,
      pattern: one.pattern,
      state: describeState(one),
      mayPredateSubscription: one.mayPredateSubscription,
    })),
    deadLetters: deadLetters.map(toDeadLetterJson),
    eventStore: records?.map((record) => ({ service: record.service, state: describeRecord(record) })),
  };
}

function toDeadLetterJson(one: EventDeadLetter): object {
  return {
    channel: one.queue,
    sequence: one.sequence,
    service: one.service,
    state: one.state,
    cause: `${one.error.name}: ${one.error.message}`,
    rootCause: one.error.cause,
  };
}

export function printMatches({ items, outbox, delayed, deadLetters = [] }: EventPage, io: CliIo): void {
  const now = io.now().getTime();
  const lines = [
    ...items.flatMap((event) => describeEvent(event, now)),
    ...outbox.map((one) => `${one.subject} "${one.id}" is in the outbox of ${one.service}: ${describeWait(one, now)}`),
    ...delayed.map((one) => `${one.subject} "${one.id}" is delayed: it will be published at ${one.dueAt}`),
    ...deadLetters.flatMap((one) => [
      `${one.subject} #${one.eventSequence} has expired`,
      `  ${describeDeadLetter(one)}`,
    ]),
  ];
  for (const line of lines) printMessage(io.stdout, line);
}

function describeEvent(event: FoundEvent, now: number): string[] {
  const { subject, sequence, storedAt, services, deadLetters, records } = event;
  const details = [
    formatPayload(getBytes(event)),
    ...services.map(describeService),
    ...deadLetters.map(describeDeadLetter),
    ...(records ?? []).map(formatRecord),
    ...(records?.length === 0 ? ['event store: nothing about this event'] : []),
    ...(services.length === 0 ? ['no service reads this channel'] : []),
  ];
  const age = formatAge(now - Date.parse(storedAt));
  return [
    `${subject} #${sequence}, stored ${formatTime(storedAt)} (${age} ago)`,
    ...details.map((line) => `  ${line}`),
  ];
}

function getBytes({ payload: { text, encoding } }: FoundEvent): Buffer {
  return Buffer.from(text, encoding === 'base64' ? 'base64' : 'utf8');
}

function describeService(at: EventAtService): string {
  const pattern = at.pattern === undefined ? '' : ` (by ${at.pattern})`;
  const caveat =
    at.mayPredateSubscription === true
      ? ', unless its subscription started after this event (the server does not record that)'
      : '';
  // An ack is no proof of success: a parked event is acked too, and may be skipped later.
  const state = at.state === 'handled' ? 'acked' : describeState(at);
  return `${formatGroup(at)}: ${state}${pattern}${caveat}`;
}

function describeState({ state, lastSent, unacked, offline, pause, skipped, copy, failure }: EventAtService): string {
  if (copy !== undefined) return `replayed ${formatCopy(copy)}`;
  switch (state) {
    case 'not-sent':
      if (pause !== undefined) return `waiting: it is paused${pause.by === undefined ? '' : ` by ${pause.by}`}`;
      return `not sent yet: it is at ${lastSent}${offline ? ', and offline' : ''}`;
    case 'never-sent':
      return 'never sent: its subscription started after this event';
    case 'sent':
      return `sent; handled, or one of the ${unacked} that it has not acked`;
    case 'failing':
      return `failing, ${formatDeliveries(failure?.deliveries ?? 0)}: ${failure?.error ?? ''}`;
    case 'acked':
      return 'acked; handled or dead-lettered, since not all dead letters could be read';
    case 'handled':
      return 'handled';
    case 'dead-lettered':
      return 'gave up on it';
    case 'replayed':
      return 'replayed; not known to be handled yet';
    case 'handled-after-replay':
      return skipped === undefined
        ? 'handled after a replay'
        : `replayed, and acked without a run: ${skipReasons[skipped]}`;
  }
}

function describeDeadLetter({ queue, sequence, service, state, error }: EventDeadLetter): string {
  const cause = error.cause === undefined ? '' : `; caused by ${error.cause}`;
  return `dead letter ${sequence} of ${queue}: ${service}, ${state}: ${error.name}: ${error.message}${cause}`;
}

/** A skip advances the stored version too, and leaves no record. */
function formatRecord(record: EventRecord): string {
  const state =
    record.kind === 'version' && record.storedVersion >= record.version
      ? `version ${record.version} was applied or skipped: ${record.stream} ${record.key} is at ${record.storedVersion}`
      : describeRecord(record);
  return `event store: ${record.service}: ${state}`;
}

function describeRecord(record: EventRecord): string {
  if (record.kind === 'inbox') return `handled ${record.handledAt}, recorded as ${record.id}`;
  const { version } = record;
  const name = `${record.stream} ${record.key}`;
  if (record.kind === 'parked') {
    const failed =
      record.attempts === 0 ? '' : `; failed ${formatCount(record.attempts, 'time')}: ${record.error ?? ''}`;
    return `parked since ${record.since}, as version ${version} of ${name}${failed}`;
  }
  const { storedVersion: stored } = record;
  if (stored === version) return `handled as version ${stored} of ${name}`;
  // A later stored version does not prove that this one ran: mode "latest" skips late events.
  return `version ${version} ${stored > version ? 'is counted' : 'is not handled yet'}: ${name} is at ${stored}`;
}

function describeWait({ state, dueAt, waitingSince = '', error = '' }: OutboxItem, now: number): string {
  if (dueAt !== undefined) return `delayed until ${dueAt}`;
  return `${state} for ${formatAge(now - Date.parse(waitingSince))}${state === 'refused' ? `: ${error}` : ''}`;
}
