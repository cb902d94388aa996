import type { LagOf, SubscriptionLag } from '../channel-info.js';

/**
 * A channel's limits have dropped events that a service had not been sent: it never gets them.
 * @publicApi
 */
export interface EventsLostEvent {
  readonly type: 'eventsLost';
  readonly subject: string;
  readonly queueGroup: string | undefined;
  readonly durableName: string | undefined;
  /** The first and the last sequence that are missing. */
  readonly from: number;
  readonly to: number;
  readonly count: number;
}

/** What a loss is read from. */
export type LossInfo = LagOf & Pick<SubscriptionLag, 'subject' | 'lost' | 'lastSent'>;

/** Reports each lost event once. The server shows a loss only until the service reads on, and to every process that asks. */
export class LostEvents {
  private readonly reportedUpTo = new Map<string, number>();

  constructor(private readonly report: (event: EventsLostEvent) => void) {}

  observe({ subject, queueGroup, durableName, clientId, lost, lastSent }: LossInfo): void {
    // An application's own source of the lag may not know which events it were.
    if (lost <= 0 || lastSent === undefined) return;
    const key = JSON.stringify([subject, queueGroup, durableName, clientId]);
    const to = lastSent + lost;
    const from = Math.max(lastSent, this.reportedUpTo.get(key) ?? 0) + 1;
    if (from > to) return;
    this.reportedUpTo.set(key, to);
    this.report({ type: 'eventsLost', subject, queueGroup, durableName, from, to, count: to - from + 1 });
  }
}
