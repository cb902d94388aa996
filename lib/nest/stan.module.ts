import { ConfigurableModuleBuilder, Inject, Module } from '@nestjs/common';
import type { DynamicModule, FactoryProvider, InjectionToken, Type, ValueProvider } from '@nestjs/common';
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { InvalidOptionError } from '../core/errors/options.js';
import type { StanClientOptions } from '../core/options/server-and-client.js';
import type { StanPublishContract } from '../core/options/publish.js';
import { StanLag } from '../monitoring/index.js';
import { ClientStan } from './client-stan.js';
import { clientContractToken } from './event-contract.js';
import type { ClientContract } from './event-contract.js';
import { namedServiceToken } from './module/named-service.js';
import type { NamedService } from './module/named-service.js';
import { ServerStan } from './server-stan.js';
import { StanHealthIndicator } from './health/stan-health.indicator.js';
import { resolveSettings } from './module/service-options.js';
import { getServiceParts } from './module/service-parts.js';
import type { ServiceParts } from './module/service-parts.js';
import type { ServiceSettings, StanServiceOptions } from './module/service-options.js';
import { ServiceWatch } from './diagnostics/service-watch.js';

const extras: StanModuleExtras = { name: undefined, isGlobal: false, contract: undefined };

const host = new ConfigurableModuleBuilder<StanClientOptions>({ moduleName: 'Stan' })
  .setFactoryMethodName('createStanOptions')
  .setExtras(extras, provideClient)
  .build();

/** @internal */
export const StanModuleBase = host.ConfigurableModuleClass;

/**
 * `forRoot()` provides a whole service by its name. `register()` provides one more `ClientStan` to the modules that import
 * it: each has options, a session and a `clientId` of its own.
 * @publicApi
 */
@Module({})
export class StanModule extends StanModuleBase {
  /**
   * Provides a `ServerStan`, a `ClientStan`, a `StanHealthIndicator` and a `StanLag` to every module of the app, made from
   * the name of the service and the environment. `startService(app)` starts them.
   */
  static forRoot(options: StanServiceOptions): DynamicModule {
    // Without options `settingsOf()` says what is needed.
    const known = (options as StanServiceOptions | undefined) ?? {};
    return serviceModule({ provide: settingsToken, useFactory: () => resolveSettings(options) }, known);
  }

  /** Like `forRoot()`, with the options that `useFactory` returns. */
  static forRootAsync(options: StanServiceAsyncOptions): DynamicModule {
    const { imports = [], inject = [], service, contract, useFactory } = options;
    const owner = 'StanModule.forRootAsync';
    const settings: FactoryProvider<ServiceSettings> = {
      provide: settingsToken,
      inject,
      useFactory: async (...injected) =>
        resolveSettings(
          withName(withContract(await useFactory(...(injected as never[])), contract, owner), service, owner),
        ),
    };
    return { ...serviceModule(settings, { service, contract }), imports };
  }

  /** Provides a client with these options. */
  static override register(options: StanModuleOptions): DynamicModule {
    return super.register(options);
  }

  /** Provides a client with the options that `useFactory`, `useClass` or `useExisting` give. */
  static override registerAsync(options: StanModuleAsyncOptions): DynamicModule {
    return super.registerAsync(options);
  }
}

/**
 * The argument of `StanModule.forRootAsync`.
 * @publicApi
 */
export interface StanServiceAsyncOptions extends Pick<DynamicModule, 'imports'> {
  readonly inject?: FactoryProvider['inject'];
  /** The name of the service, here or from `useFactory`. Only from here it is in documents of an app that is not started. */
  readonly service?: string | undefined;
  /** What the service may publish. It stands beside `useFactory`, so that documents can be made without starting the app. */
  readonly contract?: StanPublishContract | undefined;
  readonly useFactory: (...injected: never[]) => Partial<StanServiceOptions> | Promise<Partial<StanServiceOptions>>;
}

/**
 * What `StanModule` takes besides the options of the client.
 * @publicApi
 */
export interface StanModuleExtras {
  /**
   * Name of this client, for `@InjectStanClient(name)`; without one the client is injected by its class. Needed if a
   * module has several clients.
   */
  readonly name?: string | undefined;
  /**
   * True: every module of the app can inject the client without importing this one.
   * @defaultValue false
   */
  readonly isGlobal?: boolean;
  /**
   * What this client may publish, like `StanClientOptions.contract`. It is an option here, beside `useFactory`, so that
   * documents can be made without starting the app.
   */
  readonly contract?: StanPublishContract | undefined;
}

/**
 * Makes the options of a client in `StanModule.registerAsync({ useClass })` and `useExisting`.
 * @publicApi
 */
