import { getServiceName } from '../../core/channel-info.js';
import type { SubscriptionFacts } from '../../core/channel-info.js';
import { formatShellCommand, formatShellOption } from '../../core/errors/shell-command.js';
import { maxReportedPerHandler } from '../../core/failing-events.js';
import type { FailingEvent } from '../../core/failing-events.js';
import { isAcked } from '../shared/is-acked.js';
import type { Finding } from './finding.js';
import type { Snapshot } from './snapshot.js';

/** One finding per service and subject with events that are past `maxDeliveries` and still unacked. */
export function findFailingEvents({ channels, failing = [], typedFlags = [] }: Snapshot): Finding[] {
  const subscriptions = channels.flatMap((channel) => channel.subscriptions);
  const groups = new Map<string, [FailingEvent, ...FailingEvent[]]>();
  for (const event of failing) {
    // An instance does not learn that another member has handled the event since.
    const own = subscriptions.filter((one) => isSubscriptionFor(one, event));
    if (own.length > 0 && own.every((one) => isAcked(one, event.sequence))) continue;
    const key = JSON.stringify([event.service, event.pattern ?? event.subject]);
    groups.set(key, [...(groups.get(key) ?? []), event] as [FailingEvent, ...FailingEvent[]]);
  }
  return [...groups.values()].map((events) => toFinding(events, typedFlags));
}

function isSubscriptionFor(subscription: SubscriptionFacts, { service, subject, pattern }: FailingEvent): boolean {
  const filter = subscription.pattern ?? subscription.subject;
  return getServiceName(subscription) === service && filter === (pattern ?? subject);
}

function toFinding([first, ...others]: [FailingEvent, ...FailingEvent[]], flags: readonly string[]): Finding {
  const { service, subject, sequence, deliveries, error, canDeadLetter } = first;
  const atLeast = others.length + 1 >= maxReportedPerHandler ? 'at least ' : '';
  const more = others.length === 0 ? '' : `; so are ${atLeast}${others.length} more`;
  const add = formatShellCommand(
    'nestjs-stan dead-letters add',
    [subject],
    [formatShellOption('service', service), `--sequence ${sequence}`, ...flags],
  );
  return {
    severity: 'warning',
    rule: 'failing',
    subject,
    service,
    finding: `event ${sequence} is past maxDeliveries and still unacked after ${deliveries} deliveries (${error})${more}`,
    remedy: canDeadLetter
      ? `fix what the handler depends on, or if the event itself is bad: ${add}`
      : 'fix the handler, or give it the option deadLetter',
  };
}
