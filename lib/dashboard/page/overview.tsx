import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { DeadLetterGroup, DeadLetterPage } from '../../admin/api/dead-letters.js';
import type { Finding, Overview } from '../../admin/api/overview.js';
import { Loaded, Tag, Unavailable } from './components.js';
import { capitalize, formatCount, formatError, formatList, formatNumber, formatTime } from './format.js';
import { href } from './location.js';
import type { Filters } from './location.js';
import { getQueueName, toQueue } from './queue.js';
import { useSession } from './session.js';
import { Subscriptions } from './subscriptions.js';
import { useResource } from './use-resource.js';

export function OverviewScreen({ filters }: { filters: Filters }): VNode {
  const { overview } = useSession();
  const { data, error } = overview;
  return (
    <>
      <div class="row">
        <h1 class="grow">{data === undefined || error !== undefined ? 'Overview' : summarize(data)}</h1>
        {data !== undefined && data.subscriptions.length > 0 && (
          <span class="dim small">
            {formatCount(new Set(data.subscriptions.map(({ service }) => service)).size, 'service')} ·{' '}
            {formatCount(data.subscriptions.length, 'subscription')}
          </span>
        )}
      </div>
      <Loaded resource={overview} name="The overview">
        {(loaded) => (
          <>
            <Unavailable sources={loaded.unavailable} />
            <Findings findings={loaded.findings} />
            <Subscriptions overview={loaded} filter={filters['q'] ?? ''} />
          </>
        )}
      </Loaded>
    </>
  );
}

function summarize({ findings, unavailable }: Overview): string {
  if (unavailable.some(({ source }) => source === 'broker')) return 'The broker is unavailable';
  const counts = [
    [findings.filter(({ severity }) => severity === 'error').length, 'error'],
    [findings.filter(({ severity }) => severity === 'warning').length, 'warning'],
    [unavailable.length, 'unavailable source'],
  ] as const;
  const parts = counts.filter(([count]) => count > 0).map(([count, noun]) => formatCount(count, noun));
  return parts.length === 0 ? 'No problems found' : formatList(parts);
}

const maxShownFindings = 6;

function Findings({ findings }: { findings: readonly Finding[] }): VNode | null {
  const [isExpanded, setExpanded] = useState(false);
  if (findings.length === 0) return null;
  const problems = findings.filter(({ severity }) => severity !== 'info');
  const first = problems.slice(0, maxShownFindings);
  const hidden = formatCount(findings.length - first.length, problems.length > first.length ? 'more finding' : 'note');
  return (
    <section class="card" aria-label="Findings">
      <ul class="findings">
        {(isExpanded ? findings : first).map((finding) => (
          <FindingItem finding={finding} key={[finding.rule, finding.service, finding.subject].join()} />
        ))}
      </ul>
      {findings.length > first.length && (
        <div class="foot">
          <button class="quiet" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            {isExpanded ? 'Hide' : 'Show'} {hidden}
          </button>
        </div>
      )}
    </section>
  );
}

function FindingItem({ finding }: { finding: Finding }): VNode {
  const { overview } = useSession();
  const { severity, rule } = finding;
  const found = overview.data?.deadLetters.find(({ queue }) => rule === 'dead-letters' && queue === finding.subject);
  const queue = found && toQueue(found);
  const { service, subject } = queue === undefined ? finding : { service: getQueueName(queue), subject: undefined };
  const groups = useResource<DeadLetterPage<DeadLetterGroup>>(queue && 'dead-letters/groups', { ...queue, limit: 1 });
  const text = finding.finding.replace(/(?<![\w.#-])\d{4,}(?= (events|open|bytes|parked|waiting))/g, (digits) =>
    formatNumber(Number(digits)),
  );
  const cause = groups.data?.items[0];
  const [label, target] = (queue ? ['Open dead letters', href('dead-letters', { ...queue })] : getLink(finding)) ?? [];
  return (
    <li>
      <Tag tone={severity}>{severity === 'info' ? 'Note' : capitalize(severity)}</Tag>
      <div>
        <p>
          {service !== undefined && <b>{service}</b>}
          {service !== undefined && subject !== undefined && ' on '}
          {subject !== undefined && <code>{subject}</code>}
          {(service ?? subject) === undefined ? capitalize(text) : `: ${text}`}
        </p>
        {cause === undefined ? (
          <Remedy text={finding.remedy} />
        ) : (
          <p class="dim small clamp">
            {formatNumber(cause.open)} since {formatTime(cause.firstAt, 'minutes')} with {formatError(cause.error)}
          </p>
        )}
      </div>
      {target !== undefined && (
        <a class="button" href={target}>
          {label}
        </a>
      )}
    </li>
  );
}

function Remedy({ text }: { text: string }): VNode {
  const [start = '', ...rest] = text.split(/(nestjs-stan [^;"]+)/);
  return (
    <p class="dim small">
      {capitalize(start)}
      {rest.map((part, index) => (index % 2 === 0 ? <code key={index}>{part}</code> : part))}
    </p>
  );
}

function getLink({ rule, service }: Finding): [label: string, href: string] | undefined {
  if (rule.startsWith('outbox')) return ['Open outbox', href('waiting', { service })];
  if (/version|parked/.test(rule)) return ['Open parked events', href('waiting', { service })];
  if (rule.startsWith('delayed')) return ['Open delayed events', href('waiting')];
  return service === undefined ? undefined : ['Show service', href('', { q: service })];
}
