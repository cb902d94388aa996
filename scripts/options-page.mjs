// Writes docs/reference/options.md from the docstrings of the option types; `--check` fails if the page is not up to date.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import prettier from 'prettier';
import ts from 'typescript';

const root = join(import.meta.dirname, '..');
const page = join(root, 'docs', 'reference', 'options.md');
const { entryPoints } = JSON.parse(readFileSync(join(root, 'typedoc.json'), 'utf8'));

/** What most services set. The page lists these first. */
const commonOptions = {
  'The service': ['service', 'store', 'outbox', 'outboxRelay', 'contract', 'driver', 'drainTimeoutMs'],
  'A handler': ['timeoutMs', 'concurrency', 'maxDeliveries', 'backoffMs', 'inbox', 'version', 'lane', 'rateLimit'],
};

/** Heading -> option type -> prefix of its option names. Each option gets a heading, so that pages can link to it. */
const serviceSections = {
  'Service options': { StanClientOptions: '', StanServerOptions: '', StanServiceOptions: '', StanDrainOptions: '' },
  'Handler options': { StanSubscriptionOptions: '' },
  Retries: { RetryOptions: 'retry.', DeadLetterOptions: 'deadLetter.' },
  Limits: { RateLimitOptions: 'rateLimit.', PerKeyOptions: 'perKey.' },
  'Inbox and version': { InboxOptions: 'inbox.', VersionOptions: 'version.' },
  Connecting: { StanConnectionOptions: '', ReconnectOptions: 'reconnect.' },
  Publishing: { StanPublishOptions: '' },
};

/** The same, with one list item per option. An exported `…Options` type that is missing here gets its own section. */
const otherSections = {
  'emitAsync()': { StanEmitOptions: '' },
  'Outbox schedules': { StanOutboxOptions: '' },
  'send()': { StanSendOptions: '' },
  'startService()': { StartServiceOptions: '' },
  'jetstream()': { JetStreamOptions: '', JetStreamStreamOptions: 'stream.', JetStreamNamedStreamOptions: 'declare[].' },
  'Event stores': { PostgresEventStoreOptions: '', MongoEventStoreOptions: '' },
  'fromPg()': { PgAdapterOptions: '' },
  'fromPrisma()': { PrismaTransactionOptions: '' },
  StanBatch: { StanBatchOptions: '' },
  '@StanCron': { StanCronOptions: '' },
  RetryLaterException: { RetryLaterOptions: '' },
  'defineEvents()': { ContractOptions: '' },
  'defineRequests()': { RequestHandlerOptions: '' },
  'server.pause()': { PauseOptions: '' },
  StanHealthIndicator: { StanHealthOptions: '', HealthLagOptions: 'lag.' },
  StanMetrics: { StanMetricsOptions: '' },
  'openTelemetry()': { OpenTelemetryOptions: '' },
  StanLag: { StanLagOptions: '' },
  StanMonitoring: { StanMonitoringOptions: '' },
  StanAdmin: { StanAdminOptions: '', StanAdminLimits: 'limits.', StanAdminRedaction: 'redact.' },
  Dashboard: { StanDashboardOptions: '', StanDashboardSettings: '' },
  'createAsyncApiDocument()': { AsyncApiOptions: '' },
  'Test harness': { StanTestHarnessOptions: '' },
  MemoryEventStore: { MemoryEventStoreOptions: '' },
  'File store of the embedded broker': { FileStoreOptions: '' },
};

/** Listed with their defaults only: they mirror the settings of the real servers. */
const brokerTypes = { StanBrokerOptions: '', BrokerLimits: 'limits.' };

/** Listed with their defaults only: each is named after the member of the context that it sets. */
const contextTypes = { StanContextOptions: '' };

/** Results of functions, variants of listed types, and Nest's usual fields of async modules. */
const unlistedTypes = /^(Resolved|Broadcast|DurableQueue|ContractHandler|WaitForFact|StanModule)|AsyncOptions$/;

