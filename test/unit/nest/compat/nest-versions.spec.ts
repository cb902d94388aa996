/* Behaviour that needs extra code on Nest 10. scripts/test-versions.mjs runs this file on that version. */
import { Controller, Module, ValidationPipe } from '@nestjs/common';
import type { ModuleMetadata } from '@nestjs/common';
import { HttpAdapterHost, LazyModuleLoader, ModuleRef, NestFactory, REQUEST } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import {
  ClientStan,
  defineEvents,
  getStanClientToken,
  StanEventPattern,
  StanModule,
  startService,
  uniqueClientId,
} from 'nestjs-stan';
import { createAsyncApiDocument } from 'nestjs-stan/asyncapi';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Registry } from 'prom-client';
import { filter, firstValueFrom } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';

import { onHttpListening } from '../../../../lib/nest/patches/http-listen.js';
import { brokers } from '../../../support/brokers.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { nestMajor } from '../../../support/nest-version.js';
import { collectingLogger, moduleOf } from '../../../support/stan-app.js';
import { nextTurn } from '../../../support/wait.js';

async function createApp(metadata: ModuleMetadata) {
  const app = await NestFactory.create(moduleOf(metadata), { logger: false, abortOnError: false });
  cleanUpAfterTest(() => app.close());
  return app;
}

async function startBroker() {
  const broker = await brokers[0].start();
  cleanUpAfterTest(() => broker.close());
  return { servers: broker.url, clusterId: broker.clusterId };
}

/** Imports each module into a feature module, and returns the client that each feature gets. */
async function injectClients(modules) {
  const logger = collectingLogger();
  const imports = modules.map((module, index) => ({
    module: moduleOf({}),
    imports: [module],
    providers: [{ provide: `client ${index}`, useExisting: ClientStan }],
  }));
  const app = await NestFactory.create(moduleOf({ imports }), { logger, abortOnError: false });
  const clients: ClientStan[] = modules.map((_, index) => app.get(`client ${index}`));
  cleanUpAfterTest(() => app.close());
  const findLines = (part: string) => logger.lines.map(({ text }) => text).filter((text) => text.includes(part));
  return { app, clients, findLines, warnings: findLines('two registrations') };
}

const registerAsync = (options) => StanModule.registerAsync({ useFactory: () => options });
const forRootAsync = (options) => StanModule.forRootAsync({ useFactory: () => options });

