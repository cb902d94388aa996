import type { VNode } from 'preact';
import type { RedeliveryItem, RedeliveryList } from '../../admin/api/retries.js';
import { Card, Empty, Loaded, Pager, PastTheEnd, Table } from './components.js';
import { capitalize, formatDue, formatNumber } from './format.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { ServiceName } from './service-name.js';
import { useResource } from './use-resource.js';

const pageSize = 10;

export function Redeliveries({ filters }: { filters: Filters }): VNode {
  const { service, subject, redeliveries: cursor } = filters;
  const resource = useResource<RedeliveryList>('redeliveries', { service, subject });
  const start = Math.max(0, Number(cursor) || 0);
  const end = start + pageSize;
  const total = resource.data?.items.length ?? 0;
  const hint = (
    <>
      {total > 0 && <span class="count">{formatNumber(total)}</span>}
      failed, and waiting for the broker to deliver them again
    </>
  );
  return (
    <Card title="Redeliveries" hint={hint}>
      <Loaded resource={resource} name="Redeliveries">
        {({ items, warnings }) => (
          <>
            {total === 0 ? (
              <Empty title="No running instance reports such an event" />
            ) : start >= total ? (
              <PastTheEnd />
            ) : (
              <Table
                label="Table of redeliveries"
                columns={['Service', 'Event', 'Error', '>Attempts used', 'Next try']}
              >
                {items.slice(start, end).map((item, index) => (
                  <EventRow item={item} key={index} />
                ))}
              </Table>
            )}
            <Pager
              cursor={cursor}
              next={end < total ? String(end) : undefined}
              toHref={(to) => href('waiting', { ...filters, redeliveries: to })}
            />
            <p class="pad dim small">
              {warnings.map((warning) => (
                <b class="block" key={warning}>
                  {capitalize(warning)}.
                </b>
              ))}
              Only running instances know these failures. After a restart, an event is listed once it fails again.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function EventRow({ item }: { item: RedeliveryItem }): VNode {
  const { subject, sequence, state, error, deliveries, retryAt } = item;
  return (
    <tr>
      <th scope="row">
        <ServiceName of={item} />
      </th>
      <td class="mono">
        <a class="subject" href={href('find', { subject, sequence })}>
          {subject} #{sequence}
        </a>
      </td>
      <td class="wrap line">
        <span class="clamp small">{state === 'hanging' ? 'Its handler does not return' : error}</span>
      </td>
      <td class="num" data-label="Attempts used">
        {formatNumber(deliveries)}
      </td>
      <td data-label="Next try">{retryAt === undefined ? '–' : formatDue(retryAt)}</td>
    </tr>
  );
}
