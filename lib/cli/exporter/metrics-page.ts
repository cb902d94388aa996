import { doctorRules } from '../../admin/doctor/rules.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { LostEvents } from '../../core/reports/lost-events.js';
import type { Serverz } from '../../stan-monitoring/index.js';
import { toLagLabels, toSeriesKey } from '../../telemetry/lag-labels.js';
import type { DoctorResult } from './doctor-poll.js';

/**
 * Renders broker metrics in the Prometheus text format: those of `StanMetrics`, the findings of `doctor`, and the `nss_*` metrics of the official
 * exporter.
 */
export class MetricsPage {
  private readonly lostCounts = new Map<string, number>();
  private readonly shown = new Set<string>();
  private readonly lost = new LostEvents((event) => {
    const key = toSeriesKey(event);
    this.lostCounts.set(key, (this.lostCounts.get(key) ?? 0) + event.count);
  });

  private unavailableCount = 0;

  /** Records events dropped by limits. Frequent calls miss fewer of them. */
  observe(channels: readonly ChannelInfo[], unavailableCount = this.unavailableCount): void {
    this.unavailableCount = unavailableCount;
    for (const one of listDurables(channels)) this.lost.observe(one);
  }

  /** `channels` is `undefined` if the broker did not respond. */
  write(channels: readonly ChannelInfo[] | undefined, server: Serverz | undefined, doctor?: DoctorResult): string {
    const text = new MetricsText();
    text.add('stan_monitoring_up', 'gauge', '1 while the server responds to monitoring requests.', [
      [{}, channels === undefined ? 0 : 1],
    ]);
    if (doctor !== undefined) writeFindings(text, doctor);
    if (channels === undefined) return text.toString();
    this.observe(channels);
    text.add('stan_away', 'gauge', 'Streams and consumers that have no series because their servers are down.', [
      [{}, this.unavailableCount],
    ]);
    const durables = listDurables(channels);
    const perDurable = (name: string, help: string, value: (one: SubscriptionDetails) => number): void =>
      text.add(
        name,
        'gauge',
        help,
        durables.map((one) => [toLagLabels(one), value(one)]),
      );
    perDurable('stan_lag_events', 'Events still to be handled.', ({ total }) => total);
    perDurable('stan_unacked_events', 'Events that were sent and are not acked.', ({ unacked }) => unacked);
    perDurable('stan_lost_events', 'Dropped events that are still ahead of the subscription.', ({ lost }) => lost);
    const isPaused = createPauseCheck(doctor);
    perDurable('stan_durable_offline', '1 while a durable has no connected member, and is not paused.', (one) =>
      Number(one.isOffline && !isPaused(one)),
    );
    perDurable('stan_durable_paused', '1 while the subject is paused.', (one) => Number(isPaused(one)));
    text.add(
      'stan_lost_events_total',
      'counter',
      "Events that the channel's limits dropped before they were sent.",
      durables.map((one) => [toLagLabels(one), this.getLostCount(one)]),
    );
    writeServer(text, channels, server);
    writeChannels(text, channels, server);
    return text.toString();
  }

  /** A new series starts at 0, because `increase()` needs two samples. */
  private getLostCount(one: SubscriptionDetails): number {
    const key = toSeriesKey(one);
    if (this.shown.has(key)) return this.lostCounts.get(key) ?? 0;
    this.shown.add(key);
    return 0;
  }
}

type Labels = Readonly<Record<string, string>>;

class MetricsText {
  private readonly lines: string[] = [];

  add(name: string, type: 'gauge' | 'counter', help: string, series: readonly (readonly [Labels, number])[]): void {
    if (series.length === 0) return;
    this.lines.push(`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`);
    for (const [labels, value] of series) {
      const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escapeLabel(text)}"`);
      this.lines.push(`${name}${pairs.length === 0 ? '' : `{${pairs.join(',')}}`} ${value}`);
    }
  }

  toString(): string {
    return `${this.lines.join('\n')}\n`;
  }
}

