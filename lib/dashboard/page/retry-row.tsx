import type { VNode } from 'preact';
import type { RetryItem } from '../../admin/api/retries.js';
import { Tag } from './components.js';
import { formatAge, formatCount, formatNumber, getAgeMs } from './format.js';
import { href } from './location.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

export function RetryRow({ item }: { item: RetryItem }): VNode {
  const { info, confirm, run } = useSession();
  const { service, subject, sequence, key, failures, error, retryAt, deadLetterBy } = item;
  const overdueMs = getAgeMs(retryAt);
  const name = `${subject} ${sequence}`;
  const retry = (): void => run('retries/retry', { service, subject, sequences: [sequence] }, describeRetry);
  return (
    <tr>
      <th scope="row">{service}</th>
      <td class="mono">
        <a href={href('find', { subject, sequence })}>{name}</a>
      </td>
      <td class={`mono cut id ${key === undefined ? 'optional' : ''}`} title={key}>
        {key ?? '–'}
      </td>
      <td class="wrap line">
        {deadLetterBy !== undefined && <Tag tone="warning">Given up by {deadLetterBy}</Tag>}
        <span class="clamp dim small">{error}</span>
      </td>
      <td class="num" data-label="Failures">
        {formatNumber(failures)}
      </td>
      <td data-label="Next try">{overdueMs > 0 ? `${formatAge(overdueMs)} overdue` : `in ${formatAge(-overdueMs)}`}</td>
      {!info.readOnly && (
        <td class="num">
          <button class="quiet" aria-label={`Retry ${name}`} onClick={retry}>
            Retry
          </button>
          <button class="quiet" aria-label={`Retry all like ${name}`} onClick={() => confirm(createRetryAction(item))}>
            Retry all…
          </button>
          <button class="quiet" aria-label={`Dead-letter ${name}`} onClick={() => confirm(createGiveUpAction(item))}>
            Dead-letter…
          </button>
        </td>
      )}
    </tr>
  );
}

export const describeRetry = (done: number): string => `${formatCount(done, 'event')} will be retried now.`;

function createRetryAction({ service, subject, key }: RetryItem): Action {
  return {
    title: `Retry all waiting ${subject} events${key === undefined ? '' : ` of ${key}`} in ${service}?`,
    content: <p>Their next attempt is made now. An event that fails again has used that attempt.</p>,
    confirmLabel: 'Retry all',
    route: 'retries/retry',
    body: () => ({ service, subject, key }),
    describeResult: describeRetry,
  };
}

export function createGiveUpAction({
  service,
  subject,
  sequence,
}: Pick<RetryItem, 'service' | 'subject' | 'sequence'>): Action {
  return {
    title: `Dead-letter event ${sequence} of ${subject} in ${service}?`,
    content: <p>It gets no further attempt. You can replay its dead letter later.</p>,
    confirmLabel: 'Dead-letter 1',
    isDestructive: true,
    route: 'retries/dead-letter',
    body: () => ({ service, subject, sequences: [sequence] }),
    describeResult: (done) => `${formatCount(done, 'event')} will be dead-lettered.`,
  };
}
