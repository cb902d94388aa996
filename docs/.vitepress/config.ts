import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { defineConfig } from 'vitepress';

/** A section of the sidebar, in the order of the README's table. */
function group(text: string, pages: Readonly<Record<string, string>>) {
  return { text, items: Object.entries(pages).map(([link, title]) => ({ text: title, link })) };
}

const sidebar = [
  group('Start', {
    '/jetstream-start': 'Start with JetStream',
    '/example-service': 'Example service',
    '/recipes': 'Recipes',
  }),
  group('Guides', {
    '/guide/configuration': 'Configuration',
    '/guide/handling-events': 'Handling events',
    '/guide/publishing': 'Publishing',
    '/guide/failures': 'Retries and failures',
    '/dead-letters': 'Dead letters (DLQ)',
    '/delayed-events': 'Delayed events',
    '/recurring-events': 'Recurring events (cron)',
    '/rate-limits': 'Rate limits',
    '/webhooks': 'Sending webhooks',
    '/request-reply': 'Request-reply',
    '/typed-events': 'Typed events',
    '/testing': 'Testing',
    '/guide/shutdown': 'Graceful shutdown',
  }),
  group('Consistency', {
    '/exactly-once': 'Exactly-once processing',
    '/outbox': 'Transactional outbox',
    '/ordering': 'Ordering',
    '/batches': 'Batches',
    '/mongodb': 'MongoDB',
  }),
  group('Operations', {
    '/jetstream': 'JetStream in production',
    '/observability': 'Health, metrics and tracing',
    '/dashboard': 'Dashboard',
    '/cli': 'Command line',
    '/admin': 'Admin API',
    '/troubleshooting': 'Troubleshooting',
  }),
  group('NATS Streaming', {
    '/tutorial': 'Tutorial',
    '/nats-streaming': 'Running on STAN',
    '/migrating-to-jetstream': 'Migrating to JetStream',
  }),
  group('Reference', {
    '/reference/options': 'Options',
    '/reference/errors': 'Errors',
    '/reference/setup': 'Setup',
    '/reference/delivery': 'Delivery',
    '/reference/failures': 'Failures',
    '/reference/connections': 'Connections and shutdown',
    '/reference/testing': 'Test harness',
    '/reference/messages': 'Payloads and headers',
    '/reference/requests': 'Requests',
    '/reference/dead-letters': 'Dead letters',
    '/reference/scheduling': 'Delays, schedules and rate limits',
    '/reference/event-store': 'Event store',
    '/reference/outbox': 'Outbox',
    '/reference/batches': 'Batches',
    '/reference/jetstream': 'JetStream',
    '/reference/observability': 'Metrics and logs',
    '/reference/admin': 'Admin API',
    '/reference/dashboard': 'Dashboard',
    '/doctor-rules': 'Rules of doctor',
    '/protocol': 'Protocol',
    '/benchmarks': 'Benchmarks',
    '/comparison': 'Comparison',
    '/switching': 'Switching',
    '/nest-patches': 'Patches of Nest',
    '/upgrading': 'Upgrading',
  }),
];

/** Written by typedoc before the site is built. */
const apiPages = join(import.meta.dirname, '../api/typedoc-sidebar.json');

export default defineConfig({
  title: 'nestjs-stan',
  description: 'The NestJS transport for NATS Streaming and JetStream',
  cleanUrls: true,
  outDir: join(import.meta.dirname, '../../.cache/site'),
  cacheDir: join(import.meta.dirname, '../../.cache/vitepress'),
  // Files of the repository that pages link to are not pages of the site.
  ignoreDeadLinks: [/^(\.\/)?(\.\.\/)+(README|CONTRIBUTING|CHANGELOG|sample-app|infra|lib|test|bench|examples)/],
  themeConfig: {
    search: { provider: 'local' },
    nav: [
      { text: 'Guide', link: '/guide/configuration' },
      { text: 'Start', link: '/jetstream-start' },
      { text: 'API', link: '/api/' },
    ],
    sidebar: [
      ...sidebar,
      {
        text: 'API',
        collapsed: true,
        items: existsSync(apiPages) ? (JSON.parse(readFileSync(apiPages, 'utf8')) as { text: string }[]) : [],
      },
    ],
    outline: 'deep',
  },
});
