// @module-tag slow
import { Controller, Inject, Module } from '@nestjs/common';
import type { DynamicModule, ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import {
  ClientStan,
  defineEvents,
  firstVersion,
  payload,
  StanEventPattern,
  StanModule,
  startService,
} from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import type { StanTestHarnessOptions } from 'nestjs-stan/testing';
import { firstValueFrom } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { latch } from '../../support/wait.js';

@Module({})
class ServiceModule {}

function createService(service: string, metadata: ModuleMetadata): DynamicModule {
  return { module: ServiceModule, imports: [StanModule.forRoot({ service })], ...metadata };
}

async function start(options: StanTestHarnessOptions): Promise<StanTestHarness> {
  const harness = await StanTestHarness.start(options);
  cleanUpAfterTest(() => harness.close());
  return harness;
}

describe('process.env.NATS_URL', () => {
  it.each(['nats://production.invalid:4222', undefined])(
    'names an embedded broker while concurrent apps start, and is %s again afterwards',
    async (original) => {
      vi.stubEnv('NATS_URL', original);
      cleanUpAfterTest(() => void vi.unstubAllEnvs());
      const seen: unknown[] = [];
      const providers = [{ provide: 'url', useFactory: () => seen.push(process.env['NATS_URL']) }];
      const harnesses = await Promise.all(
        ['a', 'b'].map((name) => start({ module: createService(name, { providers }) })),
      );
      const urls = harnesses.map(({ broker }) => broker.url);
      expect(seen).toEqual([expect.toBeOneOf(urls), expect.toBeOneOf(urls)]);
      expect(process.env['NATS_URL']).toBe(original);
    },
  );
});

describe('a failed start in the harness', () => {
  function createFailingService() {
    const seen = { client: undefined as ClientStan | undefined, onModuleDestroy: vi.fn() };
    const useFactory = (client: ClientStan) => {
      seen.client = client;
      const onApplicationBootstrap = async () => {
        await client.connect();
        throw new Error('the cache is not configured');
      };
      return { onApplicationBootstrap, onModuleDestroy: seen.onModuleDestroy };
    };
    const providers = [{ provide: 'cache', inject: [ClientStan], useFactory }];
    return { seen, module: createService('orders', { providers }) };
  }

  it('closes the app when a hook throws', async () => {
    const { seen, module } = createFailingService();
    await expect(start({ module })).rejects.toThrow('the cache is not configured');
    expect(seen.onModuleDestroy).toHaveBeenCalledOnce();
    expect(await firstValueFrom(seen.client!.status)).toBe('closed');
  });

  it('closes an app that the test has passed to startService()', async () => {
    const { seen, module } = createFailingService();
    const app = async () => {
      const created = await NestFactory.create(module, { logger: false });
      await startService(created);
      return created;
    };
    await expect(start({ app })).rejects.toThrow('the cache is not configured');
    expect(seen.onModuleDestroy).toHaveBeenCalledOnce();
    expect(await firstValueFrom(seen.client!.status)).toBe('closed');
  });

  it('closes the client when a provider fails, so that Nest returns no app', async () => {
    let connected: ClientStan | undefined;
    const useFactory = async (client: ClientStan) => {
      connected = client;
      await client.connect();
      throw new Error('no cache');
    };
    const module = createService('orders', { providers: [{ provide: 'cache', inject: [ClientStan], useFactory }] });
    await expect(start({ module })).rejects.toThrow('no cache');
    expect(await firstValueFrom(connected!.status)).toBe('closed');
  });
});

describe('handled() with a transaction', () => {
  @Controller()
  class Payments {
    @StanEventPattern('payment.received', { inbox: { id: 'header' } })
    book(): void {}

    @StanEventPattern('payment.received', { queueGroup: 'audit', durableName: 'audit' })
    audit(): void {}
  }

  async function startWithCommit(commit: () => Promise<void>): Promise<StanTestHarness> {
    const store = new MemoryEventStore({
      transaction: async (work) => {
        const result = await work({});
        await commit();
        return result;
      },
    });
    const harness = await start({ module: createService('accounts', { controllers: [Payments] }), server: { store } });
    await harness.emit('payment.received', {}, { id: 'first' });
    return harness;
  }

  it('waits for the commit, even if another handler of the event has finished', async () => {
    const commit = latch();
    const harness = await startWithCommit(() => commit.promise);
    await harness.handled('payment.received');
    await harness.settle();
    const countBeforeCommit = harness.facts('handled', 'payment.received').length;
    commit.open();
    await harness.handled('payment.received', undefined, { times: 2 });
    expect(countBeforeCommit).toBe(1);
  });

  it('reports a failed commit as failed', async () => {
    const harness = await startWithCommit(() => Promise.reject(new Error('deferred constraint violated')));
    const { error } = await harness.failed('payment.received');
    expect(String(error)).toContain('deferred constraint violated');
    await harness.settle();
    expect(harness.facts('handled', 'payment.received')).toHaveLength(1);
  });
});

describe('emit() of an event with versions', () => {
  const contract = defineEvents({
    paid: firstVersion(payload<{ amount: number }>()).next(payload<{ amount: number; currency: string }>(), (old) => ({
      amount: old.amount * 100,
      currency: 'EUR',
    })),
  });

  @Controller()
  class Payments {
    @contract.EventPattern('paid')
    paid(_payment: { amount: number; currency: string }): void {}
  }

  it('sends the newest version with a contract, and the data as it is without one', async () => {
    const harness = await start({ module: createService('accounts', { controllers: [Payments] }) });
    await harness.emit('paid', { amount: 2_900, currency: 'USD' }, { contract, id: 'newest' });
    await harness.emit('paid', { amount: 29 });
    await harness.handled('paid', undefined, { times: 2 });
    const facts = harness.facts('handled', 'paid');
    expect(facts.map(({ data }) => data)).toEqual([
      { amount: 2_900, currency: 'USD' },
      { amount: 2_900, currency: 'EUR' },
    ]);
    expect(facts[0]?.headers.get('id')).toBe('newest');
  });

  it('rejects a contract that defineEvents() has not created', async () => {
    const harness = await start({ module: createService('accounts', { controllers: [Payments] }) });
    await expect(harness.emit('paid', {}, { contract: {} } as never)).rejects.toThrow(/option "contract"/);
  });
});

describe.each([undefined, 'jetstream'] as const)('addApp() with broker %s', (broker) => {
  @Controller()
  class Orders {
    constructor(@Inject(ClientStan) private readonly events: ClientStan) {}

    @StanEventPattern('cart.checked-out')
    async place(@Payload() cart: object): Promise<void> {
      await this.events.emitAsync('order.placed', cart);
    }
  }

  @Controller()
  class Shipping {
    failuresLeft = 1;

    @StanEventPattern('order.placed')
    ship(): void {
      this.failuresLeft -= 1;
      if (this.failuresLeft >= 0) throw new Error('no courier');
    }
  }

  it('runs a second service on the same broker and clock, and closes it', async () => {
    const harness = await start({ module: createService('orders', { controllers: [Orders] }), broker });
    const shipping = await harness.addApp({ module: createService('shipping', { controllers: [Shipping] }) });
    await harness.emit('cart.checked-out', { id: 7 });
    await harness.failed('order.placed');
    await harness.advance('31s');
    expect((await harness.handled('order.placed')).data).toEqual({ id: 7 });

    await harness.close();
    expect(await firstValueFrom(shipping.get<ClientStan>(ClientStan).status)).toBe('closed');
  });
});

it.each(['stan', 'jetstream'] as const)(
  "on %s, an added app with startAt: 'new' skips earlier events",
  async (broker) => {
    const seen: unknown[] = [];
    @Controller()
    class Mails {
      @StanEventPattern('user.created', { startAt: 'new' })
      welcome(@Payload() name: string): void {
        seen.push(name);
      }
    }
    const harness = await start({ broker, module: createService('users', {}) });
    await harness.emit('user.created', 'ann');
    await harness.addApp({ module: createService('mail', { controllers: [Mails] }) });
    await harness.emit('user.created', 'bob');
    await harness.settle();
    expect(seen).toEqual(['bob']);
  },
);

it.each(['stan', 'jetstream'] as const)(
  "on %s, the first app with startAt: 'new' gets the events of its start",
  async (broker) => {
    const seen: unknown[] = [];
    @Controller()
    class Mails {
      constructor(@Inject(ClientStan) private readonly events: ClientStan) {}

      async onApplicationBootstrap(): Promise<void> {
        await this.events.emitAsync('user.created', 'admin');
      }

      @StanEventPattern('user.created', { startAt: 'new' })
      welcome(@Payload() name: string): void {
        seen.push(name);
      }
    }
    const harness = await start({ broker, module: createService('mail', { controllers: [Mails] }) });
    await harness.settle();
    expect(seen).toEqual(['admin']);
  },
);