export interface StanOptionsFactory {
  createStanOptions(): StanClientOptions | Promise<StanClientOptions>;
}

/**
 * The argument of `StanModule.register`.
 * @publicApi
 */
export type StanModuleOptions = typeof host.OPTIONS_TYPE;

/**
 * The argument of `StanModule.registerAsync`.
 * @publicApi
 */
export type StanModuleAsyncOptions = typeof host.ASYNC_OPTIONS_TYPE;

const settingsToken = Symbol('nestjs-stan.service');
const partsToken = Symbol('nestjs-stan.parts');

function serviceModule(
  settings: FactoryProvider<ServiceSettings>,
  { service, subscription, contract }: NamedService & Pick<StanServiceAsyncOptions, 'contract'>,
): DynamicModule {
  const name: ValueProvider<NamedService> | FactoryProvider<NamedService> =
    service === undefined
      ? { provide: namedServiceToken, inject: [settingsToken], useFactory: (made: ServiceSettings) => made.server }
      : { provide: namedServiceToken, useValue: { service, subscription } };
  const parts: FactoryProvider<ServiceParts> = {
    provide: partsToken,
    inject: [settingsToken, ModulesContainer, HttpAdapterHost],
    useFactory: (made: ServiceSettings, modules: ModulesContainer, http: HttpAdapterHost | undefined) =>
      getServiceParts(made, modules, http),
  };
  const part = <Part>(provide: Type<Part>, choose: (of: ServiceParts) => Part): FactoryProvider<Part> => ({
    provide,
    inject: [partsToken],
    useFactory: choose,
  });
  return {
    module: StanModule,
    global: true,
    providers: [
      settings,
      parts,
      part(ServerStan, ({ server }) => server),
      part(ClientStan, ({ client }) => client),
      part(StanLag, ({ lag }) => lag),
      part(StanHealthIndicator, ({ health }) => health),
      part(ServiceWatch, ({ watch }) => watch),
      name,
      contractProvider(undefined, contract),
    ],
    exports: [ServerStan, ClientStan, StanHealthIndicator, StanLag],
  };
}

function provideClient(
  definition: DynamicModule,
  { name, isGlobal = false, contract }: StanModuleExtras,
): DynamicModule {
  const token = getStanClientToken(name);
  return {
    ...definition,
    global: isGlobal,
    providers: [...(definition.providers ?? []), clientProvider(token, contract), contractProvider(name, contract)],
    exports: [...(definition.exports ?? []), token],
  };
}

function clientProvider(token: InjectionToken, contract: StanPublishContract | undefined): FactoryProvider<ClientStan> {
  return {
    provide: token,
    inject: [host.MODULE_OPTIONS_TOKEN],
    useFactory: (options: StanClientOptions) =>
      new ClientStan(withContract(options, contract, 'StanModule.registerAsync')),
  };
}

function withContract<Options extends Pick<StanClientOptions, 'contract'>>(
  options: Options,
  contract: StanPublishContract | undefined,
  owner: string,
): Options {
  // A factory returns nothing if its setting is missing, which is refused with all that is needed.
  if ((options as Options | undefined) === undefined) return options;
  if (options.contract !== undefined) {
    const expected = 'the contract beside useFactory, useClass or useExisting: a document is made without running them';
    throw new InvalidOptionError('contract', expected, options.contract, { owner });
  }
  return contract === undefined ? options : { ...options, contract };
}

function withName(
  options: Partial<StanServiceOptions>,
  service: string | undefined,
  owner: string,
): Partial<StanServiceOptions> {
  if (service === undefined || (options as typeof options | undefined) === undefined) return options;
  if (options.service !== undefined && options.service !== service) {
    throw new InvalidOptionError('service', `"${service}", as it stands beside useFactory`, options.service, { owner });
  }
  return { ...options, service };
}

/** Documents read from it what a client publishes, without making the client. */
function contractProvider(
  name: string | undefined,
  contract: StanPublishContract | undefined,
): ValueProvider<ClientContract> {
  return { provide: clientContractToken, useValue: { name, contract } };
}

/**
 * The token under which `StanModule` provides a client: the class `ClientStan` for the one without a name.
 * @publicApi
 */
export function getStanClientToken(name?: string): InjectionToken<ClientStan> {
  return name === undefined ? ClientStan : `STAN_CLIENT_${name}`;
}

/**
 * Injects the client with this name, or the one without a name.
 * @publicApi
 */
export function InjectStanClient(name?: string): PropertyDecorator & ParameterDecorator {
  return Inject(getStanClientToken(name));
}
