/**
 * Which files `npm test` and the gate leave out. A file that is not listed here runs in both, so a new test needs no
 * entry unless it is slow. The evidence of a rule in docs/reference/protocol.md must stay in the gate, on a real server.
 */
const specs = (folder: string, names: readonly string[]): string[] =>
  names.map((name) => `test/${folder}/${name.endsWith('/') ? `${name}**/*` : name}.spec.ts`);

/**
 * Left out of `npm test`, and run by the gate. They wait in real time, start a database or generate many inputs, or they
 * test tools that a service does not load.
 */
export const slow = {
  unit: specs('unit', [
    'admin/',
    'asyncapi/',
    'broker/',
    'cli/',
    'core/{util/encoded-data,released-formats}',
    'core/cron/cron-schedule',
    'core/outbox/relay',
    'core/payload/headers',
    'core/publishing/publish-ledger.property',
    'dashboard/',
    'docs/',
    'drivers/jetstream/delayed/',
    'drivers/jetstream/jetstream-driver.scripted',
    'drivers/stan/stan-driver.sessions',
    'migrate/',
    'models/',
    'nest/patches/nest-copies.two-copies',
    'options-objects',
    'scripts/',
    'secrets',
    'testing/stan-test-harness.{clock,jetstream,limits,schedules,timeouts}',
  ]),
  contract: specs('contract', [
    'admin/',
    'batches',
    'cli/',
    'connect-errors',
    'dashboard',
    'dead-letters/{failing-events,large-dead-letters,replay-to-handler}',
    'event-store/',
    'ignored-acks',
    'lost-sessions',
    'observe/',
    'outages',
    'outbox',
    'pause',
    'recurring-events',
    'rejected-events',
    'requests/{contracts,failures,replies}',
    'retries',
    'service-roles',
    'sources',
    'volume',
  ]),
};

/** They test Nest's pipeline or a database, so the embedded broker is enough. */
const brokerIndependent = specs('contract', [
  'cli/{doctor-database,find-in-event-store}',
  'contracts',
  'event-store/{rounded-ids,transactions}',
  'filters',
  'interceptors',
  'observe/opentelemetry-metrics',
  'other-transports',
  'requests/{contracts,failures}',
]);

/** Left out of the gate, by project. The weekly workflow runs them with `bash .ci/run --full`. */
export const weekly: Readonly<Record<string, readonly string[]>> = {
  // The gate runs these features on JetStream and on the embedded STAN broker.
  'contract-real': [
    ...brokerIndependent,
    ...specs('contract', [
      'added-handlers',
      'admin/admin',
      'batches',
      'cli/{forget,forget-database,payloads,tail}',
      'dashboard',
      'dead-letters/{failing-events,replay-to-handler}',
      'event-store/{version-gate,version-gate-faults}',
      'headers/outbox-envelope',
      'observe/{channels,metrics,tracing}',
      'outages',
      'outbox',
      'outbox-relay',
      'pause',
      'rejected-events',
      'service-roles',
      'sources',
      'user-code',
    ]),
  ],
  'contract-jetstream': brokerIndependent,
  // Each ledger kills many processes, so it runs on one of the two servers.
  faults: specs('faults', [
    '{batches-under-kills,billing-ledger,commit-order-ledger,outbox-ledger}',
    'crash-loop.real',
    'delayed-events-ledger.real',
    'migrate/!(live-move)',
  ]),
  // The gate has the rollback of each adapter in transaction-rules, and a timeout on pg in contract/sources.
  stores: specs('stores', ['timeouts']),
  'faults-jetstream': specs('faults', ['exactly-once-under-kills']),
  e2e: specs('e2e', [
    // The tutorial runs these programs.
    'demos/demos',
    'sample-app/{npm-start,publish-and-listen}',
    // The playground's page in a browser. The gate tests the services behind it.
    'sample-app/page',
    // The gate runs these on the real server.
    'sample-app/observability',
    'service-processes',
    // Faults of the embedded broker's file store.
    'cli/disk-full',
    'store-migration/',
  ]),
  'e2e-real': specs('e2e', ['infra/{command-lines,jetstream-cluster}.real', 'sample-app/{counting,crashes}.real']),
  'foreign-clients': specs('foreign-clients', ['after-migration', 'nats-headers']),
  stress: specs('stress', ['broker/store-crash']),
};