/** Options whose docstring repeats a section of the manual. The page links to that section instead. */
const explainedElsewhere = {
  service:
    "The service's name, which [sets the defaults](../guide/configuration.md#defaults): 1 to 64 letters, digits, `_` and `-`.",
  contract: 'What the service may publish, from [`defineEvents()`](../guide/typed-events.md).',
  outboxRelay: "Whether this process [publishes the outbox's events](../consistency/outbox.md#scripts).",
  requests:
    '[Contracts of requests](../guide/request-reply.md#typed-requests), by which the client validates them and their replies.',
  longIntegers:
    "`'string'` or `'number'`, to accept [integers that JavaScript would round](messages.md#payloads). A server applies it to events and requests, and a client to replies.",
  ackMode:
    "[When an event is acked](../guide/handling-events.md#acks). `'onDelivery'` and `'onArrival'` exclude `retry`, `maxDeliveries` and `deadLetter`.",
  extendAckWait:
    'Sends in-progress acks for waiting and running events, without a time limit. [Prefer `timeoutMs`](../guide/long-jobs.md#which-option-to-use).',
  throttle: "[Holds back the handler's other events](failures.md#throttles) in this instance until the delay is over.",
  virtualRates:
    '[Makes `perSecond` follow only `advance()`](../guide/testing.md#testing-a-rate-limit). Needs the virtual clock.',
  virtualDate:
    '[Makes `Date` and `Temporal.Now` follow `advance()`](../guide/testing.md#advancing-the-clock). Needs the virtual clock.',
  cron: 'Saves a [schedule](outbox.md#schedules) with this cron expression.',
  drainTimeoutMs: 'The time limit of a [graceful shutdown](../guide/shutdown.md). Keep it above the slowest handler.',
  serializer: 'Encodes [payloads](messages.md#payloads), sync or async; JSON by default.',
  rateLimiters: '[Named limiters](../guide/rate-limits.md#other-quotas). Each limiter stores its quota under its name.',
  control:
    'The subject that [stores pauses](../operations/cli.md#pause-and-resume), by default `<service>:control`. Nothing else may use it.',
  answerRequests:
    '[Replies to requests](../guide/request-reply.md). Without it, a `@MessagePattern` that names no other transport fails the start.',
  maxDeliveries:
    'The [number of deliveries](failures.md#counting-deliveries) after which a failed event goes to `deadLetter`. Without `deadLetter`, it stays pending and keeps its `maxInFlight` slot.',
  backoffMs:
    'The [delays between deliveries](../guide/failures.md#backoff). Needs JetStream and a durable queue group, and excludes `lane`, `singleActive` and `maxInFlight: 1`.',
  lane: "Returns the name of an event's [lane](../consistency/ordering.md#lanes): 1 to 200 characters or an integer; `null` or `undefined` for none. In each instance, the events of a lane run one at a time, in stored order.",
  rateLimit:
    "[`{ perSecond }`, or a name in `rateLimiters`](../guide/rate-limits.md). An event waits for its point before any transaction starts. Excludes `ackMode: 'onDelivery'` and `'onArrival'`.",
  maxInFlight:
    'The maximum number of unacked events per instance. It affects [ordering](../consistency/ordering.md) and [backlogs](delivery.md#backlogs).',
  queueGroup:
    'The [queue group](../guide/handling-events.md#queue-groups-and-durables). Avoid `:`, which STAN uses to join durable name and group.',
  publishOnly:
    '[Subscribes no handlers](setup.md#the-start), although the app has some. The server opens no session, and health ignores it.',
  'inbox.consumer': 'The name under which ids are recorded: 1 to 200 characters.',
  'stream.replicas': 'The [number of servers](../operations/jetstream.md#durability) that store each new stream.',
  'stream.maxAgeMs': 'How long an event is kept, by default forever.',
  'stream.maxMessages': 'Beyond this count, the oldest events are dropped.',
  'stream.maxBytes': 'Beyond this size, including headers, the oldest events are dropped.',
  stream: 'The settings of created streams, [with exceptions](jetstream.md#the-streams-of-a-service).',
  domain: 'The [JetStream domain](jetstream.md#leaf-nodes-and-accounts), one token of a subject.',
  sparesOutages:
    'While failures look like an [outage](failures.md#outages), events are redelivered past `maxDeliveries` instead of becoming dead letters.',
  isOutage:
    'Overrides [what counts as an outage](failures.md#recognizing-an-outage), unless it returns `undefined` or throws.',
  singleActive:
    'Lets only one instance handle events while the others [stand by](delivery.md#singleactive), which extends the order of `lane` to the whole service. Needs JetStream 2.11 or later, a durable queue group, and `lane` or `concurrency: 1`. In a queue group, a `lane` without `version` needs an explicit `true` or `false`.',
  id: 'The [event id](../guide/publishing.md#event-id-key-and-headers), a non-empty string.',
  key: 'The [entity that the event is about](../guide/publishing.md#event-id-key-and-headers), a non-empty string.',
  every: 'Due at `from` plus each multiple of this interval, [in the calendar of `timeZone`](outbox.md#due-times).',
  maxPendingPublishBytes:
    'The size of the buffer for pending publishes, including those in flight. When it is full, a publish is rejected at once. Each counts as its payload and headers plus at least 256 bytes. With small events, a full buffer takes up to twice this much memory.',
  imports: 'Modules whose providers the guards or the factory inject.',
  traceUrl:
    '[Links events and dead letters to their traces](../operations/dashboard.md#link-to-traces), as their `traceUrl`.',
  existing:
    "What to do if an existing stream differs from `stream` or `declare`. `'keep'` logs the differences. `'update'` raises limits and adds subjects, but [never lowers a limit](../operations/jetstream.md), and excludes `streams: 'require'`.",
  delayMs: '[Delays the event](../guide/delayed-events.md). Not with `at`.',
  at: 'Like `delayMs`, with a date.',
  ttlMs: 'The [time to live](scheduling.md#delayed-events).',
  enableShutdownHooks:
    "Whether signals start a [graceful shutdown](../guide/shutdown.md), or a list of those that do. `true` and `[]` mean all of Nest's signals, including SIGHUP and SIGUSR2.",
  streams: "`'require'` if you [manage streams yourself](../operations/jetstream.md#streams).",
  declare: '[Streams for several subjects](../operations/jetstream.md#wildcards), each created when first needed.',
  consumers:
    "`'require'` if durable consumers are [managed elsewhere](jetstream.md#consumers). They are then never changed; others are still created.",
  size: 'The maximum number of [items in one write](../consistency/batches.md#size-and-concurrency).',
  versionField:
    'The property that carries the [schema version](../guide/typed-events.md#schema-versions). No payload may have it itself.',
};

