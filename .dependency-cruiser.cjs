/** The folders of lib/ and which way imports go (see CONTRIBUTING.md). */
const folder = (name) => `^lib/${name}/`;
/** Each folder of core, and the folders below it that it may import besides `util` and `errors`. */
const inCore = (folders) =>
  folders.map(([name, below]) =>
    only(`core/${name}`, { path: folder(`core/${name}`) }, [
      folder(`core/(${[name, 'util', 'errors', ...below].join('|')})`),
    ]),
  );
/** How groups of options are declared: also used by the broker and the command. */
const optionRules = '^lib/core/options/(bounds|flags|read-options|rules)\\.ts$';
/** Subject matching, time units and small helpers, which the broker shares with the clients. */
const natsBasics = '^lib/core/(util/(clock|hide-internals|synchronization)|options/(durations|subject-patterns))\\.ts$';
/** `StanModule.forRoot()`, which also builds the lag monitor and loads the JetStream driver. */
const stanModule = '^lib/nest/(module/|stan\\.module\\.ts$)';
const only = (name, from, to, comment) => ({
  name,
  comment,
  severity: 'error',
  from,
  to: { path: '^lib/', pathNot: to },
});

/** Each folder of the broker with all that is in it, and the folders below it that it may import. */
const inBroker = (folders) =>
  folders.map(([name, below]) =>
    only(`broker/${name}`, { path: folder(`broker/${name}`) }, [
      folder(`broker/(${[name, ...below].join('|')})`),
      optionRules,
      natsBasics,
      folder('core/errors'),
    ]),
  );

/** The folders and files of lib/nest, from the top down. Each imports only from its own folder and from later rows. */
const nestLayers = [
  ['stan.module.ts', 'start-service.ts'],
  ['module/'],
  ['health/'],
  ['stan-outbox.ts'],
  ['outbox/'],
  ['server-stan.ts', 'client-stan.ts'],
  ['server/', 'client/', 'request-contract.ts'],
  ['subscriptions/', 'requests/'],
  ['diagnostics/', 'listeners/', 'shutdown/'],
  ['handlers/', 'log/'],
  ['patches/', 'event-contract.ts', 'stan-batch.ts', 'stan-cron.ts', 'stan-parked.ts'],
  ['stan-context.ts', 'stan-event-pattern.ts'],
  ['metadata/', 'compat/', 'until-complete.ts'],
];
/** The same for lib/drivers/jetstream. */
const jetStreamLayers = [
  ['jetstream-driver.ts'],
  ['jetstream-channels.ts', 'jetstream-core.ts', 'jetstream-waiting-stream.ts', 'server-errors.ts'],
  ['publishing/', 'reading/'],
  ['delayed/'],
  ['streams/'],
  ['ack-floor.ts'],
  ['find-event.ts'],
  ['connection/'],
  ['escape-name.ts', 'jetstream-options.ts', 'nats-headers.ts'],
];
/** The same for lib/stores/postgres. */
const postgresLayers = [
  ['index.ts'],
  ['postgres-event-store.ts'],
  ['store-admin.ts', 'check-adapter.ts', 'adapters/'],
  ['outbox/'],
  ['records/'],
  ['transactions/'],
  ['outbox-tables.ts', 'rows.ts', 'postgres-event-store.options.ts', 'pg-version.ts'],
  ['array-parameters.ts', 'database-error.ts', 'migrations.ts', 'statement-names.ts'],
];
const inLayers = (parent, layers) => {
  const toPath = (name) => `^lib/${parent}/${name.replaceAll('.', '\\.')}`;
  return layers.flatMap((layer, index) =>
    layer.map((name) =>
      only(`${parent}/${name}`, { path: toPath(name) }, [
        `^lib/(?!${parent}/)`,
        ...[name, ...layers.slice(index + 1).flat()].map(toPath),
      ]),
    ),
  );
};

