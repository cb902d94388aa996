import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { DeadLetterGroup, DeadLetterPage } from '../../admin/api/dead-letters.js';
import type { Finding, Overview, ServiceLag } from '../../admin/api/overview.js';
import { covers } from '../../core/options/subject-patterns.js';
import { Tag } from './components.js';
import { ForgetButton } from './forget.js';
import { capitalize, formatCount, formatError, formatGroup, formatNumber, formatTime } from './format.js';
import { FailingEventActions } from './found-event.js';
import { href } from './location.js';
import { toQueue } from './queue.js';
import { useSession } from './session.js';
import { useResource } from './use-resource.js';

const maxShownFindings = 6;
/** With more findings of one rule, the first stands for all. */
const maxShownPerRule = 2;
const maxNamedRepeats = 4;
/** These notes explain a red or yellow row, or qualify the headline. Other notes are folded away. */
const shownNotes = ['retrying', 'throttled', 'stopped', 'health-unchecked', 'storage-unchecked'];

export function Findings({ findings }: { findings: readonly Finding[] }): VNode | null {
  const [isExpanded, setExpanded] = useState(false);
  if (findings.length === 0) return null;
  const groups = groupFindings(findings);
  const problems = groups.filter(([{ severity, rule }]) => severity !== 'info' || shownNotes.includes(rule));
  const listRepeats = (group: FindingGroup): FindingGroup[] => {
    const ofRule = problems.filter(([{ rule, title }]) => rule === group[0].rule && title === group[0].title);
    return ofRule.length > maxShownPerRule ? ofRule.slice(1) : [];
  };
  const first = problems.filter((group) => !listRepeats(group).includes(group)).slice(0, maxShownFindings);
  const hidden = formatCount(groups.length - first.length, problems.length > first.length ? 'more finding' : 'note');
  return (
    <section class="card" aria-label="Findings">
      <ul class="findings">
        {(isExpanded ? groups : first).map((group) => (
          <FindingItem group={group} repeats={isExpanded ? [] : listRepeats(group)} key={toGroupKey(group[0])} />
        ))}
      </ul>
      {groups.length > first.length && (
        <div class="foot">
          <button class="quiet" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
            {isExpanded ? 'Hide' : 'Show'} {hidden}
          </button>
        </div>
      )}
    </section>
  );
}

type FindingGroup = [Finding, ...Finding[]];

export function groupFindings(findings: readonly Finding[]): FindingGroup[] {
  const groups = new Map<string, FindingGroup>();
  for (const finding of findings)
    groups.set(toGroupKey(finding), [...(groups.get(toGroupKey(finding)) ?? []), finding] as FindingGroup);
  return [...groups.values()];
}

/** A service that is down is one failure, however many subjects it has. So is a blocked outbox. */
function toGroupKey({ rule, service, owner, subject, finding, isLeftover }: Finding): string {
  if (isLeftover === true) return `leftover ${service} ${subject}`;
  if (['offline', 'schedule-missed', 'stopped'].includes(rule)) return `down ${owner ?? service}`;
  if (rule.startsWith('outbox')) return `outbox ${service}`;
  return [rule, service, subject, finding].join();
}

export function isAbout({ service, subject }: Finding, row: Pick<ServiceLag, 'service' | 'subject'>): boolean {
  return service === row.service && (subject === undefined || subject === row.subject || covers(row.subject, subject));
}

function describeRepeats(repeats: readonly FindingGroup[]): string {
  const names = repeats.slice(0, maxNamedRepeats).flatMap(([{ service, subject, ...finding }]) => {
    const parts = [service === undefined ? undefined : formatGroup({ ...finding, service }), subject];
    return parts.filter((part) => part !== undefined).join(' on ') || [];
  });
  const more = repeats.length > names.length ? ', …' : '';
  return `${formatNumber(repeats.length)} more like this${names.length === 0 ? '' : `: ${names.join(', ')}${more}`}`;
}