const introductions = {
  'Handler options': '`false` turns an option off.',
  Retries:
    'A failed run is repeated within its delivery, after a delay. If that delay would take more than three quarters of the remaining ack wait, the event waits for its redelivery instead.',
  StanBroker: 'The API documentation of `StanBrokerOptions` describes these options, shown here with their defaults:',
  'Event stores': '`schema` and `migrate` are for Postgres, `prefix` and `lockWaitMs` for MongoDB.',
  StanContextOptions: 'Each sets the [matching member of the context](../guide/handling-events.md#the-context):',
  StanAdmin: 'It also takes `servers`, `driver`, `clusterId`, `clientId` and `connection`.',
};

const config = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => readFileSync(path, 'utf8')).config;
const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, root);
const files = entryPoints.map((path) => join(root, path));
const program = ts.createProgram(files, { ...options, noEmit: true });
const checker = program.getTypeChecker();
const exported = new Map(
  files
    .flatMap((file) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file))))
    .map((symbol) => [symbol.name, symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol]),
);

const listedTypes = new Set(
  Object.values({ ...serviceSections, ...otherSections, brokerTypes, contextTypes }).flatMap(Object.keys),
);
const remainingTypes = [...exported.keys()].filter(
  (name) => name.endsWith('Options') && !listedTypes.has(name) && !unlistedTypes.test(name),
);
const seen = new Set();
/** An option that `forRoot()` redeclares is listed once. */
const headings = new Set();
const text = [
  '# Options',
  '<!-- Written by `npm run docs:options` from the docstrings in lib/. -->',
  'Most services need only these:',
  Object.entries(commonOptions)
    .map(
      ([owner, names]) => `- **${owner}**: ${names.map((name) => `[\`${name}\`](#${name.toLowerCase()})`).join(', ')}`,
    )
    .join('\n'),
  '`StanModule.forRoot()` takes the options up to [Publishing](#publishing), and requires only `service`. An unknown or invalid option fails the start. Numbers and booleans may be [strings](../guide/configuration.md#async-configuration-with-configmodule). Names that end in `Ms` are milliseconds.',
  ...Object.entries(serviceSections).flatMap(([heading, types]) => describeSection(heading, types, formatHeadings)),
  ...Object.entries(otherSections).flatMap(([heading, types]) => describeSection(heading, types, formatList)),
  ...describeSection('StanBroker', brokerTypes, formatNames),
  ...describeSection('StanContextOptions', contextTypes, formatNames),
  ...remainingTypes.flatMap((name) => describeSection(name, { [name]: '' }, formatList)),
]
  .filter(Boolean)
  .join('\n\n');
const formatted = await prettier.format(text, { ...(await prettier.resolveConfig(page)), parser: 'markdown' });

if (!process.argv.includes('--check')) writeFileSync(page, formatted);
else if (readFileSync(page, 'utf8') !== formatted) {
  console.error('docs/reference/options.md is not what the docstrings say: npm run docs:options');
  process.exitCode = 1;
}

function describeSection(heading, types, format) {
  const byName = new Map();
  for (const [typeName, prefix] of Object.entries(types)) {
    const symbol = exported.get(typeName);
    if (!symbol) throw new Error(`no entry point exports ${typeName}`);
    for (const property of checker.getDeclaredTypeOfSymbol(symbol).getProperties()) {
      const declaration = property.declarations?.[0];
      const owner = declaration?.parent.name?.text;
      // An inherited option belongs to the section of its own type.
      if (seen.has(declaration) || isInternal(property) || (listedTypes.has(owner) && owner !== typeName)) continue;
      seen.add(declaration);
      const name = prefix + property.name;
      if (format === formatHeadings && headings.has(name)) continue;
      if (format === formatHeadings) headings.add(name);
      if (!byName.has(name)) byName.set(name, readOption(name, property));
    }
  }
  const undescribed = [...byName.values()].find(({ description }) => description === '');
  if (undescribed && format !== formatNames) throw new Error(`${heading}: ${undescribed.name} has no docstring`);
  const common = format === formatHeadings ? Object.values(commonOptions).flat() : [];
  const rank = ({ name }) => (common.includes(name) ? common.indexOf(name) : common.length);
  const entries = [...byName.values()].sort((left, right) => rank(left) - rank(right));
  return entries.length === 0 ? [] : [`## ${heading}`, introductions[heading], format(entries)];
}

