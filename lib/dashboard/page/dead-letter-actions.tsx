import type { VNode } from 'preact';
import type {
  DeadLetterActionRequest,
  DeadLetterDetails,
  DeadLetterGroup,
  DeadLetterSummary,
} from '../../admin/api/dead-letters.js';
import type { Overview } from '../../admin/api/overview.js';
import { formatAgo, formatCount, formatError, formatGroup, formatList, formatNumber, getAgeMs } from './format.js';
import { formatPayload, redacted, restoreLineEnds } from './payload.js';
import { getQueueName } from './queue.js';
import type { Queue } from './queue.js';
import type { Action } from './session.js';

/** The dead letters that an action applies to. */
interface Selection {
  readonly count: number;
  readonly parameters: Queue & Pick<DeadLetterActionRequest, 'sequences' | 'group' | 'upTo'>;
  readonly description: string;
  readonly handlers: readonly string[];
  readonly subjects: readonly string[];
  /** When the error last occurred. */
  readonly lastAt?: string;
}

export function selectGroup(group: DeadLetterGroup): Selection {
  const { id, queue, open, lastSequence, error, handler, subject, lastAt } = group;
  return {
    count: open,
    parameters: { queue, group: id, upTo: lastSequence },
    description: `${formatError(error).slice(0, 200)}\nUp to dead letter ${lastSequence}. Later ones stay open.`,
    handlers: [handler],
    subjects: [subject],
    lastAt,
  };
}

/** The entries must be of one queue. */
export function selectEntries(entries: readonly DeadLetterSummary[]): Selection {
  const sequences = entries.map(({ sequence }) => sequence).sort((a, b) => a - b);
  return {
    count: entries.length,
    parameters: { queue: entries[0]?.queue, sequences },
    description: `Dead ${entries.length === 1 ? 'letter' : 'letters'} ${formatList(sequences.map(String))}.`,
    handlers: [...new Set(entries.map(({ handler }) => handler))],
    subjects: [...new Set(entries.map(({ subject }) => subject))],
  };
}

const recentMs = 60_000;
const noEffectReason = 'The selected dead letters were already replayed or dropped, or have expired.';

export function createReplayAction(queue: Queue, selection: Selection, overview: Overview | undefined): Action {
  const { count, parameters, description, handlers, subjects, lastAt } = selection;
  const subscriptions = overview?.subscriptions.filter(({ subject }) => subjects.includes(subject)) ?? [];
  const readers = [...new Set(subscriptions.map(formatGroup))].sort();
  return {
    title: `Replay ${formatCount(count, 'dead letter')} of ${getQueueName(queue)}?`,
    content: (
      <>
        <p class="dim small lines">{description}</p>
        {lastAt !== undefined && getAgeMs(lastAt) < recentMs && (
          <p class="note warning small">
            This error last occurred {formatAgo(lastAt)}, so the cause may not be fixed yet.
          </p>
        )}
        <Target value="handler" title="Only to the handler that failed">
          {`${handlers.length === 1 && handlers[0] ? handlers[0] : 'Each handler'} runs again. No other service sees the events.`}
        </Target>
        <Target value="subject" title="To the subject, as new events">
          {`Every subscriber gets them again${readers.length === 0 ? '' : `, including ${formatList(readers)}`}.`}
        </Target>
      </>
    ),
    confirmLabel: `Replay ${formatNumber(count)}`,
    route: 'dead-letters/replay',
    body: (form) => ({ ...queue, ...parameters, target: form.get('target') }),
    describeResult: (done) => `Replayed ${formatCount(done, 'dead letter')}.`,
    noEffectReason,
    getOutcomeQuery: (form, last) =>
      form.get('target') === 'handler' && last > 0
        ? { ...queue, ...parameters, sequences: parameters.sequences?.join(' '), last }
        : undefined,
  };
}

export function createEditAction(queue: Queue, entry: DeadLetterDetails, overview: Overview | undefined): Action {
  const replay = createReplayAction(
    queue,
    { ...selectEntries([entry]), description: formatError(entry.error).slice(0, 200) },
    overview,
  );
  const text = formatPayload(entry.payload);
  return {
    ...replay,
    title: `Edit and replay dead letter ${entry.sequence} of ${getQueueName(queue)}?`,
    content: (
      <>
        <label>
          Payload
          <textarea name="payload" class="mono" rows={12} spellcheck={false} defaultValue={text} />
        </label>
        {text.includes(redacted) && (
          <p class="dim small">
            A field with <code>{redacted}</code> keeps its stored value unless you replace it.
          </p>
        )}
        {replay.content}
      </>
    ),
    confirmLabel: 'Replay edited',
    body: (form) => ({ ...replay.body(form), payload: restoreLineEnds(form.get('payload') as string, entry.payload) }),
  };
}

function Target({ value, title, children }: { value: string; title: string; children: string }): VNode {
  return (
    <label class="choice">
      <input type="radio" name="target" value={value} defaultChecked={value === 'handler'} />
      <span>
        <b class="block">{title}</b>
        {children}
      </span>
    </label>
  );
}

export function createDropAction(queue: Queue, { count, parameters, description }: Selection): Action {
  return {
    title: `Drop ${formatCount(count, 'dead letter')} of ${getQueueName(queue)}?`,
    content: (
      <>
        <p class="dim small lines">{description}</p>
        <p>
          The service will not handle {count === 1 ? 'this event' : 'these events'}. Dropped dead letters stay readable
          under the state “Dropped”.
        </p>
      </>
    ),
    confirmLabel: `Drop ${formatNumber(count)}`,
    isDestructive: true,
    route: 'dead-letters/drop',
    body: () => ({ ...queue, ...parameters }),
    describeResult: (done) => `Dropped ${formatCount(done, 'dead letter')}.`,
    noEffectReason,
  };
}
