import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { getControlSubject } from '../../core/options/service.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';

/** The start of the client ids that the commands and `StanAdmin` generate. */
export const toolPrefix = 'nestjs-stan-';

export function isToolReader({ isDurable, clientId = '' }: SubscriptionDetails): boolean {
  return !isDurable && clientId.startsWith(toolPrefix);
}

export function isControlSubject(subject: string): boolean {
  return subject.endsWith(getControlSubject(''));
}

/** True for a subscription that this package opens for itself. One that has replays to handle is worth showing. */
export function isInternal(subscription: SubscriptionDetails): boolean {
  const { subject, isDurable, total } = subscription;
  if (isToolReader(subscription) || (!isDurable && isControlSubject(subject))) return true;
  return total === 0 && replayedSubject(subject) !== undefined;
}