function escapeLabel(text: string): string {
  return text.replace(/\\/g, '\\\\').replace(/"/g, '\\"').replace(/\n/g, '\\n');
}

/** If two clients have durables with the same name, the series shows the one with the larger lag. */
function listDurables(channels: readonly ChannelInfo[]): SubscriptionDetails[] {
  const found = new Map<string, SubscriptionDetails>();
  for (const one of channels.flatMap(({ subscriptions }) => subscriptions)) {
    if (!one.isDurable && one.queueGroup === undefined) continue;
    const known = found.get(toSeriesKey(one));
    if (known === undefined || known.total < one.total) found.set(toSeriesKey(one), one);
  }
  return [...found.values()];
}

/** A pause closes the subscription, so only `doctor` can tell it from a service that is down. */
function createPauseCheck(doctor: DoctorResult | undefined): (one: SubscriptionDetails) => boolean {
  const rows = doctor?.subscriptions.filter(
    ({ state, pause }) => state === 'paused' || (state === 'losing' && pause !== undefined),
  );
  const paused = new Set(rows?.map(({ subject, service }) => JSON.stringify([subject, service])));
  return (one) => paused.has(JSON.stringify([one.subject, getServiceName(one)]));
}

function writeFindings(text: MetricsText, { findings, isComplete }: DoctorResult): void {
  text.add('stan_doctor_up', 'gauge', '1 if the last run of doctor could read all its sources.', [
    [{}, Number(isComplete)],
  ]);
  text.add(
    'stan_doctor_findings',
    'gauge',
    'Findings of doctor, by rule.',
    Object.entries(doctorRules).map(([rule, { severity }]) => [
      { rule, severity },
      findings.filter((finding) => finding.rule === rule).length,
    ]),
  );
}

/** Names, types and labels: prometheus-nats-exporter 0.8.0 collector/streaming.go, which later releases do not have. */
function writeServer(text: MetricsText, channels: readonly ChannelInfo[], server: Serverz | undefined): void {
  const labels = { server_id: server?.server_id ?? 'jetstream' };
  const sum = (of: (channel: ChannelInfo) => number): number => channels.reduce((total, one) => total + of(one), 0);
  const counts: readonly (readonly [string, string, number | undefined])[] = [
    ['bytes_total', 'Total of bytes', server?.total_bytes ?? sum(({ bytes }) => bytes)],
    ['msgs_total', 'Total of messages', server?.total_msgs ?? sum(({ events }) => events)],
    ['channels', 'Total channels', server?.channels ?? channels.length],
    ['subscriptions', 'Total subscriptions', server?.subscriptions ?? sum(({ subscriptions }) => subscriptions.length)],
    ['bytes_in', 'Incoming bytes', server?.in_bytes],
    ['bytes_out', 'Outgoing bytes', server?.out_bytes],
    ['msgs_in', 'Incoming messages', server?.in_msgs],
    ['msgs_out', 'Outgoing messages', server?.out_msgs],
    ['clients', 'Total clients', server?.clients],
  ];
  for (const [name, help, value] of counts)
    if (value !== undefined) text.add(`nss_server_${name}`, 'counter', help, [[labels, value]]);
  if (server === undefined) return;
  text.add('nss_server_active', 'gauge', 'Active server', [[labels, server.state === 'FT_ACTIVE' ? 1 : 0]]);
  const { cluster_id, version, go: go_version, state, role = '', start_time } = server;
  text.add('nss_server_info', 'gauge', 'Info', [
    [{ ...labels, cluster_id, version, go_version, state, role, start_time }, 1],
  ]);
}

function writeChannels(text: MetricsText, channels: readonly ChannelInfo[], server: Serverz | undefined): void {
  const own = { server_id: server?.server_id ?? 'jetstream', server_role: server?.role ?? '' };
  const perChannel = (name: string, help: string, value: (channel: ChannelInfo) => number): void =>
    text.add(
      `nss_chan_${name}`,
      'gauge',
      help,
      channels.map((channel) => [{ ...own, channel: channel.subject }, value(channel)]),
    );
  perChannel('bytes_total', 'Total of bytes', ({ bytes }) => bytes);
  perChannel('msgs_total', 'Total of messages', ({ events }) => events);
  perChannel('last_seq', 'Last seq', ({ lastSequence }) => lastSequence);
  const readers = channels
    .flatMap(({ subscriptions }) => subscriptions)
    .flatMap((one) =>
      one.readers.map((reader) => ({
        reader,
        labels: {
          ...own,
          channel: one.subject,
          client_id: reader.clientId,
          inbox: reader.inbox,
          queue_name: one.queueGroup ?? '',
          is_durable: String(one.isDurable),
          is_offline: String(reader.isOffline),
          durable_name: one.durableName ?? '',
        },
      })),
    );
  const perReader = (name: string, help: string, key: 'lastSent' | 'unacked' | 'maxInFlight'): void =>
    text.add(
      `nss_chan_subs_${name}`,
      'gauge',
      help,
      readers.map(({ labels, reader }) => [labels, reader[key]]),
    );
  perReader('last_sent', 'Last message sent', 'lastSent');
  perReader('pending_count', 'Pending message count', 'unacked');
  perReader('max_inflight', 'Max in flight message count', 'maxInFlight');
}
