import type { VNode } from 'preact';
import type { ScheduleItem } from '../../admin/api/schedules.js';
import { formatSchedule } from '../../core/util/format.js';
import { Table, Tag } from './components.js';
import { formatAge, formatCount, formatTime, getAgeMs } from './format.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { Payload } from './payload.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

/** The schedules that services have saved in their outboxes. */
export function OutboxSchedules({
  items,
  filters,
}: {
  items: readonly ScheduleItem[];
  filters: Filters;
}): VNode | null {
  const { info, confirm } = useSession();
  if (items.length === 0) return null;
  const { service, subject, id } = filters;
  const columns = ['Service', 'Subject', 'Schedule id', 'Next run', '_Actions'];
  return (
    <section aria-labelledby="outbox-schedules">
      <div class="head row">
        <h2 id="outbox-schedules">Outbox schedules</h2>
        <span class="grow dim small">saved by a service, such as one for each customer</span>
        {!info.readOnly && service !== undefined && items.length > 1 && (
          <button
            class="quiet"
            onClick={() => confirm(createCancelAction('all matching schedules', service, subject, id))}
          >
            Cancel all matching…
          </button>
        )}
      </div>
      <Table label="Table of outbox schedules" columns={columns}>
        {items.map((item) => (
          <Row item={item} key={`${item.service} ${item.subject} ${item.id ?? ''}`} />
        ))}
      </Table>
    </section>
  );
}

function Row({ item }: { item: ScheduleItem }): VNode {
  const { info, confirm } = useSession();
  const { service, subject, id = '', state, nextDueAt = '', payload } = item;
  const leftMs = -getAgeMs(nextDueAt);
  const run: Action = {
    title: `Run ${id} now?`,
    content: (
      <p>
        {service} publishes an extra occurrence to {subject}. The schedule does not change.
      </p>
    ),
    confirmLabel: 'Run',
    route: 'schedules/run',
    body: () => ({ service, subject, id }),
    describeResult: () => `A run of ${id} was added to the outbox. Its result is under Occurrences.`,
  };
  const cancel = createCancelAction(id, service, subject, id);
  return (
    <tr>
      <th scope="row">{service}</th>
      <td class="wrap">
        <span class="mono subject">{subject}</span>
        <div class="dim small">{formatSchedule(item, formatTime)}</div>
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
      <td class="num">
        <a class="button quiet" aria-label={`Occurrences: ${subject} ${id}`} href={href('find', { subject, id })}>
          Occurrences
        </a>
        {!info.readOnly && (
          <>
            <button class="quiet" aria-label={`Run now: ${subject} ${id}`} onClick={() => confirm(run)}>
              Run now…
            </button>
            <button class="quiet" aria-label={`Cancel: ${subject} ${id}`} onClick={() => confirm(cancel)}>
              Cancel…
            </button>
          </>
        )}
      </td>
    </tr>
  );
}

function createCancelAction(name: string, service: string, subject?: string, id?: string): Action {
  return {
    title: `Cancel ${name}?`,
    content: (
      <p>
        This deletes every schedule of {service}
        {subject !== undefined && ` on ${subject}`}
        {id === undefined ? ', also on other pages of this list' : ` with the id ${id}`}. Missed due times are not
        published either. Only the service can save a schedule again.
      </p>
    ),
    confirmLabel: 'Delete',
    dismissLabel: 'Keep',
    isDestructive: true,
    route: 'schedules/cancel',
    body: () => ({ service, subject, id }),
    describeResult: (done) => `Cancelled ${formatCount(done, 'schedule')}.`,
  };
}
