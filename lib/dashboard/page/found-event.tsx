import type { VNode } from 'preact';
import type { EventAtService, EventRecord, FoundEvent } from '../../admin/api/events.js';
import { CopyLink, Empty, Table, Tag, TraceLink } from './components.js';
import type { Tone } from './components.js';
import {
  capitalize,
  formatAgo,
  formatBytes,
  formatCopy,
  formatCount,
  formatDeliveries,
  formatError,
  formatTime,
  skipReasons,
} from './format.js';
import { href } from './location.js';
import { EventHeaders, Payload } from './payload.js';
import { createGiveUpAction, describeRetry } from './retries.js';
import { ServiceName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

export function FoundEventCard({ event }: { event: FoundEvent }): VNode {
  const { subject, sequence, storedAt, payload, headers } = event;
  // STAN lists queue groups in random order.
  const services = event.services.toSorted((a, b) => a.service.localeCompare(b.service));
  return (
    <article class="card">
      <div class="head row">
        <h2>
          <code>{subject}</code> #{sequence}
        </h2>
        <span class="grow title dim small">
          stored at {formatTime(storedAt)}, {formatAgo(storedAt)} · {formatBytes(payload.bytes)}
        </span>
        <TraceLink url={event.traceUrl} />
        <CopyLink to={href('find', { subject, sequence })} />
      </div>
      <div class="trace">
        {services.length === 0 ? (
          <Empty title="No subscriptions of this subject are known" />
        ) : (
          <Table
            label={`Services of event ${sequence} of ${subject}`}
            columns={['Service', 'State', 'Details', '_Actions']}
          >
            {services.map((at, index) => (
              <ServiceRow event={event} at={at} key={index} />
            ))}
          </Table>
        )}
        <div class="pad stack">
          <Payload payload={payload} />
          <EventHeaders headers={headers} />
        </div>
      </div>
    </article>
  );
}

function ServiceRow({ event, at }: { event: FoundEvent; at: EventAtService }): VNode {
  const { service } = at;
  const deadLetter = event.deadLetters.findLast((entry) => entry.service === service);
  const [tone, label, details] = describeState(event, at, deadLetter);
  return (
    <tr>
      <th scope="row">
        <ServiceName of={at} />
      </th>
      <td>
        <Tag tone={tone}>{label}</Tag>
      </td>
      <td class="wrap small">
        <span class="clamp">
          {details}
          {at.pause === undefined ? at.offline && ' The service is offline.' : ` ${describePause(at.pause)}`}
        </span>
      </td>
      <td class="num">
        {deadLetter !== undefined && (
          <a
            class="button quiet"
            href={href('dead-letters', { service, queue: deadLetter.queue, sequence: deadLetter.sequence })}
          >
            Open {deadLetter.sequence}
          </a>
        )}
        {at.copy !== undefined && (
          <a class="button quiet" href={href('find', { subject: event.subject, sequence: at.copy.sequence })}>
            Open copy
          </a>
        )}
        {at.state === 'failing' && (
          <FailingEventActions
            service={service}
            subject={event.subject}
            sequence={event.sequence}
            canRetry={at.canRetry}
          />
        )}
      </td>
    </tr>
  );
}

function describePause({ by, until }: NonNullable<EventAtService['pause']>): string {
  const end = until === undefined ? '' : ` until ${formatTime(until, 'minutes')}`;
  return `Paused${by === undefined ? '' : ` by ${by}`}${end}.`;
}

type Description = readonly [Tone, label: string, details: string];

export function describeState(
  { sequence, records = [] }: FoundEvent,
  { service, state, lastSent, unacked, pause, skipped, copy, failure, mayPredateSubscription }: EventAtService,
  deadLetter: FoundEvent['deadLetters'][number] | undefined,
): Description {
  const error = deadLetter === undefined ? '' : formatError(deadLetter.error);
  // Versions are looked up by key in all streams of the service, so they cannot prove that an unacked event was applied.
  const own = records.filter((record) => record.service === service && (state !== 'sent' || record.kind !== 'version'));
  const [recorded] = own.flatMap((record) => describeRecord(record));
  const caveat =
    mayPredateSubscription === true
      ? ' If the subscription started after this event, it was never sent; the broker does not record that.'
      : '';
  const replayed = deadLetter?.isEdited === true ? 'replayed with an edited payload' : 'replayed';
  if (copy !== undefined) {
    const details = `Its dead letter was ${replayed} ${formatCopy(copy)}.`;
    if (state === 'replayed') return [copy.state === 'dead-lettered' ? 'warning' : 'waiting', 'Replayed', details];
    const [tone, label, more] = recorded ?? ['info', 'Acked', ''];
    return [tone, label, `${details} ${more}`];
  }
  switch (state) {
    case 'not-sent':
      if (pause !== undefined) return ['paused', 'Waiting', 'It runs when the subscription is resumed.'];
      return ['waiting', 'Not sent yet', `The subscription is at #${lastSent}, and this is #${sequence}.`];
    case 'never-sent':
      return ['info', 'Never sent', 'The subscription started after this event.'];
    case 'failing':
      return [
        'warning',
        'Failing',
        `${capitalize(formatDeliveries(failure?.deliveries ?? 1))}. ${failure?.error ?? ''}`,
      ];
    case 'dead-lettered':
      return deadLetter?.state === 'dropped' ? ['info', 'Dropped', error] : ['error', 'Dead letter', error];
    case 'replayed':
      return ['waiting', 'Replayed', `The replay is not known to be acked yet. The first attempt failed with ${error}`];
    case 'handled-after-replay':
      return skipped === undefined
        ? ['ok', 'Handled', `Its dead letter was ${replayed} and acked.`]
        : ['info', 'Acked', `Its dead letter was ${replayed}, and acked without a run: ${skipReasons[skipped]}.`];
    case 'sent':
      return (
        recorded ?? [
          'waiting',
          'Sent',
          `Handled, or among the ${formatCount(unacked, 'unacked event')} of the service.${caveat}`,
        ]
      );
    case 'acked':
      return ['warning', 'Unknown', `Handled or dead-lettered: not all dead letters could be read.${caveat}`];
    case 'handled':
      // An ack is no proof of success: a parked event is acked too, and may be skipped later.
      return recorded ?? ['info', 'Acked', `Acked to the broker.${caveat}`];
  }
}

/** The event store knows more than the broker: a parked event is acked too. */
function describeRecord(record: EventRecord): Description[] {
  if (record.kind === 'inbox')
    return [['ok', 'Applied', `Recorded in its event store at ${formatTime(record.handledAt)}.`]];
  const entity = `${record.stream} ${record.key}`;
  if (record.kind === 'parked')
    return [
      [
        'warning',
        'Parked',
        `Version ${record.version} of ${entity}, since ${formatTime(record.since)}. ${record.error ?? ''}`,
      ],
    ];
  // The version does not prove that this event ran: it may be another entity's, and a skip leaves no record.
  return record.storedVersion >= record.version
    ? [['info', 'Acked', `${entity} is at version ${record.storedVersion}, so this version was applied or skipped.`]]
    : [];
}

interface FailingEventProps {
  service: string;
  subject: string;
  sequence: number;
  canRetry: boolean | undefined;
  canDeadLetter?: boolean;
}

export function FailingEventActions(event: FailingEventProps): VNode | null {
  const { info, confirm, run } = useSession();
  if (info.readOnly) return null;
  const { service, subject, sequence, canRetry = false, canDeadLetter = true } = event;
  const retry = (): void => run('retries/retry', { service, subject, sequences: [sequence] }, describeRetry);
  // `dead-letters/add` would take effect only when the backoff ends.
  const deadLetter = (): void => confirm(canRetry ? createGiveUpAction(event) : createAddAction(event));
  return (
    <>
      {canRetry && (
        <button class="quiet" aria-label={`Retry event ${sequence}`} onClick={retry}>
          Retry
        </button>
      )}
      {canDeadLetter && (
        <button class="quiet" aria-label={`Dead-letter event ${sequence}`} onClick={deadLetter}>
          Dead-letter…
        </button>
      )}
    </>
  );
}

function createAddAction({ service, subject, sequence }: FailingEventProps): Action {
  return {
    title: `Dead-letter 1 event at ${service}?`,
    content: (
      <p>
        At the next delivery of <code>{subject}</code> #{sequence}, {service} moves it to its dead letters without
        running the handler, and continues with later events. You can replay it from there.
      </p>
    ),
    confirmLabel: 'Dead-letter 1',
    route: 'dead-letters/add',
    body: () => ({ service, subject, sequences: [sequence] }),
    describeResult: () => `${service} will dead-letter the event at its next delivery.`,
  };
}
