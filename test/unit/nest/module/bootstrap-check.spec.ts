// @module-tag slow
import { Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { broadcast, ServerStan, StanEventPattern, StanHealthIndicator, StanModule, startService } from 'nestjs-stan';
import { describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../../lib/core/util/clock.js';
import { brokers } from '../../../support/brokers.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { nestMajor, nestVersion } from '../../../support/nest-version.js';
import { collectingLogger, moduleOf, startStanClient } from '../../../support/stan-app.js';
import { eventually } from '../../../support/wait.js';

const columns = {
  stan: StanEventPattern('stan'),
  plain: EventPattern('plain'),
  grouped: EventPattern('grouped', { queueGroup: 'audit', durableName: 'audit' }),
  broadcast: StanEventPattern('broadcast', broadcast()),
  request: MessagePattern('request'),
  redis: EventPattern('redis', Transport.REDIS),
};

/** A cell has the runs of a handler for one message, and the advice in the log lines that name it. */
const once = { runs: 1, logged: [] };
const quiet = { runs: 0, logged: [] };
const advises = (text: string, runs = 0) => ({ runs, logged: [expect.stringContaining(text)] });
const useStart = advises('start the app with startService(app, port)');
const useStartAll = advises('call app.startAllMicroservices()');
const useHybrid = advises('use NestFactory.create()');

const allOnce = [once, once, once, once, once, quiet];
const allQuiet = [quiet, quiet, quiet, quiet, quiet, quiet];

// Nest 10 replaces the number 0 with its default port, 3000.
const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: '0' } };

/** The statements of a main.ts. The first creates the app. */
const steps = {
  create: ({ module, settings }) => NestFactory.create(module, settings),
  createApplicationContext: ({ module, settings }) => NestFactory.createApplicationContext(module, settings),
  'createMicroservice(TCP)': (main) => startMicroservice(main, tcp),
  'createMicroservice(new)': (main) => startMicroservice(main, { strategy: main.createServer() }),
  'createMicroservice(module)': (main) =>
    startMicroservice(main, { inject: [ServerStan], useFactory: (strategy) => ({ strategy }) }),
  'connect(TCP)': ({ app }) => app.connectMicroservice(tcp),
  'connect(module)': ({ app }) => app.connectMicroservice({ strategy: app.get(ServerStan) }),
  'connect(new)': ({ app, createServer }) => app.connectMicroservice({ strategy: createServer() }),
  init: ({ app }) => app.init(),
  listen: ({ app }) => app.listen(0, '127.0.0.1'),
  startAll: ({ app }) => app.startAllMicroservices(),
  startService: ({ app }) => startService(app, 0, '127.0.0.1'),
  'server.close': ({ app }) => app.get(ServerStan).close(),
  'second app(TCP)': (main) => startMicroservice(main, tcp),
  close: ({ app }) => app.close(),
};

const rows = [
  ['create, startService', {}, allOnce],
  ['create, connect(TCP), startService', {}, allOnce],
  ['create, connect(TCP), startAll, startService', {}, allOnce],
  ['create, connect(module), startAll, startService', {}, allOnce],
  ['create, connect(module), startAll, server.close, startService', {}, allOnce],
  ['create, startService, server.close, startAll', {}, allOnce],
  ['create, startService, second app(TCP)', {}, allOnce],
  ['create, listen', {}, [useStart, useStart, useStart, useStart, useStart, quiet]],
  // TCP has taken the event handlers that name no transport.
  ['create, connect(TCP), startAll, listen', {}, [useStart, quiet, quiet, useStart, useStart, quiet]],
  ['create, connect(TCP), startAll', {}, [useStart, quiet, quiet, useStart, useStart, quiet]],
  ['create, connect(module), listen, startAll', {}, allOnce],
  ['create, connect(TCP), connect(module), startAll, listen', {}, allOnce],
  ['create, connect(module), listen', {}, [useStartAll, useStartAll, useStartAll, useStartAll, useStartAll, quiet]],
  ['create, connect(new), startAll, listen', { server: { service: 'orders' } }, allOnce],
  ['create, connect(new), startAll, listen', { server: { subscription: { queueGroup: false } } }, allOnce],
  ['createMicroservice(module)', {}, allOnce],
  ['createMicroservice(new)', { server: { service: 'orders' } }, allOnce],
  ['createMicroservice(TCP)', {}, [useHybrid, quiet, quiet, useHybrid, useHybrid, quiet]],
  ['createApplicationContext', {}, allQuiet],
  ['create, connect(TCP), init', {}, allQuiet],
  ['create, listen, close', {}, allQuiet],
  ['create, listen', { forRoot: { publishOnly: true } }, allQuiet],
  ['create, startService', { forRoot: { publishOnly: true } }, allQuiet],
  ['createMicroservice(TCP)', { forRoot: { publishOnly: true } }, allQuiet],
];