function FindingItem({ group, repeats }: { group: FindingGroup; repeats: readonly FindingGroup[] }): VNode {
  const [finding, ...others] = group;
  const { info, overview } = useSession();
  const { severity, rule, title = rule } = finding;
  const found = overview.data?.deadLetters.find(({ queue }) => rule === 'dead-letters' && queue === finding.subject);
  const queue = found && toQueue(found);
  const isNamedAfterService = finding.subject === `${queue?.service}:dead`;
  const service = queue === undefined ? finding.service : queue.service;
  const subject = isNamedAfterService ? undefined : finding.subject;
  const causes = { queue: found?.queue, limit: 1 };
  const groups = useResource<DeadLetterPage<DeadLetterGroup>>(found && 'dead-letters/groups', causes);
  const leftover =
    finding.isLeftover &&
    overview.data?.subscriptions.find((row) => row.isLeftover && row.service === service && row.subject === subject);
  const cause = groups.data?.items[0];
  const link: Link = queue
    ? ['Open dead letters', href('dead-letters', { ...queue, in: found.queue })]
    : getLink(finding, overview.data);
  const moreSubjects = others.filter((other) => other.subject !== undefined).length;
  return (
    <li>
      <Tag tone={severity}>{severity === 'info' ? 'Note' : capitalize(severity)}</Tag>
      <div>
        <p>
          <b>{title}</b>
          {(service ?? subject) !== undefined && ': '}
          {service !== undefined &&
            (others.length > 0 ? (finding.owner ?? service) : formatGroup({ ...finding, service }))}
          {service !== undefined && subject !== undefined && ' on '}
          {subject !== undefined && <code>{subject}</code>}
          {moreSubjects > 0 && ` and ${formatCount(moreSubjects, 'more subject')}`}
        </p>
        <p class="small clamp">
          {[finding, ...others.filter((other) => other.subject === undefined)].map(formatFinding)}
          {cause !== undefined &&
            `Most common cause (${formatCount(cause.open, 'event')}, the first at ${formatTime(cause.firstAt, 'minutes')}): ${formatError(cause.error)}`}
        </p>
        <p class="dim small">{capitalize(finding.advice ?? finding.remedy)}.</p>
        {repeats.length > 0 && <p class="small clamp">{describeRepeats(repeats)}</p>}
        {rule === 'crash-loop' && service !== undefined && finding.event !== undefined && (
          <FailingEventActions {...finding.event} service={service} canRetry={false} />
        )}
      </div>
      {leftover && !info.readOnly ? (
        <ForgetButton row={leftover} />
      ) : (
        link !== undefined &&
        link[1] !== location.hash && (
          <a class="button" href={link[1]}>
            {link[0]}
          </a>
        )
      )}
    </li>
  );
}

/** A finding is written for the command, with plain numbers and times in UTC. */
function formatFinding({ finding }: Finding): string {
  const text = finding
    .replace(/(?<![\w.#-])\d{4,}(?= (events|open|bytes|parked|waiting|more))/g, (digits) =>
      formatNumber(Number(digits)),
    )
    .replace(/(?<= (?:until|run at) )\d{4}-\d\d-\d\dT[\d:]{8}Z/g, (time) => formatTime(time));
  return `${capitalize(text)}. `;
}

type Link = [label: string, href: string] | undefined;

/** The page cannot change a server's settings, so such a finding leads to what they affect. */
function getLink(finding: Finding, overview: Overview | undefined): Link {
  const { rule, service, subject, event } = finding;
  if (rule.startsWith('outbox')) return ['Open outbox', href('waiting', { service })];
  if (/version|parked/.test(rule)) return ['Open parked events', href('waiting', { service })];
  if (rule.startsWith('delayed')) return ['Open delayed events', href('waiting')];
  if (event !== undefined && rule !== 'retrying') return ['Open event', href('find', { ...event })];
  const rows = overview?.subscriptions.filter((row) => isAbout(finding, row)) ?? [];
  const row =
    rows.find((one) => one.subject === subject) ?? (subject !== undefined || rows.length === 1 ? rows[0] : undefined);
  if (row !== undefined) return ['Open subscription', href('subscription', { service, subject: row.subject })];
  const queue = overview?.deadLetters.find((one) => one.queue === subject);
  if (queue !== undefined) return ['Open dead letters', href('dead-letters', { ...toQueue(queue) })];
  // A link to an empty list would be a dead end. A service's own channels lead to that service.
  const shown = overview?.subscriptions.find((one) =>
    service === undefined
      ? one.subject === subject || subject?.startsWith(`${one.service}:`) === true
      : one.service === service,
  );
  const q = service === undefined && shown?.subject === subject ? subject : shown?.service;
  return q === undefined ? undefined : ['Show subscriptions', href('', { q })];
}
