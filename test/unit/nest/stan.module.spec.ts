import { Inject, Injectable, Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { StanClientOptions, StanOptionsFactory } from 'nestjs-stan';
import {
  ClientStan,
  InjectStanClient,
  InvalidOptionError,
  StanHealthIndicator,
  StanModule,
  defineEvents,
  getStanClientToken,
} from 'nestjs-stan';
import { createAsyncApiDocument } from 'nestjs-stan/asyncapi';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { Registry } from 'prom-client';
import { of } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

const options: StanClientOptions = { clusterId: 'test-cluster', clientId: 'tickets-0' };

@Injectable()
class OptionsFactory implements StanOptionsFactory {
  async createStanOptions(): Promise<StanClientOptions> {
    return options;
  }
}

@Module({ providers: [OptionsFactory], exports: [OptionsFactory] })
class OptionsModule {}

/** Compiles without starting, so nothing connects. */
function compile(...imports: (DynamicModule | typeof OptionsModule)[]) {
  return Test.createTestingModule({ imports }).compile();
}

describe('StanModule', () => {
  it('provides the client under its class', async () => {
    const app = await compile(StanModule.register(options));
    expect(app.get(ClientStan)).toBeInstanceOf(ClientStan);
  });

  it.each([
    ['useFactory', StanModule.registerAsync({ useFactory: async () => options })],
    ['useClass', StanModule.registerAsync({ useClass: OptionsFactory })],
    ['useExisting', StanModule.registerAsync({ imports: [OptionsModule], useExisting: OptionsFactory })],
    [
      'useFactory with inject',
      StanModule.registerAsync({
        imports: [OptionsModule],
        inject: [OptionsFactory],
        useFactory: (factory: OptionsFactory) => factory.createStanOptions(),
      }),
    ],
  ])('takes its options from %s', async (_title, module) => {
    const app = await compile(module);
    expect(app.get(ClientStan)).toBeInstanceOf(ClientStan);
  });

  it('provides several clients side by side, by name and by class', async () => {
    @Injectable()
    class Publisher {
      constructor(
        @InjectStanClient() readonly own: ClientStan,
        @InjectStanClient('billing') readonly billing: ClientStan,
        @InjectStanClient('audit') readonly audit: ClientStan,
        @Inject(ClientStan) readonly byClass: ClientStan,
      ) {}
    }
    const imports = [
      StanModule.register(options),
      StanModule.register({ ...options, clientId: 'tickets-billing', name: 'billing' }),
      StanModule.registerAsync({ name: 'audit', useFactory: () => ({ ...options, clientId: 'tickets-audit' }) }),
    ];
    const app = await Test.createTestingModule({ imports, providers: [Publisher] }).compile();
    const { own, billing, audit, byClass } = app.get(Publisher);
    expect(byClass).toBe(own);
    expect(new Set([own, billing, audit]).size).toBe(3);
    expect(app.get(getStanClientToken('billing'))).toBe(billing);
  });

  it('lets every module inject the client if isGlobal is set', async () => {
    @Injectable()
    class Publisher {
      constructor(@InjectStanClient() readonly client: ClientStan) {}
    }
    @Module({ providers: [Publisher] })
    class FeatureModule {}
    const global = await Test.createTestingModule({
      imports: [StanModule.register({ ...options, isGlobal: true }), FeatureModule],
    }).compile();
    expect(global.get(Publisher, { strict: false }).client).toBeInstanceOf(ClientStan);
    const local = Test.createTestingModule({ imports: [StanModule.register(options), FeatureModule] }).compile();
    await expect(local).rejects.toThrow(/ClientStan/);
  });

  it('rejects an invalid option, and names it', async () => {
    const module = StanModule.registerAsync({ useFactory: () => ({ ...options, clientID: 'x' }) as StanClientOptions });
    await expect(compile(module)).rejects.toThrow(InvalidOptionError);
    const nothing = StanModule.registerAsync({ useFactory: () => undefined as unknown as StanClientOptions });
    await expect(compile(nothing)).rejects.toThrow(InvalidOptionError);
  });
});

describe('a contract that a factory returns', () => {
  const contract = defineEvents({ placed: z.object({ id: z.string() }) });

  it.each([
    ['forRootAsync', () => StanModule.forRootAsync({ useFactory: () => ({ service: 'orders', contract }) })],
    ['registerAsync', () => StanModule.registerAsync({ useFactory: () => ({ ...options, contract }) })],
  ])('checks publishes, and is in the document of a created app: %s', async (_, makeModule) => {
    const app = await compile(makeModule());
    await expect(app.get(ClientStan).emitAsync('placed', { id: 17 })).rejects.toMatchObject({
      code: 'STAN_INVALID_PAYLOAD',
    });
    const { operations } = await createAsyncApiDocument(app, { info: { title: 'shop', version: '1' } });
    expect(Object.keys(operations)).toEqual(['send.default.placed']);
    await app.close();
  });

  it('is rejected if another one is set next to the factory', async () => {
    const useFactory = () => ({ service: 'orders', contract });
    await expect(compile(StanModule.forRootAsync({ contract: contract.pick('placed'), useFactory }))).rejects.toThrow(
      'is set both next to useFactory',
    );
  });
});

describe('overrideProvider(ClientStan)', () => {
  it.each([
    ['a plain mock', { emitAsync: () => Promise.resolve() }, {}],
    ['an automatic mock', Object.create(ClientStan.prototype, { status: {}, onApplicationBootstrap: {} }), {}],
    [
      'a mock with a status',
      { status: of('connected'), on: () => undefined, off: () => undefined },
      { client: 'connected' },
    ],
  ])('replaces the client of health and metrics with %s', async (_, mock, connections) => {
    const imports = [
      StanModule.forRoot({ service: 'orders' }),
      StanMetricsModule.register({ registry: new Registry() }),
    ];
    const app = await Test.createTestingModule({ imports }).overrideProvider(ClientStan).useValue(mock).compile();
    expect(await app.get(StanHealthIndicator).check()).toEqual({ stan: { status: 'up', ...connections } });
  });
});
