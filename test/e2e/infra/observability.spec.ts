// @module-tag slow
import { parser } from '@prometheus-io/lezer-promql';
import { Registry } from 'prom-client';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { MetricsPage } from '../../../lib/cli/exporter/metrics-page.js';
import { StanMetrics } from '../../../lib/telemetry/prometheus/index.js';
import { readInfra } from './manifests.js';

interface Board {
  readonly panels: readonly { readonly title: string; readonly targets: readonly { readonly expr: string }[] }[];
}

interface Rules {
  readonly groups: readonly { readonly rules: readonly { readonly alert: string; readonly expr: string }[] }[];
}

const board = JSON.parse(readInfra('observability/grafana-dashboard.json')) as Board;
const rules = (parse(readInfra('observability/alert-rules.yml')) as Rules).groups.flatMap((group) => group.rules);
const queries = [
  ...board.panels.flatMap(({ title, targets }) => targets.map(({ expr }) => [title, expr] as const)),
  ...rules.map(({ alert, expr }) => [alert, expr] as const),
];

describe('the Grafana dashboard and alert rules of infra/observability', () => {
  it.each(queries)('%s: the query parses, and uses only existing metrics and labels', (_, query) => {
    const { metrics } = readQuery(query);
    const real = realMetrics();
    expect(metrics.length).toBeGreaterThan(0);
    for (const { name, labels } of metrics) {
      expect([...real.keys()]).toContain(name);
      for (const label of labels) expect([...(real.get(name) ?? []), ...fromPrometheus]).toContain(label);
    }
    for (const label of groupingsOf(query)) {
      const known = metrics.flatMap(({ name }) => real.get(name) ?? []);
      expect([...known, ...fromPrometheus]).toContain(label);
    }
  });

  it('cover every metric, and have no duplicate panel or alert', () => {
    const shown = new Set(queries.flatMap(([, query]) => readQuery(query).metrics.map(({ name }) => name)));
    const missing = [...realMetrics().keys()].filter((name) => !shown.has(name) && !/_(sum|count)$/.test(name));
    expect(missing).toEqual([]);
    expect(new Set(rules.map(({ alert }) => alert)).size).toBe(rules.length);
    expect(new Set(board.panels.map(({ title }) => title)).size).toBe(board.panels.length);
  });

  it.each(['sum by (job (stan_session_up)', 'sum(stan_session_up{a=})', 'nosuch(stan_session_up)'])(
    'fail validation with the invalid query %s',
    (query) => {
      expect(() => readQuery(query)).toThrow();
    },
  );
});

/** Labels that Prometheus itself adds. */
const fromPrometheus = ['job', 'instance', 'le'];

/** The series of a real registry in each format and of the exporter, with their labels. */
function realMetrics(): Map<string, readonly string[]> {
  const found = [Registry.PROMETHEUS_CONTENT_TYPE, Registry.OPENMETRICS_CONTENT_TYPE].flatMap((contentType) => {
    const registry = new Registry();
    registry.setContentType(contentType as never);
    const metrics = new StanMetrics({ registry });
    const all = registry.getMetricsAsArray() as unknown as { name: string; labelNames: string[]; buckets?: unknown }[];
    metrics.close();
    return all;
  });
  const series = found.flatMap(({ name, labelNames, buckets }): [string, readonly string[]][] =>
    buckets === undefined
      ? [[name, labelNames]]
      : ['bucket', 'sum', 'count'].map((part) => [`${name}_${part}`, [...labelNames, 'le']]),
  );
  const page = new MetricsPage().write(undefined, undefined, { findings: [], subscriptions: [], isComplete: true });
  const exported = [...page.matchAll(/^(stan_doctor\w+)(.*)/gm)].map(([, name, rest]) => [
    name,
    rest.match(/\w+(?==)/g) ?? [],
  ]);
  return new Map([...series, ...exported]);
}

function groupingsOf(query: string): string[] {
  return [...query.matchAll(/by \(([^)]*)\)/g)].flatMap(([, labels = '']) => labels.split(',').map((it) => it.trim()));
}

/** The metrics and labels that a query uses. @throws Error if it does not parse */
function readQuery(query) {
  // The Grafana variable stands for a duration.
  const text = query.replaceAll('$__rate_interval', '5m');
  const metrics = [];
  parser.parse(text).iterate({
    enter: ({ type, from, to }) => {
      const part = text.slice(from, to);
      if (type.isError) throw new Error(`${query}: unexpected "${part}" at ${from}`);
      if (type.name === 'Identifier') metrics.push({ name: part, labels: [] });
      // The labels of `by (…)` come before their metric.
      if (type.name === 'UnquotedLabelMatcher') metrics.at(-1).labels.push(/^\w+/.exec(part)[0]);
    },
  });
  return { metrics };
}
