const [rate, cpu] = ['perSecond', 'cpuMicros'];

/** The cases that help a user to choose or to tune, and the metrics of each that the manual shows. */
const shownMetrics = new Map([
  ['job-queues/loopback/per-job', [rate, 'totalCpuMicros', 'p99Ms']],
  ['job-queues/loopback/fast', [rate]],
  ['job-queues/loopback/self-batched', [rate]],
  ['job-queues/idle-latency', ['p50Ms']],
  ['jetstream/service/loopback/pg-default', [rate]],
  ['stan/publish/128b', [rate]],
  ['stan/publish/16kb', [rate]],
  ['stan/deliver/128b', [rate]],
  ['stan/deliver/16kb', [rate]],
  ['stan/handler/pipe', [rate]],
  ['jetstream/publish/128b-libraries', [rate]],
  ['jetstream/deliver/128b', [rate]],
  ['jetstream/handler/pipe', [rate]],
  ['jetstream/bullmq/publish', [rate]],
  ['jetstream/bullmq/handle', [rate]],
  ['jetstream/postgres/batch', [rate]],
  ['jetstream/mongodb/batch', [rate]],
  ['jetstream/requests/throughput', [rate]],
  ...['small', 'large'].flatMap((size) =>
    ['publish-zod', 'publish-class', 'deliver-zod', 'deliver-class', 'request'].map((name) => [
      `payloads/${size}/${name}`,
      [cpu],
    ]),
  ),
  ['embedded/memory', ['published/s']],
  ['embedded/file', ['published/s']],
]);

export const isShown = ({ name }) => shownMetrics.has(name);

export const selectShownRows = (name, rows) => rows.filter(({ metric }) => shownMetrics.get(name).includes(metric));
