import { createOrder } from '../clients/orders.mjs';
import { countInTwoPasses } from './counter.mjs';
import { uniqueName } from './meter.mjs';

/**
 * Returns the `setup` of a case that runs workers/service.mjs. Each contestant has two processes: the service and its consumer.
 * @param contestants for each name, its `implementation`, its database `library`, the `size` of the measured part in events, and
 *   the `settings` of a job queue; `controlLibrary` replaces `library` for `--control`
 * @param options `gapMs` sends the measured events one at a time instead of as a backlog; `store` is that of the broker;
 *   `isCounted` adds the metrics of counter.mjs
 */
export function runService(
  kind,
  contestants,
  { isRemote = false, isCounted = false, store, databaseKind = 'postgres', ...options } = {},
) {
  return async (env) => {
    const [broker, server] = await Promise.all([env.broker(kind, { store }), env[databaseKind]()]);
    const proxy = isRemote ? await env.delayProxy(server.url) : undefined;
    const database = { ...server, url: proxy?.url ?? server.url };
    const backlogs = new Map();
    const fill = async (count) => {
      // Orders that are sent during a round would be part of the next round's backlog.
      if (!backlogs.has(count) || options.gapMs !== undefined)
        backlogs.set(count, await broker.fill(count, createOrder));
      return { input: backlogs.get(count), output: await broker.createSubject(), brokerPid: broker.pid };
    };
    const run = async (contestant, pass) => {
      const { size, warmSize = 10_000, library = 'pg', controlLibrary = library, ...own } = contestants[contestant];
      // Unlike the allocated bytes, the number of promises does not depend on the JIT compiler.
      const warmCount = env.count(pass === 'hooked' ? Math.min(warmSize, size / 4) : warmSize);
      const count = warmCount + env.count(size);
      const backlogCount = options.gapMs === undefined ? count : warmCount;
      const args = {
        ...options,
        ...own,
        library: env.isControl ? controlLibrary : library,
        database,
        pass,
        count,
        warmCount,
        backlogCount,
        schema: uniqueName().replaceAll('-', '_'),
        broker: broker.address,
        ...(own.settings === undefined && (await fill(backlogCount))),
      };
      const call = (process, operation) => env.call(`${contestant} ${process} ${pass}`, 'service', operation, args);
      await call('service', 'prepare');
      await call('consumer', 'startConsumer');
      const roundTripsBefore = await proxy?.countRoundTrips();
      await call('service', 'serve');
      const consumer = await call('consumer', 'consume');
      const roundTrips = ((await proxy?.countRoundTrips()) - roundTripsBefore) / count;
      const service = await call('service', 'measure');
      await call('consumer', 'close');
      await call('service', 'close');
      const nodeCpuMicros = service.cpuMicros + consumer.consumerCpuMicros;
      return {
        ...service,
        ...consumer,
        ...(isRemote && { roundTrips }),
        nodeCpuMicros,
        totalCpuMicros: nodeCpuMicros + service.databaseCpuMicros + service.serverCpuMicros,
        perSecond: ((count - warmCount) * 1_000) / (consumer.lastAtMs - service.firstAtMs),
      };
    };
    return isCounted ? (contestant) => countInTwoPasses((pass) => run(contestant, pass)) : run;
  };
}
