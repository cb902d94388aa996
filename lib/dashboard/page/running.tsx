import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { RunningEvent } from '../../admin/api/activity.js';
import type { Page } from '../../admin/api/common.js';
import type { ServiceLag } from '../../admin/api/overview.js';
import { covers } from '../../core/options/subject-patterns.js';
import { Card, Table, Tag } from './components.js';
import { formatAge, formatGroup, formatNumber, getAgeMs } from './format.js';
import { href } from './location.js';
import { ServiceName } from './service-name.js';
import { useSession } from './session.js';
import type { Action } from './session.js';
import { useResource } from './use-resource.js';
import { useStableOrder } from './use-stable-order.js';

const maxShown = 5;

/** Shows nothing while no run takes long. All viewers send the same request, so that they share its result. */
export function RunningEvents({ of }: { of?: Pick<ServiceLag, 'service' | 'subject'> }): VNode | null {
  const { info } = useSession();
  const { items = [], next } = useResource<Page<RunningEvent>>('running', { limit: 200 }).data ?? {};
  const [isExpanded, setExpanded] = useState(false);
  const table = useRef<HTMLDivElement>(null);
  const runs = useStableOrder(table, items, toKey).filter(
    ({ service, subject }) => of === undefined || (service === of.service && covers(of.subject, subject)),
  );
  if (runs.length === 0) return null;
  const columns = ['Service', 'Event', 'Handler', 'Instance', '>Running for', ...(info.readOnly ? [] : ['_Actions'])];
  return (
    <Card title="Running events" hint={`for more than 3 s, ${next === undefined ? 'longest first' : 'the longest'}`}>
      <div ref={table}>
        <Table label="Table of running events" columns={columns}>
          {(isExpanded ? runs : runs.slice(0, maxShown)).map((run) => (
            <Row run={run} key={toKey(run)} />
          ))}
        </Table>
      </div>
      {runs.length > maxShown && (
        <div class="foot">
          <button class="quiet" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            {isExpanded ? 'Hide' : 'Show'} {formatNumber(runs.length - maxShown)} more
          </button>
        </div>
      )}
    </Card>
  );
}

const toKey = (run: RunningEvent): string => [run.clientId, run.handler, run.subject, run.sequence].join();

function Row({ run }: { run: RunningEvent }): VNode {
  const { info, confirm } = useSession();
  const { subject, sequence, key, handler, clientId, startedAt, canCancel, cancelledBy } = run;
  return (
    <tr>
      <th scope="row">
        <ServiceName of={run} />
      </th>
      <td>
        <a class="mono subject" href={href('find', { subject, sequence })}>
          {subject} #{sequence}
        </a>
        {key !== undefined && <code class="dim"> {key.slice(0, 40)}</code>}{' '}
        {cancelledBy !== undefined && <Tag tone="warning">Cancelled by {cancelledBy}</Tag>}
      </td>
      <td class="mono optional">{handler}</td>
      <td class="cut id line" data-label="Instance" title={clientId}>
        {clientId}
      </td>
      <td class="num" data-label="Running for">
        {formatAge(getAgeMs(startedAt))}
      </td>
      {!info.readOnly && (
        <td class="num">
          {canCancel && cancelledBy === undefined && (
            <button
              class="quiet"
              aria-label={`Cancel ${subject} ${sequence}`}
              onClick={() => confirm(createCancelAction(run))}
            >
              Cancel…
            </button>
          )}
        </td>
      )}
    </tr>
  );
}

function createCancelAction(run: RunningEvent): Action {
  const { subject, sequence } = run;
  const service = formatGroup(run);
  return {
    title: `Cancel event ${sequence} of ${subject} in ${service}?`,
    content: (
      <p>
        The handler's <code>signal</code> is aborted, and the event becomes a dead letter, which you can replay. A
        handler that ignores its signal keeps running, and may still succeed.
      </p>
    ),
    confirmLabel: 'Cancel the event',
    dismissLabel: 'Keep running',
    isDestructive: true,
    route: 'running/cancel',
    body: () => ({ service, subject, sequence }),
    describeResult: () => `${service} was asked to cancel event ${sequence}.`,
  };
}
