import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { defineConfig, type MarkdownRenderer } from 'vitepress';

/** A section of the sidebar, in the order of the README's table. */
function group(text: string, pages: Readonly<Record<string, string>>) {
  return { text, items: Object.entries(pages).map(([link, title]) => ({ text: title, link })) };
}

const sidebar = [
  group('Start', {
    '/start/install': 'Install',
    '/reference/switching': 'Switching an existing app',
    '/start/nx': 'Nx workspaces',
    '/start/how-it-works': 'How it works',
    '/start/jetstream-start': 'Your first service',
    '/start/example-service': 'Example service',
  }),
  group('Guides', {
    '/guide/configuration': 'Configuration',
    '/guide/handling-events': 'Handling events',
    '/guide/publishing': 'Publishing',
    '/guide/failures': 'Retries and failures',
    '/guide/dead-letters': 'Dead letters (DLQ)',
    '/guide/long-jobs': 'Long jobs',
    '/guide/delayed-events': 'Delayed events',
    '/guide/recurring-events': 'Recurring events (cron)',
    '/guide/schedules': 'A schedule per customer',
    '/guide/rate-limits': 'Rate limits',
    '/guide/webhooks': 'Sending webhooks',
    '/guide/request-reply': 'Request-reply',
    '/guide/typed-events': 'Typed events',
    '/guide/testing': 'Testing',
    '/guide/shutdown': 'Graceful shutdown',
  }),
  group('Consistency', {
    '/consistency/exactly-once': 'Exactly-once processing',
    '/consistency/outbox': 'Transactional outbox',
    '/consistency/ordering': 'Ordering',
    '/consistency/batches': 'Batches',
    '/consistency/prisma': 'Prisma',
    '/consistency/drizzle': 'Drizzle',
    '/consistency/mikro-orm': 'MikroORM',
    '/consistency/mongodb': 'MongoDB',
  }),
  group('Recipes', {
    '/recipes/sagas': 'Sagas',
    '/recipes/progress': 'Progress and results',
    '/recipes/fan-out': 'Fan-out',
    '/recipes/priorities': 'Priorities',
    '/recipes/mysql-inbox': 'An inbox on MySQL',
    '/recipes/mongoose-service': 'A service on Mongoose',
    '/start/recipes': 'More recipes',
  }),
  group('Operations', {
    '/operations/production': 'Going to production',
    '/operations/jetstream': 'JetStream in production',
    '/operations/observability': 'Health, metrics and tracing',
    '/operations/dashboard': 'Dashboard',
    '/operations/cli': 'Command line',
    '/operations/admin': 'Admin API',
    '/operations/troubleshooting': 'Troubleshooting',
  }),
  group('NATS Streaming', {
    '/stan/tutorial': 'Tutorial',
    '/stan/listeners-and-publishers': 'From Listener and Publisher',
    '/stan/nats-streaming': 'Running on STAN',
    '/stan/migrating-to-jetstream': 'Migrating to JetStream',
  }),
  group('Reference', {
    '/reference/': 'Overview',
    '/reference/options': 'Options',
    '/reference/errors': 'Errors',
    '/reference/setup': 'Setup',
    '/reference/delivery': 'Delivery',
    '/reference/failures': 'Failures',
    '/reference/timeouts': 'Timeouts and aborts',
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
    '/reference/permissions': 'Permissions',
    '/reference/observability': 'Metrics and logs',
    '/reference/cli': 'Command line',
    '/reference/admin': 'Admin API',
    '/reference/dashboard': 'Dashboard',
    '/reference/doctor-rules': 'Rules of doctor',
    '/reference/protocol': 'Protocol',
    '/reference/benchmarks': 'Benchmarks',
    '/reference/comparison': 'Comparison',
    '/reference/nest-patches': 'Patches of Nest',
    '/reference/support': 'Support and stability',
    '/reference/upgrading': 'Upgrading',
  }),
];

/** Written by typedoc before the site is built. */
const apiPages = join(import.meta.dirname, '../../docs/api/typedoc-sidebar.json');

/** Files outside docs/ are not on the site, so a link to one becomes its text and its path. */
function replaceLinksToFiles(markdown: MarkdownRenderer): void {
  markdown.core.ruler.push('links-to-files', ({ tokens, env }) => {
    // The API pages are nested more deeply, and link only to each other.
    if ((env as { relativePath?: string }).relativePath?.startsWith('api/') === true) return;
    let path: string | undefined;
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      if (token.type === 'link_open') path = /^\.\.\/\.\.\/([^#]+)/.exec(token.attrGet('href') ?? '')?.[1];
      if (path === undefined || !token.type.startsWith('link_')) continue;
      token.content = token.type === 'link_close' ? ` (<code>${path}</code>)` : '';
      token.type = 'html_inline';
    }
  });
}

/**
 * GitHub's anchors, which the pages link to: VitePress would turn `inbox.id` into `inbox-id`. The exception is the
 * underscore, which becomes a hyphen in the links of the API pages.
 */
function slugify(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
    .trim()
    .replaceAll(/[\s_]/g, '-');
}

export default defineConfig({
  title: 'nestjs-stan',
  description: 'The NestJS transport for NATS Streaming and JetStream',
  cleanUrls: true,
  // A copy of docs/, because each page imports Vue, which resolves only inside this package.
  srcDir: '.cache',
  outDir: join(import.meta.dirname, '../../.cache/site'),
  cacheDir: join(import.meta.dirname, '../../.cache/vitepress'),
  // Examples are 120 columns wide, and the options that they teach are often at the end of a line.
  head: [['style', {}, '.vp-doc :is(.language-ts, .language-bash) pre code { white-space: pre-wrap; width: auto }']],
  markdown: { anchor: { slugify }, config: replaceLinksToFiles },
  themeConfig: {
    search: { provider: 'local' },
    nav: [
      { text: 'Start', link: '/start/install' },
      { text: 'Switching', link: '/reference/switching' },
      { text: 'Guides', link: '/guide/configuration' },
      { text: 'Reference', link: '/reference/' },
      { text: 'API', link: '/api/' },
    ],
    sidebar: {
      '/': sidebar,
      '/api/': existsSync(apiPages) ? (JSON.parse(readFileSync(apiPages, 'utf8')) as { text: string }[]) : [],
    },
    outline: 'deep',
  },
});
