// A child process of release-grid.mjs: runs the cells on one checkout, and sends each result to its parent. Both checkouts
// use the same embedded broker, so that only the transport differs.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import timers from 'node:timers';
import { pathToFileURL } from 'node:url';
import { build } from 'rolldown';

import { listCells } from './cells.mjs';

// The library captures these when it loads, for its limits on I/O. In real time, those would expire on a busy machine.
globalThis.setTimeout = (...args) => timers.setTimeout(...args);
globalThis.clearTimeout = (timer) => timers.clearTimeout(timer);

const [checkout, brokerCheckout, only] = process.argv.slice(2);
const { resolve } = createRequire(join(checkout, 'package.json'));
const { Controller, Module } = await importFile(resolve('@nestjs/common'));
const { NestFactory } = await importFile(resolve('@nestjs/core'));
const { Ctx, Payload } = await importFile(resolve('@nestjs/microservices'));
const { ClientStan, ServerStan, StanEventPattern, StanHealthIndicator, StanModule } = await importFile(
  checkout,
  'dist/lib/index.js',
);
const { jetstream } = await importFile(checkout, 'dist/lib/jetstream/index.js');
const { StanBroker } = await importFile(brokerCheckout, 'dist/lib/broker/index.js');
// The clock of StanTestHarness also follows real time, which would make the results depend on the machine's load.
const { VirtualTime, elapse } = await importSimulation('virtual-time.ts');
const { VirtualNetwork } = await importSimulation('virtual-network.ts');

const subject = 'work';
const healthIntervalMs = 5_000;
/** On STAN with a timeout of 30 minutes, each failure in a lane costs half an hour. */
const maxWorkMs = 2 * 3_600_000;

/** A service that works through the events of one cell, and then idles. */
class Scenario {
  instances = [];
  startedCount = 0;
  runCount = 0;
  failed = new Set();
  /** The time of each event's first success, by id, in the order of those successes. */
  succeeded = new Map();
  warnings = [];
  bytes = 0;

  constructor(cell, broker, network) {
    this.cell = cell;
    this.broker = broker;
    this.network = network;
  }

  async run() {
    const { count, instances, deployAtMs, restartAtMs, idleMs = 60_000 } = this.cell.workload;
    while (this.instances.length < instances) await this.startInstance();
    const client = new ClientStan(this.createConnection('shop'));
    await client.connect();
    const startMs = Date.now();
    await Promise.all(Array.from({ length: count }, (_, index) => this.publish(client, index + 1)));
    await client.close();

    const deploy = deployAtMs === undefined ? undefined : elapse(deployAtMs).then(() => this.deploy());
    const restart = restartAtMs === undefined ? undefined : elapse(restartAtMs).then(() => this.restart());
    let failedHealthChecks = await this.watchHealth(maxWorkMs, () => this.succeeded.size === count);
    await Promise.all([deploy, restart]);
    // The last acks are not idle traffic. Nor are the checks that follow the last delivery for up to a minute.
    await elapse(65_000);
    this.bytes = 0;
    failedHealthChecks += await this.watchHealth(idleMs, () => false);
    const idleBytes = this.bytes;
    await Promise.all(this.instances.map(({ app }) => app.close()));
    await this.broker.close();
    return {
      unfinishedEvents: count - this.succeeded.size,
      repeatedRuns: this.runCount - this.failed.size - this.succeeded.size,
      eventsOutOfOrder: this.countOutOfOrder(),
      lateEvents: this.countLate(startMs),
      finishedAfterMs: this.succeeded.size < count ? maxWorkMs : Math.max(...this.succeeded.values()) - startMs,
      failedHealthChecks,
      idleBytes,
      warnings: this.warnings,
    };
  }

  async publish(client, id) {
    const { gapMs } = this.cell.workload;
    if (gapMs !== undefined) await elapse(id * gapMs);
    await client.emitAsync(subject, { id });
  }

  async handle(data, context, hasExited) {
    if (hasExited()) return;
    try {
      await this.work(data, context, hasExited);
    } catch (error) {
      // This mode has no retry, so a failed run finishes its event too.
      if (this.cell.options.ackMode === 'onDelivery') {
        this.failed.delete(data.id);
        this.succeeded.set(data.id, Date.now());
      }
      throw error;
    }
  }

  async work({ id }, context, hasExited) {
    const { runMs, slowMs, slowEvery = Infinity, failsEvery = Infinity, restartAtMs } = this.cell.workload;
    this.runCount += 1;
    const work = elapse(id % slowEvery === 0 ? slowMs : runMs);
    await (restartAtMs === undefined ? work : Promise.race([work, rejectOnAbort(context.signal)]));
    if (hasExited()) return;
    if (id % failsEvery === 0 && !this.failed.has(id)) {
      this.failed.add(id);
      throw new Error('planned failure');
    }
    if (!this.succeeded.has(id)) this.succeeded.set(id, Date.now());
    if (this.cell.options.ackMode === 'manual') context.ack();
  }

