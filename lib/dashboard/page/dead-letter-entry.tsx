import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { DeadLetterDetails, DeadLetterState } from '../../admin/api/dead-letters.js';
import { CopyLink, Loaded, Tag, TraceLink } from './components.js';
import { capitalize, formatError, formatTime } from './format.js';
import { href } from './location.js';
import { EventHeaders, Payload, Stack } from './payload.js';
import type { Queue } from './queue.js';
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
        {({ sequence, state, done, payload, headers, stack, error, subject, eventSequence, traceUrl }) => (
          <>
            {done !== undefined && (
              <p class="head row small">
                <StateTag state={state} /> by {done.by} at {formatTime(done.at)}
              </p>
            )}
            <div class="detail pad">
              <div class="stack">
                <Payload payload={payload} title={`Payload of ${sequence}`} />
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
              <CopyLink to={href('dead-letters', { ...queue, in: entry.data?.queue, sequence })} />
            </div>
          </>
        )}
      </Loaded>
    </div>
  );
}

export function StateTag({ state }: { state: DeadLetterState }): VNode {
  return <Tag tone={({ open: 'error', replayed: 'ok', dropped: 'info' } as const)[state]}>{capitalize(state)}</Tag>;
}