describe('two registrations', () => {
  const fixed = { clusterId: 'shop', clientId: 'orders' };
  const createSerializer = () => ({ serialize: (packet) => JSON.stringify(packet) });

  class Serializer {
    serialize = (packet) => packet;
  }

  it.each([0, 1])('leave the first its own serializer if the factory at %i is slower', async (slower) => {
    const [connection, serializers] = [await startBroker(), [vi.fn(() => '1'), vi.fn(() => '2')]];
    const { clients } = await injectClients(
      serializers.map((serialize, index) =>
        StanModule.registerAsync({
          useFactory: async () => {
            if (index === slower) await nextTurn();
            return { ...fixed, ...connection, serializer: { serialize } };
          },
        }),
      ),
    );
    await clients[0].emitAsync('placed', {});
    expect(serializers.map(({ mock }) => mock.calls.length)).toEqual([1, 0]);
  });

  it('do not wait for an earlier lazy load that has failed', async () => {
    // Nest 10.4 cannot close an app after a failed load. This one opens nothing.
    const loader = (await NestFactory.createApplicationContext(moduleOf({}), { logger: false })).get(LazyModuleLoader);
    const load = (getOptions) => loader.load(() => StanModule.registerAsync({ useFactory: () => getOptions() }));
    await expect(load(() => Promise.reject(new Error('no settings yet')))).rejects.toThrow('no settings yet');
    expect((await load(() => fixed)).get(ClientStan)).toBeInstanceOf(ClientStan);
  });

  it('do not share a client between requests if they are request-scoped', async () => {
    const features = [1, 2].map((index) => ({
      module: moduleOf({}),
      imports: [StanModule.registerAsync({ inject: [REQUEST], useFactory: () => fixed })],
      providers: [{ provide: `client ${index}`, inject: [ClientStan], useFactory: (client) => client }],
    }));
    const app = await createApp({ imports: features });
    expect(await app.resolve('client 1')).not.toBe(await app.resolve('client 2'));
  });

  it('start if the app has extended them, and the first needs the client of the second', async () => {
    const register = (imports, options) => {
      const stan = StanModule.registerAsync({ inject: ['options'], useFactory: (given) => given });
      return { ...stan, imports: [...(stan.imports ?? []), ...imports], providers: [...stan.providers, options] };
    };
    const second = {
      module: moduleOf({}),
      imports: [register([], { provide: 'options', useValue: fixed })],
      providers: [{ provide: 'second', useExisting: ClientStan }],
      exports: ['second'],
    };
    const first = register([second], { provide: 'options', inject: ['second'], useFactory: () => fixed });
    expect(new Set((await injectClients([first, second.imports[0]])).clients).size).toBe(2);
  });

  it('share a client only on Nest 10 even if an earlier app has used a changed copy', async () => {
    const first = registerAsync(fixed);
    await createApp({ imports: [{ ...first, global: true }] });
    const { clients } = await injectClients([first, registerAsync(fixed)]);
    expect(new Set(clients).size).toBe(nestMajor < 11 ? 1 : 2);
  });

  it('do not share the client of a changed copy in the same app', async () => {
    const original = registerAsync(fixed);
    const { clients } = await injectClients([{ ...original, controllers: [] }, original, registerAsync(fixed)]);
    expect(clients.map((client) => clients.indexOf(client))).toEqual(nestMajor < 11 ? [0, 1, 1] : [0, 1, 2]);
  });

  it('keep their own clients if the app has given them different module classes', async () => {
    const { clients } = await injectClients(
      [1, 2].map(() => ({ ...registerAsync({ ...fixed, serializer: createSerializer() }), module: moduleOf({}) })),
    );
    expect(new Set(clients).size).toBe(2);
  });

  it('share a client only on Nest 10 if they are loaded lazily', async () => {
    const loader = (await createApp({})).get(LazyModuleLoader);
    const load = async () => (await loader.load(() => registerAsync(fixed))).get(ClientStan);
    expect(new Set([await load(), await load()]).size).toBe(nestMajor < 11 ? 1 : 2);
  });

  it('publish to their own clusters if they differ only in a closure', async () => {
    const connections = [await startBroker(), await startBroker()];
    const { clients } = await injectClients(
      connections.map((connection) => registerAsync({ ...fixed, ...connection })),
    );
    await Promise.all(clients.map((client) => client.emitAsync('placed', {})));
    expect(clients.map((client) => client.unwrap().nc.currentServer.url.port)).toEqual(
      connections.map(({ servers }) => new URL(servers).port),
    );
  });

  it('keep their own contracts', async () => {
    const [connection, subjects] = [await startBroker(), ['placed', 'paid']];
    const { clients } = await injectClients(
      subjects.map((subject) =>
        StanModule.register({
          ...connection,
          clientId: () => subject,
          contract: defineEvents({ [subject]: z.number() }),
        }),
      ),
    );
    for (const [index, subject] of subjects.entries())
      expect(await clients[index].emitAsync(subject, 1)).toMatchObject({ subject });
  });

  it('keep their own options with one client id on JetStream', async () => {
    const { clients } = await injectClients(
      ['east', 'west'].map((domain) => registerAsync({ ...fixed, driver: jetstream({ domain }) })),
    );
    expect(new Set(clients).size).toBe(2);
  });

  it.each([
    [2, ['orders', 'search']],
    [1, ['orders', 'orders']],
  ])('of forRootAsync() make %i services if the factories return %j', async (count, services) => {
    const { clients } = await injectClients(services.map((service) => forRootAsync({ service })));
    expect(new Set(clients).size).toBe(count);
  });

  it.each([
    ['register()', () => StanModule.register({ ...fixed }), 0],
    ['registerAsync()', () => registerAsync({ ...fixed }), 0],
    ['a factory that creates a serializer', () => registerAsync({ ...fixed, serializer: createSerializer() }), 1],
  ])('share a client only on Nest 10 if they repeat %s with a fixed id', async (_, register, warningCount) => {
    const { clients, warnings } = await injectClients([register(), register()]);
    expect([new Set(clients).size, warnings.length]).toEqual(nestMajor < 11 ? [1, warningCount] : [2, 0]);
  });

  it.each([
    ['jetstream()', () => ({ clientId: 'orders', driver: jetstream({ stream: { replicas: 3 } }) })],
    ['an inline serializer', () => ({ clientId: 'orders', driver: jetstream(), serializer: createSerializer() })],
    ['a serializer class', () => ({ clientId: 'orders', driver: jetstream(), serializer: new Serializer() })],
    ['an inline streamName', () => ({ clientId: 'orders', driver: jetstream({ streamName: (subject) => subject }) })],
    ['uniqueClientId()', () => ({ ...fixed, clientId: uniqueClientId('orders') })],
    ['an inline function for the id', () => ({ ...fixed, clientId: () => `orders-${randomUUID()}` })],
  ])('share a client only on Nest 10 if they repeat %s', async (_, createOptions) => {
    const { clients } = await injectClients([registerAsync(createOptions()), registerAsync(createOptions())]);
    expect(new Set(clients).size).toBe(nestMajor < 11 ? 1 : 2);
  });

  it.each([
    ['accounts', (user) => ({ connection: { user, pass: user } })],
    ['domains', (domain) => ({ driver: jetstream({ domain }) })],
  ])('of register() keep their own clients with one id in two %s', async (_, createOptions) => {
    const modules = ['east', 'west'].map((name) => StanModule.register({ ...fixed, ...createOptions(name) }));
    expect(new Set((await injectClients(modules)).clients).size).toBe(2);
  });

  it('keep their own clients if uniqueClientId() has two prefixes', async () => {
    const { clients } = await injectClients(
      ['east', 'west'].map((prefix) => registerAsync({ ...fixed, clientId: uniqueClientId(prefix) })),
    );
    expect(new Set(clients).size).toBe(2);
  });

  it('keep their own clients if the options are equal but the registrations are written differently', async () => {
    const options = { ...fixed, clientId: uniqueClientId('orders') };
    const { clients } = await injectClients([StanModule.register(options), registerAsync(options)]);
    expect(new Set(clients).size).toBe(2);
  });

  const contract = defineEvents({ placed: z.number() });
  const registerInjected = (token: string) =>
    StanModule.registerAsync({ contract, inject: [{ token, optional: true }], useFactory: () => fixed });

  it.each([
    ['repeat register()', () => StanModule.register({ ...fixed, contract, driver: jetstream() }), 1],
    ['repeat registerAsync()', () => StanModule.registerAsync({ contract, useFactory: () => fixed }), 1],
    ['repeat forRootAsync()', () => StanModule.forRootAsync({ contract, useFactory: () => ({ service: 'a' }) }), 1],
    [
      'each create the same contract',
      () => StanModule.register({ ...fixed, contract: defineEvents({ placed: z.number() }) }),
      1,
    ],
    ['have two client ids', (clientId) => StanModule.register({ ...fixed, contract, clientId }), 2],
    ['inject different providers', registerInjected, 2],
  ])('have one AsyncAPI operation per distinct registration on Nest 10 if they %s', async (_, register, count) => {
    for (const preview of [true, false]) {
      const module = moduleOf({ imports: ['east', 'west'].map(register) });
      const app = await NestFactory.create(module, { preview, logger: false, abortOnError: false });
      cleanUpAfterTest(() => app.close());
      const { operations } = await createAsyncApiDocument(app, { info: { title: 'shop', version: '1' } });
      expect(Object.keys(operations)).toHaveLength(nestMajor < 11 ? count : 2);
    }
  });

  const module = moduleOf({});

  it.each([
    ['import them', (stan, own) => ({ module, imports: [stan], providers: [own] })],
    ['import a copy', (stan, own) => ({ module, imports: [{ ...stan, global: true }], providers: [own] })],
    ['extend a copy', (stan, own) => ({ ...stan, providers: [...stan.providers, own] })],
  ])("do not keep Nest 10 from merging the app's own modules that %s", async (_, wrap) => {
    const own = { provide: 'own', useFactory: vi.fn(() => ({})) };
    await createApp({ imports: [wrap(registerAsync(fixed), own), wrap(registerAsync(fixed), own)] });
    expect(own.useFactory).toHaveBeenCalledTimes(nestMajor < 11 ? 1 : 2);
  });

  const wrap = (stan) => ({ module, imports: [stan], exports: [StanModule] });
  const registerWithId = (clientId: string) => registerAsync({ ...fixed, clientId });

  it("get a warning if Nest 10 has merged the app's wrappers, and so left a client unused", async () => {
    const { clients, findLines } = await injectClients(['east', 'west'].map(registerWithId).map(wrap));
    expect([new Set(clients).size, findLines('no module imports')]).toEqual(
      nestMajor < 11 ? [1, [expect.stringContaining('"west"')]] : [2, []],
    );
  });

  it.each([
    ['their wrappers share a client', () => ['east', 'east'].map(registerWithId).map(wrap)],
    ['they have no wrappers', () => ['east', 'west'].map(registerWithId)],
  ])('get no warning about an unused client if %s', async (_, createModules) => {
    expect((await injectClients(createModules())).findLines('no module imports')).toEqual([]);
  });

  it('get no warning about an unused client if the second is loaded lazily', async () => {
    const { app, findLines } = await injectClients([registerWithId('east')]);
    await app.get(LazyModuleLoader).load(() => registerWithId('west'));
    expect(findLines('no module imports')).toEqual([]);
  });

  it('in wrappers provide their own clients if each has a name', async () => {
    const features = ['east', 'west'].map((name) => ({
      module: moduleOf({}),
      imports: [wrap(StanModule.registerAsync({ name, useFactory: () => ({ ...fixed, clientId: name }) }))],
      providers: [{ provide: name, useExisting: getStanClientToken(name) }],
    }));
    const app = await createApp({ imports: features });
    expect(app.get('east')).not.toBe(app.get('west'));
  });

  it('share a client only on Nest 10 if a test has mocked ModuleRef', async () => {
    const imports = [registerAsync(fixed), registerAsync(fixed)];
    const app = await Test.createTestingModule({ imports }).overrideProvider(ModuleRef).useValue({}).compile();
    cleanUpAfterTest(() => app.close());
    expect(new Set(app.get(ClientStan, { each: true })).size).toBe(nestMajor < 11 ? 1 : 2);
  });

  it('of a subclass are one module on Nest 10', async () => {
    const useFactory = vi.fn(() => ({}));
    @Module({ providers: [{ provide: 'own', useFactory }] })
    class EventsModule extends StanModule {}
    await createApp({ imports: [1, 2].map(() => EventsModule.registerAsync({ useFactory: () => fixed })) });
    expect(useFactory).toHaveBeenCalledTimes(nestMajor < 11 ? 1 : 2);
  });

  it('with equal options get one mock on Nest 10', async () => {
    const factory = vi.fn(() => ({}));
    const imports = [1, 2].map(() => StanModule.register({ ...fixed, contract, driver: jetstream() }));
    await Test.createTestingModule({ imports }).overrideProvider(ClientStan).useFactory({ factory }).compile();
    expect(factory).toHaveBeenCalledTimes(nestMajor < 11 ? 1 : 2);
  });
});