  async startInstance() {
    this.startedCount += 1;
    const connection = this.createConnection(`worker-${this.startedCount}`);
    // Its process would exit after the shutdown, and start or finish no more runs.
    let hasExited = false;
    class WorkerModule {
      onApplicationShutdown() {
        hasExited = true;
      }
    }
    Module({
      imports: [StanModule.forRoot({ ...connection, service: 'worker' })],
      controllers: [
        createController(this.cell.options, (data, context) => this.handle(data, context, () => hasExited)),
      ],
    })(WorkerModule);
    const record = (text) => this.warnings.push(String(text).split('\n')[0]);
    const app = await NestFactory.createMicroservice(WorkerModule, {
      logger: { log: () => undefined, warn: record, error: record },
      abortOnError: false,
      inject: [ServerStan],
      useFactory: (strategy) => ({ strategy }),
    });
    await app.listen();
    this.instances.push({ app, health: app.get(StanHealthIndicator) });
  }

  createConnection(clientId) {
    const count = (data) => (this.bytes += data.length);
    const { url } = this.network.addHost(this.broker, { onReceived: count, onSent: count });
    const driver = this.cell.isJetStream ? jetstream() : undefined;
    return { servers: url, clusterId: this.broker.clusterId, clientId, driver };
  }

  async deploy() {
    for (let index = 0; index < this.cell.workload.instances; index += 1) {
      await this.startInstance();
      await this.instances.shift().app.close();
    }
  }

  async restart() {
    await Promise.all(this.instances.splice(0).map(({ app }) => app.close()));
    while (this.instances.length < this.cell.workload.instances) await this.startInstance();
  }

  /** Resolves with the number of checks whose status was not `up`. */
  async watchHealth(forMs, isDone) {
    const endMs = Date.now() + forMs;
    let failedCount = 0;
    while (!isDone() && Date.now() < endMs) {
      await elapse(healthIntervalMs);
      const results = await Promise.all(this.instances.map(({ health }) => health.check()));
      failedCount += results.filter(({ stan }) => stan.status !== 'up').length;
    }
    return failedCount;
  }

  /** With steady traffic, the finishing time shows only the delay of the last event. */
  countLate(startMs) {
    const { gapMs, ackWaitMs } = this.cell.workload;
    if (gapMs === undefined) return 0;
    return [...this.succeeded].filter(([id, atMs]) => atMs - (startMs + id * gapMs) >= ackWaitMs).length;
  }

  countOutOfOrder() {
    const { orderBy } = this.cell;
    if (orderBy === undefined) return 0;
    const isOvertaken = (id, index, ids) =>
      ids.slice(0, index).some((other) => other > id && orderBy({ id: other }) === orderBy({ id }));
    return [...this.succeeded.keys()].filter(isOvertaken).length;
  }
}

for (const cell of listCells(only)) {
  const time = new VirtualTime(1);
  const network = new VirtualNetwork(cell.workload.latencyMs ?? 1, time);
  const broker = await StanBroker.start({ port: false, jetstream: cell.isJetStream });
  const result = await network.run(new Scenario(cell, broker, network).run());
  time.close();
  await new Promise((sent) => process.send({ [cell.name]: result }, sent));
}

function createController(options, handle) {
  class Worker {
    work(data, context) {
      return handle(data, context);
    }
  }
  const { prototype } = Worker;
  Payload()(prototype, 'work', 0);
  Ctx()(prototype, 'work', 1);
  StanEventPattern(subject, options)(prototype, 'work', Object.getOwnPropertyDescriptor(prototype, 'work'));
  Controller()(Worker);
  return Worker;
}

function rejectOnAbort(signal) {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
}

function importFile(...path) {
  return import(pathToFileURL(join(...path)).href);
}

/** Compiles a file of the simulation tests in memory. The packages that it preloads must be those of the checkout. */
async function importSimulation(file) {
  const input = join(import.meta.dirname, '../../test/unit/models/ordinary-day', file);
  const resolveId = (id, importer) =>
    importer === undefined || /^(\.|node:)/.test(id) ? null : { id: pathToFileURL(resolve(id)).href, external: true };
  const { output } = await build({ input, plugins: [{ name: 'packages', resolveId }], platform: 'node', write: false });
  return import(`data:text/javascript,${encodeURIComponent(output[0].code)}`);
}
