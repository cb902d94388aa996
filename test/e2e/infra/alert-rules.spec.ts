import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';

const rulesFile = join(import.meta.dirname, '../../../infra/observability/alert-rules.yml');
const alerts = parse(readFileSync(rulesFile, 'utf8')).groups.flatMap(({ rules }) => rules);

const subscription = '{job="orders",subject="ticket:created",queue_group="orders",durable="orders"}';
const handler = (outcome) =>
  `stan_handled_total{job="orders",subject="ticket:created",handler="Tickets.created",outcome="${outcome}"}`;
const session = 'stan_session_up{job="orders",instance="orders-0",client="server"}';
const published = 'stan_published_total{job="tickets",subject="ticket:created",outcome="failed"}';
const parked = 'stan_oldest_parked_seconds{job="orders",stream="ticket"}';

/**
 * For each alert, series that must fire it and similar ones that must not. One value per minute, in promtool notation.
 */
const states = {
  StanSessionDown: { fires: { [session]: '1 0x40' }, silent: { [session]: '1x38 0 1x4' } },
  StanLagGrows: {
    fires: { [`stan_lag_events${subscription}`]: '0+200x40' },
    // A large but shrinking backlog.
    silent: { [`stan_lag_events${subscription}`]: '9000-100x40' },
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
  },
  StanPublishesFail: {
    fires: { [published]: '_x37 1x3' },
    silent: { [published]: '1x40' },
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
  it.each(Object.entries(states))('%s fires on its condition, and stays silent on a similar one', (alert, state) => {
    expect(problemOf(alert, state.fires, { fires: true })).toBe('');
    if (state.firesAtStart !== undefined) expect(problemOf(alert, state.firesAtStart, { fires: true })).toBe('');
    expect(problemOf(alert, state.silent, { fires: false })).toBe('');
  });
});

describe('the alert rules', () => {
  it('each have a test case', () => {
    expect(Object.keys(states).sort()).toEqual(alerts.map(({ alert }) => alert).sort());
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

/** Returns promtool's error if the alert is not in the expected state after 40 minutes of these series. */
function problemOf(alert, series, { fires }) {
  const folder = mkdtempSync(join(tmpdir(), 'alert-rules-'));
  const expr = `count(ALERTS{alertname="${alert}",alertstate="firing"})`;
  const test = {
    rule_files: [rulesFile],
    evaluation_interval: '1m',
    tests: [
      {
        interval: '1m',
        input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
        promql_expr_test: [{ expr, eval_time: '40m', exp_samples: fires ? [{ labels: '{}', value: 1 }] : [] }],
      },
    ],
  };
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
