import type { LagOf, SubscriptionLag } from './channel-info.js';

/**
 * A channel's limits dropped events before they were delivered to a service.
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

export type LossInfo = LagOf & Pick<SubscriptionLag, 'subject' | 'lost' | 'lastSent'>;

/** Reports each lost event once. The server keeps showing a loss until the service reads past it. */
export class LostEvents {
  private readonly reportedUpTo = new Map<string, number>();

  constructor(private readonly report: (event: EventsLostEvent) => void) {}

  observe({ subject, queueGroup, durableName, clientId, lost, lastSent }: LossInfo): void {
    // A custom lag source may not know which events were lost.
    if (lost <= 0 || lastSent === undefined) return;
    const key = JSON.stringify([subject, queueGroup, durableName, clientId]);
    const to = lastSent + lost;
    const from = Math.max(lastSent, this.reportedUpTo.get(key) ?? 0) + 1;
    if (from > to) return;
    this.reportedUpTo.set(key, to);
    this.report({ type: 'eventsLost', subject, queueGroup, durableName, from, to, count: to - from + 1 });
  }
}
