import type { VNode } from 'preact';
import type { ScheduleItem } from '../../admin/api/schedules.js';
import { Table, Tag } from './components.js';
import { formatAge, formatTime, getAgeMs } from './format.js';
import { Payload } from './payload.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

/** The schedules that services have saved in their outboxes. */
export function OutboxSchedules({ items }: { items: readonly ScheduleItem[] }): VNode | null {
  const { info } = useSession();
  if (items.length === 0) return null;
  const columns = ['Service', 'Subject', 'Schedule id', 'Next run', ...(info.readOnly ? [] : ['_Actions'])];
  return (
    <Table label="Table of outbox schedules" columns={columns}>
      {items.map((item) => (
        <Row item={item} key={`${item.service} ${item.subject} ${item.id ?? ''}`} />
      ))}
    </Table>
  );
}

function Row({ item }: { item: ScheduleItem }): VNode {
  const { info, confirm } = useSession();
  const { service, subject, id = '', expression, timeZone, state, nextDueAt = '', payload } = item;
  const leftMs = -getAgeMs(nextDueAt);
  const action: Action = {
    title: `Run ${id} now?`,
    content: (
      <p>
        {service} publishes an extra occurrence to {subject}. The schedule does not change.
      </p>
    ),
    confirmLabel: 'Run',
    route: 'schedules/run',
    body: () => ({ service, subject, id }),
    describeResult: () => `A run of ${id} was added to the outbox.`,
  };
  return (
    <tr>
      <th scope="row">{service}</th>
      <td>
        <span class="mono subject">{subject}</span>
        <div class="dim small">
          {expression} ({timeZone})
        </div>
      </td>
      <td class="wrap line" data-label="Schedule id">
        <details>
          <summary class="mono">{id}</summary>
          {payload !== undefined && <Payload payload={payload} />}
        </details>
      </td>
      <td data-label="Next run">
        {formatTime(nextDueAt)} <span class="dim small">{leftMs < 1_000 ? 'due' : `in ${formatAge(leftMs)}`}</span>{' '}
        {state === 'stopped' && <Tag tone="warning">No relay</Tag>}
      </td>
      {!info.readOnly && (
        <td class="num">
          <button class="quiet" aria-label={`Run now: ${subject} ${id}`} onClick={() => confirm(action)}>
            Run now…
          </button>
        </td>
      )}
    </tr>
  );
}
