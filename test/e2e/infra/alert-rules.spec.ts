// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { problemKinds } from '../../../lib/core/reports/problems.js';

const rulesFile = join(import.meta.dirname, '../../../infra/observability/alert-rules.yml');
const alerts = parse(readFileSync(rulesFile, 'utf8')).groups.flatMap(({ rules }) => rules);

const subscription = '{job="orders",subject="ticket:created",queue_group="orders",durable="orders"}';
const handler = (outcome) =>
  `stan_handled_total{job="orders",subject="ticket:created",handler="Tickets.created",outcome="${outcome}"}`;
const deferred = 'stan_deferred_total{job="orders",subject="ticket:created",handler="Tickets.created"}';
const session = 'stan_session_up{job="orders",instance="orders-0",client="server"}';
const published = 'stan_published_total{job="tickets",subject="ticket:created",outcome="failed"}';
const parked = 'stan_oldest_parked_seconds{job="orders",stream="ticket"}';
const problem = (kind) => `stan_problems{job="orders",kind="${kind}",subject="ticket:created"}`;
const finding = (severity) => `stan_doctor_findings{job="exporter",rule="a-rule",severity="${severity}"}`;
const job = (name, instance) =>
  `stan_job_last_${name}_timestamp_seconds{subject="ticket:created",handler="Jobs.run",instance="${instance}"}`;
const requests = (outcome) => `stan_requests_total{job="web",role="client",subject="price.get",outcome="${outcome}"}`;
/** Due at minute 10. */
const dueJob = { [job('due', 'a')]: '0x9 600x90', [job('success', 'a')]: '0x100' };

/**
 * For each alert, series that must fire it and similar ones that must not. One value per minute, in promtool notation.
 */
const states = {
  StanSessionDown: { fires: { [session]: '1 0x40' }, silent: { [session]: '1x38 0 1x4' } },
  StanProblem: {
    fires: { [problem('stall')]: '_x30 1x10' },
    silent: { [problem('startup')]: '_x36 1x4' },
    silentInPause: { [problem('paused')]: '1x40' },
  },
  StanDoctorError: { fires: { [finding('error')]: '0x30 1x10' }, silent: { [finding('error')]: '0x36 1x4' } },
  StanDoctorWarning: { fires: { [finding('warning')]: '0x20 1x20' }, silent: { [finding('info')]: '1x40' } },
  StanDoctorIncomplete: { fires: { stan_doctor_up: '1 0x40' }, silent: { stan_doctor_up: '1x32 0x8' } },
  StanJobOverdue: {
    atMinute: 90,
    fires: dueJob,
    firesAfterDeploy: {
      [job('due', 'a')]: '0x9 600x5',
      [job('success', 'a')]: '0x15',
      [job('due', 'b')]: '_x15 0x80',
      [job('success', 'b')]: '_x15 0x80',
    },
    silentWhileRunning: { ...dueJob, [job('due', 'a')]: '0x39 2400x60' },
    silentIfRunByStoppedInstance: { ...dueJob, [job('success', 'b')]: '0x10 610x3' },
    silentIfClocksDiffer: { ...dueJob, [job('success', 'b')]: '0x10 599x90' },
    silentIfRemoved: { [job('due', 'a')]: '0x9 600x5', [job('success', 'a')]: '0x15' },
    silentInPause: { ...dueJob, [problem('paused')]: '_x9 1x90' },
  },
  StanLagGrows: {
    fires: { [`stan_lag_events${subscription}`]: '0+200x40' },
    // A large but shrinking backlog.
    silent: { [`stan_lag_events${subscription}`]: '9000-100x40' },
    silentInPause: { [`stan_lag_events${subscription}`]: '0+200x40', [`stan_durable_paused${subscription}`]: '1x40' },
  },
  StanDurableOffline: {
    fires: { [`stan_durable_offline${subscription}`]: '0 1x40' },
    silent: { [`stan_durable_offline${subscription}`]: '0 1x3 0x36' },
  },
  StanEventsLost: {
    fires: { [`stan_lost_events_total${subscription}`]: '0x35 237x5' },
    silent: { [`stan_lost_events_total${subscription}`]: '237x40' },
  },
  StanDeadLetters: {
    fires: { [handler('dead_lettered')]: '0x35 1x5' },
    firesAtStart: { [handler('dead_lettered')]: '_x37 1x3' },
    silent: { [handler('dead_lettered')]: '1x40', [handler('failed')]: '0+1x40' },
  },
  StanHandlersFail: {
    fires: { [handler('failed')]: '0+2x40', [handler('acked')]: '0+10x40' },
    silent: { [handler('failed')]: '0+1x40', [handler('acked')]: '0+10x40' },
    silentIfThrottled: { [handler('failed')]: '0+9x40', [deferred]: '0+9x40', [handler('acked')]: '0+10x40' },
    firesBesideThrottling: { [handler('failed')]: '0+9x40', [deferred]: '0+6x40', [handler('acked')]: '0+10x40' },
    firesIfAllAreDeferred: { [handler('failed')]: '0+9x40', [deferred]: '0+9x40', [handler('acked')]: '0x40' },
  },
  StanPublishesFail: {
    fires: { [published]: '_x37 1x3' },
    silent: { [published]: '1x40' },
  },
  StanRequestsFail: {
    fires: { [requests('no_responders')]: '0+2x40', [requests('succeeded')]: '0+10x40' },
    silentIfRejected: { [requests('rejected')]: '0+9x40', [requests('failed')]: '0x40' },
    silentInDeploy: { [requests('no_reply')]: '0x33 50x7', [requests('succeeded')]: '0+10x40' },
  },
  StanVersionMissing: { fires: { [parked]: '0+60x40' }, silent: { [parked]: '0+60x5 0x35' } },
  StanOutboxStalled: {
    fires: { 'stan_outbox_oldest_seconds{job="orders"}': '0+60x40' },
    silent: { 'stan_outbox_oldest_seconds{job="orders"}': '0x36 0+60x4' },
  },
  StanOutboxRefused: {
    fires: { 'stan_outbox_events{job="orders",state="refused"}': '0x35 1x5' },
    silent: { 'stan_outbox_events{job="orders",state="later"}': '9x40' },
  },
  StanMonitoringDown: {
    fires: { 'stan_monitoring_up{job="orders"}': '1 0x40' },
    silent: { 'stan_monitoring_up{job="orders"}': '1 0x8 1x32' },
  },
};

