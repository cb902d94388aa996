// The grid: each broker, workload, handler and timeout. A cell may use only options that the last release has.

/**
 * `count` events arrive at once, or `gapMs` apart, and each run takes `runMs`. Every `failsEvery`th event fails once, and
 * every `slowEvery`th takes `slowMs`. At `deployAtMs`, new instances replace the running ones. At `restartAtMs`, all
 * instances stop, which interrupts long runs, and then new ones start. `latencyMs` is the one-way delay to the broker.
 * `only` selects the cells of a workload or handler by name, to keep the grid quick.
 */
const workloads = {
  backlog: { count: 64, runMs: 500, instances: 1 },
  'long backlog': { count: 100, runMs: 1_700, instances: 1 },
  failures: { count: 40, runMs: 300, instances: 1, failsEvery: 13 },
  'two instances': { count: 128, runMs: 600, instances: 2, slowEvery: 127, slowMs: 18_000 },
  deploy: { count: 100, runMs: 700, instances: 2, deployAtMs: 10_000 },
  'short ack wait and deploy': { count: 64, runMs: 300, instances: 1, deployAtMs: 9_000, ackWaitMs: 2_000 },
  'restart of three workers': {
    count: 6,
    runMs: 60_000,
    instances: 3,
    restartAtMs: 5_000,
    ackWaitMs: 600_000,
    // A worker that got no job also sends less afterwards, so idle traffic would favour a release that shares badly.
    idleMs: 0,
    only: /(concurrency|lanes).* \/ (no timeout|timeout 30 min)/,
  },
  'restart with latency': {
    count: 60,
    runMs: 1_000,
    instances: 1,
    restartAtMs: 9_000,
    latencyMs: 30,
    only: /(concurrency 1|lane).* \/ no timeout/,
  },
  'deploy with latency': {
    count: 60,
    runMs: 700,
    instances: 2,
    deployAtMs: 5_000,
    latencyMs: 30,
    only: /(concurrency|lanes).* \/ timeout 20 s/,
  },
  'recurring slow jobs': {
    count: 435,
    gapMs: 1_900,
    runMs: 50,
    instances: 1,
    slowEvery: 40,
    slowMs: 19_500,
    ackWaitMs: 30_000,
    only: /^stan .* \/ (concurrency 1|one lane) \/ no timeout/,
  },
};

/** `orderBy` returns the key within which events should succeed in order. */
const handlers = {
  defaults: { options: {} },
  'concurrency 1': { options: { concurrency: 1 }, orderBy: () => 'all' },
  'concurrency 4': { options: { concurrency: 4 } },
  'maxInFlight 1': { options: { maxInFlight: 1 }, orderBy: () => 'all' },
  'one lane': { options: { lane: () => 'all', singleActive: false }, orderBy: () => 'all' },
  'three lanes': { options: { lane: getCustomer, singleActive: false }, orderBy: getCustomer },
  'manual ack': { options: { concurrency: 1, ackMode: 'manual' }, orderBy: () => 'all' },
  onDelivery: { options: { ackMode: 'onDelivery', maxInFlight: 8 }, only: /no timeout/ },
  'onDelivery and concurrency 1': {
    options: { ackMode: 'onDelivery', concurrency: 1 },
    orderBy: () => 'all',
    only: /no timeout|latency/,
  },
  'onDelivery and three lanes': {
    options: { ackMode: 'onDelivery', lane: getCustomer, singleActive: false },
    orderBy: getCustomer,
    only: /no timeout|latency/,
  },
  retry: { options: { concurrency: 2, retry: { attempts: 3 } } },
  backoff: { options: { concurrency: 2, backoffMs: [5_000, 60_000] }, needsJetStream: true },
  perKey: { options: { perKey: { key: getCustomer, concurrency: 1 } }, needsJetStream: true },
  'rate limit': { options: { rateLimit: { perSecond: 2 } }, needsJetStream: true },
  'lanes and concurrency 2': {
    options: { lane: getCustomer, singleActive: false, concurrency: 2 },
    orderBy: getCustomer,
    only: /restart|latency|no timeout/,
  },
  'lanes and rate limit': {
    options: { lane: getCustomer, singleActive: false, rateLimit: { perSecond: 10 } },
    orderBy: getCustomer,
    needsJetStream: true,
    only: /restart|latency|no timeout/,
  },
};

const timeouts = { 'no timeout': undefined, 'timeout 20 s': 20_000, 'timeout 30 min': 1_800_000 };

/** The cells whose names match a regular expression. */
export function listCells(pattern) {
  const cells = [];
  for (const broker of ['stan', 'jetstream'])
    for (const [workloadName, workload] of Object.entries(workloads))
      cells.push(...listRow(broker, workloadName, workload));
  return cells.filter(({ name, filters }) =>
    [...filters, new RegExp(pattern)].every((filter) => filter?.test(name) ?? true),
  );
}

function listRow(broker, workloadName, workload) {
  const isJetStream = broker === 'jetstream';
  return Object.entries(handlers)
    .filter(([, { needsJetStream }]) => isJetStream || !needsJetStream)
    .flatMap(([handlerName, { options, orderBy, only }]) =>
      Object.entries(timeouts).map(([timeoutName, timeoutMs]) => ({
        name: [broker, workloadName, handlerName, timeoutName].join(' / '),
        filters: [workload.only, only],
        isJetStream,
        workload,
        options: { ...options, timeoutMs, ackWaitMs: workload.ackWaitMs },
        // No order is promised across instances.
        orderBy: workload.instances === 1 && workload.deployAtMs === undefined ? orderBy : undefined,
      })),
    );
}

function getCustomer({ id }) {
  return `customer-${id % 3}`;
}
