import type { VNode } from 'preact';
import type { SubscriptionOverview } from '../../admin/api/overview.js';
import { formatCount, formatGroup } from './format.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

export function ForgetButton({ row }: { row: SubscriptionOverview }): VNode | null {
  const { info, confirm } = useSession();
  if (info.readOnly) return null;
  return (
    <button
      class="button"
      aria-label={`Forget ${formatGroup(row)} on ${row.subject}`}
      onClick={() => confirm(createForgetAction(row))}
    >
      Forget…
    </button>
  );
}

function createForgetAction(row: SubscriptionOverview): Action {
  const { subject, durable, behind, unacked } = row;
  const service = formatGroup(row);
  const total = behind + unacked;
  return {
    title: `Forget ${service} on ${subject}?`,
    content: (
      <>
        <p>
          This deletes the durable <code>{durable}</code>, which is a position of {service} in <code>{subject}</code>
          {total > 0 && `, with ${formatCount(total, 'event')} that it has not handled`}. The events stay in the broker,
          and other durables are not affected. This cannot be undone.
        </p>
        <p class="note warning small">
          Do this only if no handler will use this durable again. A handler that comes back starts over at its{' '}
          <code>startAt</code>, so it may repeat or miss events.
        </p>
      </>
    ),
    confirmLabel: 'Forget',
    isDestructive: true,
    route: 'forget',
    body: () => ({ service, subject, durable }),
    describeResult: () => `The durable of ${service} on ${subject} was deleted.`,
  };
}