function formatHeadings(entries) {
  return entries
    .flatMap(({ name, type, range, defaultText, description }) => [
      `### ${name}`,
      [type, range, defaultText].filter(Boolean).join('; '),
      description,
    ])
    .filter(Boolean)
    .join('\n\n');
}

function formatList(entries) {
  return entries
    .map(({ name, range, defaultText, description }) => {
      const summary = [range, defaultText].filter(Boolean).join('; ');
      return `- **${name}**${summary && ` (${summary})`}${description && `: ${description.replaceAll('\n', ' ')}`}`;
    })
    .join('\n');
}

function formatNames(entries) {
  return entries
    .map(({ name, defaultText }) => `**${name}**${defaultText ? ` (${defaultText.replace('default ', '')})` : ''}`)
    .join(', ');
}

function readOption(name, property) {
  const defaultTag = property.getJsDocTags(checker).find((tag) => tag.name === 'defaultValue');
  const type = checker.typeToString(
    checker.getNonNullableType(checker.getTypeOfSymbol(property)),
    undefined,
    ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope,
  );
  // The "Source:" line of a docstring is for maintainers.
  const comment = plain(ts.displayPartsToString(property.getDocumentationComment(checker))).replace(
    /\sSource: [^]*/,
    '',
  );
  const [text, serviceDefault] = comment.split('\nWith `forRoot()`: ');
  const [, before, unit = '', after = ''] = /^([^]*?)(?:(?:^|\s)Unit:\s([^]*?)\.(\s[^]*)?)?$/.exec(text);
  return {
    name,
    // `any` says nothing, and a unit implies `number`.
    type: type !== 'any' && !(type === 'number' && unit) && `\`${type}\``,
    range: unit.replaceAll('\n', ' ').replace(/^(milliseconds|count|bytes)(, (?!in whole)|$)/, ''),
    defaultText: describeDefault(ts.displayPartsToString(defaultTag?.text).trim(), serviceDefault?.replace(/\.$/, '')),
    description: explainedElsewhere[name] ?? (before + after).trim(),
  };
}

/** The default under `forRoot()` comes first, since that is the one most readers have. */
function describeDefault(value, serviceDefault) {
  const isProse = /[a-z'] [a-z]/.test(value);
  const own = ['', 'undefined'].includes(value) ? undefined : isProse ? value : `\`${value}\``;
  if (serviceDefault === undefined) return own && `default ${own}`;
  return `default ${serviceDefault}${own === undefined ? '' : ` (without \`forRoot()\`: ${own})`}`;
}

function isInternal(property) {
  return property.getJsDocTags(checker).some(({ name }) => name === 'internal');
}

/** `{@link x}` as code. */
function plain(comment) {
  return comment.replaceAll(/\{@link (\w+)\}/g, '`$1`');
}
