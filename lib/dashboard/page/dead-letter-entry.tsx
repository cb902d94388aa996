import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { DeadLetterDetails, DeadLetterSummary } from '../../admin/api/dead-letters.js';
import { CopyLink, Loaded, Tag, TraceLink } from './components.js';
import { createDropAction, createEditAction, createReplayAction, selectEntries } from './dead-letter-actions.js';
import { capitalize, formatError, formatTime } from './format.js';
import { href } from './location.js';
import { EventHeaders, isEditable, Payload, Stack } from './payload.js';
import type { Queue } from './queue.js';
import { useSession } from './session.js';
import type { Resource } from './use-resource.js';

interface DeadLetterEntryProps {
  queue: Queue;
  entry: Resource<DeadLetterDetails>;
  /** Whether the user asked for this entry, in which case it is scrolled into view. */
  isLinked: boolean;
}

export function DeadLetterEntry({ queue, entry, isLinked }: DeadLetterEntryProps): VNode {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (isLinked && entry.data !== undefined) element.current?.scrollIntoView({ block: 'nearest' });
  }, [isLinked, entry.data?.sequence]);
  return (
    <div class="entry" ref={element}>
      <Loaded resource={entry} name="The dead letter">
        {(details) => <Details queue={queue} entry={details} />}
      </Loaded>
    </div>
  );
}

function Details({ queue, entry }: { queue: Queue; entry: DeadLetterDetails }): VNode {
  const { info } = useSession();
  const { sequence, done, payload, editedPayload, headers, stack, error, subject, eventSequence, traceUrl } = entry;
  return (
    <>
      <div class="head row">
        <h2 class="grow title">Dead letter {sequence}</h2>
        {done === undefined ? (
          !info.readOnly && <Buttons queue={queue} entry={entry} />
        ) : (
          <p class="small">
            <StateTag entry={entry} /> by {done.by} at {formatTime(done.at)}
          </p>
        )}
      </div>
      <div class="detail pad">
        <div class="stack">
          {editedPayload !== undefined && <Payload payload={editedPayload} title="Edited payload, as it was sent" />}
          <Payload payload={payload} title={entry.isEdited ? 'Original payload' : `Payload of ${sequence}`} />
          <EventHeaders headers={headers} />
        </div>
        <Stack stack={stack ?? formatError(error)} />
      </div>
      <div class="foot row small">
        <span class="grow title">
          {subject !== '' && (
            <a href={href('find', { subject, sequence: eventSequence, deadLetter: sequence })}>
              What did the other services do with this event?
            </a>
          )}
        </span>
        <TraceLink url={traceUrl} />
        <CopyLink to={href('dead-letters', { ...queue, in: entry.queue, sequence })} />
      </div>
    </>
  );
}

function Buttons({ queue, entry }: { queue: Queue; entry: DeadLetterDetails }): VNode {
  const { confirm, overview } = useSession();
  const selection = selectEntries([entry]);
  // An unreadable entry has no subject.
  const canEdit = entry.subject !== '' && isEditable(entry.payload);
  return (
    <div class="row">
      <button onClick={() => confirm(createReplayAction(queue, selection, overview.data))}>Replay one…</button>
      {canEdit && (
        <button onClick={() => confirm(createEditAction(queue, entry, overview.data))}>Edit and replay…</button>
      )}
      <button onClick={() => confirm(createDropAction(queue, selection))}>Drop one…</button>
    </div>
  );
}

export function StateTag({ entry: { state, isEdited } }: { entry: DeadLetterSummary }): VNode {
  const tone = ({ open: 'error', replayed: 'ok', dropped: 'info' } as const)[state];
  return <Tag tone={tone}>{isEdited ? 'Edited and replayed' : capitalize(state)}</Tag>;
}