describe('an app with forRoot()', () => {
  it.for(rows)(
    'handles a message once, advises or stays quiet after %s %j',
    async ([main, options, cells], { skip }) => {
      const ignoresFactory = nestMajor < 11 || nestVersion === '11.0.0';
      skip(main === 'createMicroservice(module)' && ignoresFactory, 'this Nest takes no strategy from useFactory');
      const { app, broker, runs, warnings } = await startApp(main, columns, options);
      const names = Object.keys(columns);
      const expected = Object.fromEntries(names.map((name, index) => [name, cells[index]]));
      const client = await startStanClient(broker);
      for (const name of names) if (name !== 'request') await client.emitAsync(name, {});
      if (expected.request.runs > 0) await client.sendAsync('request', {});
      await eventually(() => names.every((name) => runs[name] >= expected[name].runs));
      await app.close();

      const toCell = (name) => ({
        runs: runs[name],
        logged: warnings.filter((text) => text.includes(`Orders.${name}`)),
      });
      expect(Object.fromEntries(names.map((name) => [name, toCell(name)]))).toEqual(expected);
      expect(warnings.filter((text) => !text.includes('Orders.'))).toEqual([]);
    },
  );

  it('leaves no timer behind when it is closed right after the start', async () => {
    const { timerCount } = await startApp('create, startService, close', columns);
    expect(timerCount).toBe(0);
  });

  it('logs only a warning while a connected server has not been started', async () => {
    const { logger } = await startApp('create, connect(module), listen', columns);
    expect(logger.lines.filter(({ text }) => text.includes('will get no events'))).toMatchObject([{ level: 'warn' }]);
  });

  it('names the transport id of a handler whose cluster is not connected', async () => {
    const { warnings } = await startApp('create, startService', { east: StanEventPattern('a', {}, Symbol('east')) });
    expect(warnings).toEqual([expect.stringMatching(/^Orders.east will get no events; .*Symbol\(east\)/)]);
  });

  it.each(['create, connect(new), startAll', 'createMicroservice(new)'])(
    "fails to start with %s, which has none of the module's options",
    async (main) => {
      await expect(startApp(main, columns)).rejects.toThrow(/"durableName" of Orders.stan .*app.get\(ServerStan\)/);
    },
  );

  const down = (advice: string) => ({ status: 'down', problems: [expect.stringContaining(advice)] });

  it.each([
    ['create, listen', 'plain', down('startService'), {}],
    ['create, listen', 'stan', down('startService'), {}],
    ['create, listen', 'plain', { status: 'up' }, { forRoot: { publishOnly: true } }],
    ['create, listen', 'redis', { status: 'up' }, {}],
    ['create, listen, connect(TCP), startAll', 'plain', { status: 'up' }, {}],
    ['create, listen, second app(TCP)', 'plain', { status: 'up' }, {}],
    ['create, listen, connect(module), startAll', 'plain', { status: 'up' }, {}],
    ['createMicroservice(TCP)', 'stan', { status: 'up' }, {}],
    ['create, connect(new), startAll, listen', 'stan', down('app.get(ServerStan)'), { server: { service: 'orders' } }],
  ])(
    'is down only if it serves HTTP and nothing runs an event handler: %s, %s, %j',
    async (main, name, stan, options) => {
      const { app } = await startApp(main, { [name]: columns[name] }, options);
      await eventually(async () => expect(await app.get(StanHealthIndicator).check()).toMatchObject({ stan }));
    },
  );

  it('is down from the moment that it serves HTTP without its handlers', async () => {
    const { app } = await startApp('create', { plain: columns.plain });
    await app.listen(0, '127.0.0.1');
    expect(await app.get(StanHealthIndicator).check()).toMatchObject({ stan: down('startService') });
  });
});

/** Runs the steps of a main.ts, and waits until the app has been checked. */
async function startApp(main: string, decorators, options = {}) {
  const broker = await brokers.find(({ name }) => name === 'embedded').start();
  cleanUpAfterTest(() => broker.close());
  const { Orders, runs } = createController(decorators);
  const shared = { servers: broker.url, clusterId: broker.clusterId, answerRequests: true };
  const imports = [StanModule.forRoot({ ...shared, service: 'orders', ...options.forRoot })];
  const logger = collectingLogger();
  const parts = {
    module: moduleOf({ imports, controllers: [Orders] }),
    settings: { logger, abortOnError: false },
    createServer: () => new ServerStan({ ...shared, clientId: 'orders-0', ...options.server }),
  };
  const skipGracePeriod = holdGraceTimers();
  const [first, ...rest] = main.split(', ');
  const app = await steps[first](parts);
  cleanUpAfterTest(() => app.close());
  for (const step of rest) await steps[step]({ ...parts, app });
  const timerCount = skipGracePeriod();
  const warnings = logger.lines.filter(({ level }) => level === 'warn' || level === 'error').map(({ text }) => text);
  return { app, broker, runs, warnings, logger, timerCount };
}

async function startMicroservice({ module, settings }, transport) {
  const app = await NestFactory.createMicroservice(module, { ...settings, ...transport });
  cleanUpAfterTest(() => app.close());
  await app.listen();
  return app;
}

function createController(decorators) {
  @Controller()
  class Orders {}
  const runs = {};
  for (const [name, decorate] of Object.entries(decorators)) {
    runs[name] = 0;
    Orders.prototype[name] = () => (runs[name] += 1);
    decorate(Orders.prototype, name, Object.getOwnPropertyDescriptor(Orders.prototype, name));
  }
  return { Orders, runs };
}

/** Holds the one-second timers until the returned function fires them, so that no result depends on the speed of a start. */
function holdGraceTimers() {
  const { startTimer } = systemClock;
  const held = new Set<() => void>();
  const spy = vi.spyOn(systemClock, 'startTimer').mockImplementation((ms, callback) => {
    if (ms !== 1_000) return startTimer(ms, callback);
    held.add(callback);
    return { ref: () => undefined, unref: () => undefined, cancel: () => held.delete(callback) };
  });
  cleanUpAfterTest(() => spy.mockRestore());
  return () => {
    spy.mockRestore();
    for (const callback of held) callback();
    return held.size;
  };
}
