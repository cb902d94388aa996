// @module-tag slow
/* A test cannot stub a member that a later release adds, so the library must not trust what such a member returns. */
import { Controller } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { ClientStan, StanEventPattern, StanHealthIndicator, StanModule, startService } from 'nestjs-stan';
import type { StanServiceOptions } from 'nestjs-stan';
import { MongoEventStore } from 'nestjs-stan/mongodb';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { Registry } from 'prom-client';
import { describe, expect, it, vi } from 'vitest';
import { encodePauses } from '../../../lib/core/instances/pauses.js';
import { brokers } from '../../support/brokers.js';
import { cleanUpAfterTest, showWhenTestFails } from '../../support/cleanup.js';
import { collectingLogger } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';

/** Like `jest.mock()`: an instance without fields, whose methods and getters return undefined. */
function createAutomaticMock(type: Type): object {
  const mock = Object.create(type.prototype);
  for (let from = type.prototype; from !== Object.prototype; from = Object.getPrototypeOf(from))
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(from)))
      if (name !== 'constructor') Object.defineProperty(mock, name, { value: value && vi.fn(), writable: true });
  return mock;
}

/** Every property is a function that is a deep mock itself. */
function createDeepMock(getResult: () => unknown, target: object = {}): object {
  return new Proxy(target, {
    get: (known, name) =>
      name in known || name === 'then' || typeof name === 'symbol'
        ? known[name]
        : (known[name] = createDeepMock(getResult, () => getResult())),
  });
}

const createResult = (): object => createDeepMock(createResult, () => createResult());

const kinds: Record<string, (type: Type) => object> = {
  'an automatic mock': createAutomaticMock,
  // Like `mockDeep()` of jest-mock-extended.
  'a deep mock that returns undefined': () => createDeepMock(() => undefined),
  // Like `createMock()` of @golevelup/ts-jest.
  'a deep mock that returns mocks': () => createDeepMock(createResult),
};

const injectableClasses = [StanModule.forRoot({ service: 'orders' }), StanMetricsModule.register()]
  .flatMap(({ exports = [] }) => exports)
  .filter((token): token is Type => typeof token === 'function');

describe('a service in a test', () => {
  /** Handles one event, checks health, scrapes the metrics and closes. Resolves with the warnings and errors. */
  async function runService(options: Partial<StanServiceOptions>, override?: { type: Type; mock: object }) {
    const [subject, handle, registry, logger] = ['placed', vi.fn(), new Registry(), collectingLogger()];
    showWhenTestFails(() => logger.describe('orders'));
    @Controller()
    class Orders {
      @StanEventPattern(subject, { inbox: { id: 'header' }, timeoutMs: 10_000 })
      placed() {
        handle();
      }
    }
    const broker = await brokers[0].start();
    cleanUpAfterTest(() => broker.close());
    const connection = { servers: broker.url, clusterId: broker.clusterId };
    const client = new ClientStan({ ...connection, clientId: 'shop' });
    cleanUpAfterTest(() => client.close());
    // An empty control channel would delay the start by a second.
    await client.emitAsync('orders:control', JSON.parse(encodePauses([]).toString()));
    const builder = Test.createTestingModule({
      imports: [
        StanModule.forRoot({ service: 'orders', ...connection, ...options }),
        StanMetricsModule.register({ registry }),
      ],
      controllers: [Orders],
    });
    if (override !== undefined) builder.overrideProvider(override.type).useValue(override.mock);
    const app = (await builder.compile()).createNestApplication({ logger });
    let closing: Promise<void> | undefined;
    const close = () => (closing ??= app.close());
    cleanUpAfterTest(close);
    await startService(app, { enableShutdownHooks: false });
    await client.emitAsync(subject, {}, { id: 'o1' });
    await eventually(() => expect(handle).toHaveBeenCalledOnce());
    if (override?.type !== StanHealthIndicator)
      expect(await app.get(StanHealthIndicator).check()).toMatchObject({ stan: { status: 'up' } });
    await registry.metrics();
    await close();
    return logger.lines.filter(({ level }) => level === 'warn' || level === 'error').map(({ text }) => text);
  }

  describe.each(Object.entries(kinds))('with %s', (_, createMock) => {
    it.each(injectableClasses.map((type) => [type.name, type] as const))(
      'of %s runs without a warning',
      async (_, type) => {
        const options = { store: new MemoryEventStore(), outbox: true };
        expect(await runService(options, { type, mock: createMock(type) })).toEqual([]);
      },
    );

    it.each(Object.entries({ PostgresEventStore, MongoEventStore, MemoryEventStore }))(
      'of %s runs without a warning',
      async (_, type) => {
        const stubs = {
          prepare: async () => undefined,
          transaction: (work) => work({}),
          recordInbox: async () => true,
        };
        expect(await runService({ store: Object.assign(createMock(type), stubs) as never })).toEqual([]);
      },
    );
  });
});