module.exports = {
  forbidden: [
    {
      name: 'no-circular',
      comment: 'Files that know each other, if only by type, are one file or need an interface between them',
      severity: 'error',
      from: {},
      to: { circular: true },
    },
    {
      name: 'no-circle-of-folders',
      comment: 'A folder that needs another is above it; what both need is a folder of its own below them',
      severity: 'error',
      scope: 'folder',
      from: { path: '^lib/' },
      to: { circular: true },
    },
    { name: 'not-to-unresolvable', severity: 'error', from: {}, to: { couldNotResolve: true } },
    only('core/util', { path: folder('core/util') }, [folder('core/util')]),
    ...inCore([
      ['errors', []],
      ['reports', []],
      ['store', ['reports']],
      ['options', ['reports', 'store']],
      ['environment', ['options']],
      ['payload', ['options']],
      ['driver', ['options', 'reports']],
      ['publishing', ['driver', 'options', 'payload', 'reports']],
      ['dead-letters', ['driver', 'options', 'payload', 'publishing']],
      ['instances', ['dead-letters', 'driver', 'options', 'payload', 'reports']],
      ['limits', ['driver', 'options', 'reports', 'store']],
      ['delivery', ['dead-letters', 'driver', 'instances', 'limits', 'options', 'payload', 'reports']],
      ['exactly-once', ['dead-letters', 'delivery', 'driver', 'limits', 'options', 'payload', 'reports', 'store']],
      ['batches', ['delivery', 'exactly-once', 'options', 'reports', 'store']],
      ['cron', ['driver', 'exactly-once', 'options', 'payload', 'reports', 'store']],
      ['outbox', ['driver', 'options', 'reports', 'store']],
      ['observe', ['delivery', 'driver', 'exactly-once', 'options', 'payload', 'publishing', 'reports']],
    ]),
    only('stores-import-core', { path: '^lib/stores/([^/]+)/' }, ['^lib/stores/$1/', folder('core')]),
    {
      name: 'stores-load-no-package-of-a-database',
      severity: 'error',
      from: { path: '^lib/stores/' },
      // @nestjs/common is for its Logger: a store also runs without a ServerStan.
      to: { path: 'node_modules/', pathNot: 'node_modules/(class-validator|p-limit|@types/node|@nestjs/common)/' },
    },
    only('drivers-import-core', { path: '^lib/drivers/([^/]+)/' }, ['^lib/drivers/($1|shared)/', folder('core')]),
    only('nest-imports-drivers-and-core', { path: folder('nest'), pathNot: stanModule }, [
      folder('(nest|drivers|core)'),
    ]),
    only('stan-module', { path: stanModule }, [folder('(nest|stan-monitoring|jetstream|drivers|core)')]),
    ...inLayers('nest', nestLayers),
    ...inLayers('drivers/jetstream', jetStreamLayers),
    ...inLayers('stores/postgres', postgresLayers),
    only('telemetry', { path: folder('telemetry') }, [
      folder('telemetry'),
      folder('core'),
      folder('nest'),
      folder('stan-monitoring'),
    ]),
    {
      name: 'one-importer-of-opentelemetry',
      comment: 'An optional peer: only its own entry point may load it',
      severity: 'error',
      from: { path: '^lib/', pathNot: folder('telemetry/opentelemetry') },
      to: { path: 'node_modules/@opentelemetry/' },
    },
    {
      name: 'one-importer-of-prometheus',
      comment: 'An optional peer: only its own entry point may load it',
      severity: 'error',
      from: { path: '^lib/', pathNot: folder('telemetry/prometheus') },
      to: { path: 'node_modules/(prom-client|@prometheus-io/client)/' },
    },
    only('dashboard', { path: '^lib/dashboard/[^/]+$' }, [folder('(dashboard|admin|nest|core)')]),
    only('dashboard-server', { path: folder('dashboard/server') }, [folder('(dashboard/server|admin|core)')]),
    only(
      'dashboard-page',
      { path: folder('dashboard/page') },
      [
        folder('(dashboard/page|admin/api)'),
        '^lib/dashboard/server/api-types\\.ts$',
        '^lib/core/(errors/shell-command|util/format|options/subject-patterns)\\.ts$',
      ],
      'The page runs in a browser',
    ),
    {
      name: 'dashboard-behind-its-entry-point',
      severity: 'error',
      from: { path: '^lib/', pathNot: [folder('dashboard'), '^lib/cli/dashboard\\.ts$'] },
      to: { path: folder('dashboard') },
    },
    {
      name: 'dashboard-server-knows-no-nest',
      comment: 'The command serves it without Nest',
      severity: 'error',
      from: { path: folder('dashboard/server') },
      to: { path: 'node_modules/@nestjs/' },
    },
    only('asyncapi', { path: folder('asyncapi') }, [folder('asyncapi'), folder('nest'), folder('core')]),
    only('jetstream-entry-point', { path: folder('jetstream') }, [
      folder('jetstream'),
      folder('drivers/jetstream'),
      folder('core'),
    ]),
    {
      name: 'one-importer-of-nats-io',
      comment: 'An optional peer: only the driver behind its own entry point may load it',
      severity: 'error',
      from: { path: '^lib/', pathNot: folder('drivers/jetstream') },
      // nkeys is a dependency, which signs the logins of both drivers.
      to: { path: 'node_modules/@nats-io/', pathNot: 'node_modules/@nats-io/nkeys/' },
    },
    {
      name: 'jetstream-behind-its-entry-point',
      severity: 'error',
      from: {
        path: '^lib/',
        pathNot: [folder('drivers/jetstream'), folder('jetstream'), folder('migrate'), folder('cli'), folder('admin')],
      },
      to: { path: folder('drivers/jetstream') },
    },
    only('stan-monitoring', { path: folder('stan-monitoring') }, [
      folder('stan-monitoring'),
      folder('core'),
      '^lib/drivers/choose-driver\\.ts$',
    ]),
    only('broker-stands-alone', { path: folder('broker') }, [
      folder('broker'),
      optionRules,
      natsBasics,
      folder('core/errors'),
    ]),
    only('migrate', { path: folder('migrate') }, [
      folder('migrate'),
      folder('drivers'),
      folder('stan-monitoring'),
      folder('core'),
    ]),
    {
      name: 'only-the-command-migrates',
      severity: 'error',
      from: { path: '^lib/', pathNot: [folder('migrate'), folder('cli/migrate')] },
      to: { path: folder('migrate') },
    },
    ...inBroker([
      ['base', []],
      ['clock', ['base']],
      ['protocol', []],
      ['events', ['clock']],
      ['faults', ['base', 'clock']],
      ['store', ['base']],
      ['options', ['base', 'store']],
      ['nats', ['base', 'clock', 'options']],
      ['streaming/state', ['base', 'clock', 'options', 'protocol', 'store']],
      [
        'streaming/flows',
        ['base', 'clock', 'events', 'faults', 'nats', 'options', 'protocol', 'store', 'streaming/state'],
      ],
      ['streaming', ['base', 'clock', 'events', 'faults', 'nats', 'options', 'protocol', 'store']],
      ['jetstream', ['base', 'clock', 'events', 'faults', 'nats']],
      ['monitoring', ['jetstream', 'nats', 'options', 'store', 'streaming']],
    ]),
    only('cli-shared', { path: folder('cli/shared') }, [folder('cli/shared'), '^lib/(?!cli/)']),
    only('cli-commands', { path: '^lib/cli/([^/]+)/' }, ['^lib/cli/($1|shared)/', '^lib/(?!cli/)']),
    only('admin', { path: folder('admin') }, [folder('(admin|drivers|stan-monitoring|core)')]),
    {
      name: 'admin-loads-no-package',
      comment: 'No commander, Nest or database client, and no access to the process',
      severity: 'error',
      from: { path: folder('admin') },
      to: { path: ['node_modules/', '^(node:)?(process|child_process|readline)'] },
    },
    {
      name: 'commands-go-through-admin',
      severity: 'error',
      from: { path: '^lib/cli/((dead-letters|doctor|find)/|(forget|outbox|pause|paused)\\.ts$)' },
      to: { path: folder('(drivers|stores|stan-monitoring)') },
    },
    only('testing', { path: folder('testing') }, [folder('(testing|broker|nest|jetstream|core)')]),
    {
      name: 'only-testing-and-cli-use-the-broker',
      severity: 'error',
      from: { path: '^lib/', pathNot: [folder('broker'), folder('testing'), folder('cli')] },
      to: { path: folder('broker') },
    },
    {
      name: 'core-knows-neither-nest-nor-a-client',
      severity: 'error',
      from: { path: folder('core') },
      to: { path: 'node_modules/(@nestjs|node-nats-streaming|nats)/' },
    },
    {
      name: 'one-importer-of-node-nats-streaming',
      severity: 'error',
      from: { path: '^lib/', pathNot: folder('drivers/stan') },
      to: { path: 'node_modules/(node-nats-streaming|nats)/' },
    },
    {
      name: 'sample-app-uses-the-entry-points',
      severity: 'error',
      from: { path: '^sample-app/' },
      to: {
        path: '^lib/',
        pathNot: [
          '^lib/index.ts',
          '^lib/admin/index.ts',
          '^lib/asyncapi/index.ts',
          '^lib/broker/index.ts',
          '^lib/dashboard/index.ts',
          '^lib/testing/index.ts',
          '^lib/stores/[^/]+/index.ts',
          '^lib/jetstream/index.ts',
          '^lib/telemetry/[^/]+/index.ts',
        ],
      },
    },
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['nestjs-stan:source', 'import', 'require', 'node', 'default', 'types'],
    },
  },
};