describe('on every version of Nest', () => {
  it.each([
    ['forRoot', (connection) => StanModule.forRoot({ service: 'orders', ...connection })],
    ['register', (connection) => StanModule.register({ clientId: 'orders', ...connection })],
  ])('onApplicationBootstrap() can wait until the client of %s() is connected', async (_, createModule) => {
    const record = vi.fn();
    const useFactory = ({ status }: ClientStan) => ({
      onApplicationBootstrap: () => firstValueFrom(status.pipe(filter((value) => value === 'connected'))).then(record),
    });
    const app = await createApp({
      imports: [createModule(await startBroker())],
      providers: [{ provide: 'hooks', inject: [ClientStan], useFactory }],
    });
    await app.init();
    expect(record).toHaveBeenCalledOnce();
  });

  it.each([
    ['forRoot', (connection) => StanModule.forRoot({ service: 'orders', ...connection })],
    ['register', (connection) => StanModule.register({ clientId: 'orders', ...connection })],
  ])('the client of %s() can publish in onApplicationShutdown()', async (_, createModule) => {
    const record = vi.fn();
    const useFactory = (client: ClientStan) => ({
      onApplicationShutdown: () => client.emitAsync('stopped', {}).then(record, record),
    });
    const app = await createApp({
      imports: [createModule(await startBroker())],
      providers: [{ provide: 'hooks', inject: [ClientStan], useFactory }],
    });
    await app.init();
    await app.close();
    expect(record).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ guid: expect.any(String) }));
  });

  it('a registration in a shared module has one factory call and one client, and can be selected', async () => {
    const useFactory = vi.fn(() => ({ clusterId: 'shop', clientId: randomUUID() }));
    const registration = StanModule.registerAsync({ useFactory });
    @Module({ imports: [registration], exports: [StanModule] })
    class EventsModule {}
    const { app, clients } = await injectClients([EventsModule, EventsModule]);
    expect(new Set([...clients, app.select(registration).get(ClientStan, { strict: true })]).size).toBe(1);
    expect(useFactory).toHaveBeenCalledOnce();
  });

  it('a frozen copy of a registration can be serialized without its class', () => {
    const copy = Object.freeze({ ...registerAsync({ clusterId: 'shop' }), module: undefined, global: true });
    expect(JSON.parse(JSON.stringify(copy))).toMatchObject({ global: true });
  });

  it('the start names a controller that is listed in two modules', async () => {
    const controllers = [listenerFor('placed', {}, () => undefined)];
    const stan = StanModule.forRoot({ service: 'orders', ...(await startBroker()) });
    const app = await createApp({ imports: [stan, moduleOf({ controllers })], controllers });
    await expect(startService(app, { enableShutdownHooks: false })).rejects.toThrow(
      /^Listener.handle is registered twice.*only one module/,
    );
  });

  it('startService() does not repeat the hooks of an initialized app', async () => {
    const onModuleInit = vi.fn();
    const app = await createApp({
      imports: [StanModule.forRoot({ service: 'orders', ...(await startBroker()) })],
      providers: [{ provide: 'hooks', useValue: { onModuleInit } }],
    });
    await app.init();
    await startService(app, { enableShutdownHooks: false });
    expect(onModuleInit).toHaveBeenCalledOnce();
  });

  it('app.listen() counts as listening, but a port that a test opens does not', async () => {
    const [app, listener] = [await createApp({}), vi.fn()];
    onHttpListening(app.get(HttpAdapterHost), listener);
    await once(app.getHttpServer().listen(0, '127.0.0.1'), 'listening');
    await once(app.getHttpServer().close(), 'close');
    expect(listener).not.toHaveBeenCalled();
    await app.listen(0, '127.0.0.1');
    expect(listener).toHaveBeenCalledOnce();
  });

  it('modules that differ only in their options are not merged', async () => {
    const registries = [new Registry(), new Registry()];
    const paths = ['first', 'second'];
    const app = await createApp({
      imports: [
        StanModule.forRoot({ service: 'orders', ...(await startBroker()) }),
        ...registries.map((registry) => StanMetricsModule.register({ registry })),
        ...paths.map((path) => StanDashboardModule.forRoot({ path, auth: { guards: [{ canActivate: () => true }] } })),
      ],
    });
    await app.listen(0, '127.0.0.1');
    for (const path of paths)
      expect((await fetch(`${await app.getUrl()}/${path}`, { method: 'HEAD' })).status).toBe(200);
    for (const registry of registries) expect(registry.getMetricsAsArray()).not.toEqual([]);
  });
});

it('rejects a late global pipe of a standalone microservice', async () => {
  @Controller()
  class Orders {
    @StanEventPattern('placed')
    placed(): void {
      // Only its registration matters.
    }
  }
  const { app } = await startFakeApp({ controllers: [Orders] });
  expect(() => app.useGlobalPipes(new ValidationPipe())).toThrow('comes too late');
});

it('waits for no port in an app without HTTP on Nest 9, whose adapter is null', () => {
  expect(() => onHttpListening({ httpAdapter: null } as never, () => undefined)).not.toThrow();
});
