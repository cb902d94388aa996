/** Identifies a subscription. The client id is left out, since it would create a new series at each start. */
export interface LagIdentity {
  readonly subject: string;
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
}

export type LagLabels = Readonly<Record<'subject' | 'queue_group' | 'durable', string>>;

/** The labels of the lag metrics, which are the same for `StanMetrics` and the command `exporter`. */
export function toLagLabels({ subject, queueGroup = '', durableName = '' }: LagIdentity): LagLabels {
  return { subject, queue_group: queueGroup, durable: durableName };
}

export function toSeriesKey(identity: LagIdentity): string {
  return JSON.stringify(toLagLabels(identity));
}