describe.skipIf(!hasPromtool())('the alert rules (needs promtool, from the prometheus package)', () => {
  it('fire on their condition, and stay silent on a similar one', () => {
    const tests = Object.entries(states).flatMap(([alert, { atMinute = 40, ...cases }]) =>
      Object.entries(cases).map(([name, series]) => ({
        name: `${alert}: ${name}`,
        ...toInput(series),
        promql_expr_test: [
          {
            expr: `count(ALERTS{alertname="${alert}",alertstate="firing"})`,
            eval_time: `${atMinute}m`,
            exp_samples: name.startsWith('fires') ? [{ labels: '{}', value: 1 }] : [],
          },
        ],
      })),
    );
    expect(runPromtool(tests)).toBe('');
  });

  it('show rounded numbers', () => {
    const expectSummary = (alertname, series, exp_labels, summary) => {
      const { annotations } = alerts.find(({ alert }) => alert === alertname);
      const exp_alerts = [{ exp_labels, exp_annotations: { ...annotations, summary } }];
      return { ...toInput(series), alert_rule_test: [{ alertname, eval_time: '40m', exp_alerts }] };
    };
    const tests = [
      expectSummary(
        'StanVersionMissing',
        { [parked]: '400.123x40' },
        { job: 'orders', stream: 'ticket', severity: 'warning' },
        'an event of ticket has waited 6m 40s for an earlier version',
      ),
      expectSummary(
        'StanPublishesFail',
        { [published]: '0+0.61x40' },
        { job: 'tickets', severity: 'critical' },
        'tickets cannot publish: 3 events are not known to be stored',
      ),
    ];
    expect(runPromtool(tests)).toBe('');
  });
});

describe.skipIf(!hasPromtool())('the Grafana dashboard with a job selected (needs promtool)', () => {
  const { panels } = JSON.parse(readFileSync(join(rulesFile, '../grafana-dashboard.json'), 'utf8'));
  const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr.replaceAll('$job', 'orders')));
  const expectSample = (metric, series, sample) => {
    const expr = queries.find((query) => query.includes(metric));
    const test = { ...toInput(series), promql_expr_test: [{ expr, eval_time: '0m', exp_samples: [sample] }] };
    expect(runPromtool([test])).toBe('');
  };

  it.each([
    'stan_lag_events',
    'stan_unacked_events',
    'stan_lost_events',
    'stan_lost_events_current',
    'stan_durable_offline',
    'stan_durable_paused',
  ])("shows the exporter's %s only if that job has none", (metric) => {
    const exported = { [`${metric}{job="exporter",durable="mail"}`]: '1' };
    const own = { [`${metric}{job="orders",durable="orders"}`]: '1' };
    expectSample(metric, exported, { labels: '{durable="mail"}', value: 1 });
    expectSample(metric, { ...exported, ...own }, { labels: '{durable="orders"}', value: 1 });
  });

  it('leaves out the concurrency limit of the replay subscription', () => {
    const series = {
      'stan_concurrency{job="orders",handler="Tickets.created"}': '4',
      'stan_concurrency{job="orders",handler="replay on \\"orders:dead.replay\\""}': '1000',
    };
    expectSample('stan_concurrency', series, { labels: '{handler="Tickets.created"}', value: 4 });
  });
});

describe('the alert rules', () => {
  it('each have a test case', () => {
    expect(Object.keys(states).sort()).toEqual(alerts.map(({ alert }) => alert).sort());
  });

  it('format every number', () => {
    expect(JSON.stringify(alerts)).not.toMatch(/\$value\s*}}/);
  });

  it('are explained in Troubleshooting, as is each kind of problem', () => {
    const page = readFileSync(join(import.meta.dirname, '../../../docs/operations/troubleshooting.md'), 'utf8');
    const names = [...alerts.map(({ alert }) => alert), ...problemKinds];
    expect(names.filter((name) => !page.includes(`\`${name}\``))).toEqual([]);
  });
});

function hasPromtool() {
  try {
    execFileSync('promtool', ['--version'], { stdio: 'ignore' });
    return true;
  } catch {
    process.stderr.write(
      'skipped: the alert rules are tested with promtool, which is not installed (apt-get install prometheus)',
    );
    return false;
  }
}

function toInput(series) {
  return { interval: '1m', input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })) };
}

/** Returns promtool's output if a test fails. */
function runPromtool(tests) {
  const folder = mkdtempSync(join(tmpdir(), 'alert-rules-'));
  const test = { rule_files: [rulesFile], evaluation_interval: '1m', tests };
  try {
    writeFileSync(join(folder, 'test.yml'), stringify(test));
    execFileSync('promtool', ['test', 'rules', join(folder, 'test.yml')], { encoding: 'utf8', stdio: 'pipe' });
    return '';
  } catch (error) {
    return `${error.stdout}${error.stderr}`;
  } finally {
    rmSync(folder, { recursive: true });
  }
}
