import { Controller, Inject, Injectable, Module } from '@nestjs/common';
import type { OnModuleDestroy } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { ClientProxy } from '@nestjs/microservices';
import { ClientsModule, Payload } from '@nestjs/microservices';
import type { StanClientOptions } from 'nestjs-stan';
import { ClientStan, InjectStanClient, ServerStan, StanEventPattern, StanModule } from 'nestjs-stan';
import { firstValueFrom } from 'rxjs';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { startResponder } from '../support/requests.js';
import { collectingLogger } from '../support/stan-app.js';
import { eventually, latch } from '../support/wait.js';

function clientOptions(t: Contract, options: Partial<StanClientOptions> = {}): StanClientOptions {
  return {
    clusterId: t.broker.clusterId,
    driver: t.broker.driver,
    servers: t.broker.url,
    clientId: fresh('publisher'),
    ...options,
  };
}

async function channelTexts(t: Contract, subject: string): Promise<string[]> {
  const count = await t.broker.facts.storedCount(subject);
  if (count === 0) return [];
  const messages = await (await t.rawClient()).readAll(subject, count);
  return messages.map((message) => message.getRawData().toString());
}

contract('a client in a Nest app', (t) => {
  it('opens one connection when a status subscriber publishes on "connecting"', async () => {
    const client = new ClientStan(clientOptions(t));
    cleanUpAfterTest(() => client.close());
    const subject = fresh('status');
    const statuses: string[] = [];
    const published: Promise<unknown>[] = [];
    client.status.subscribe((status) => {
      statuses.push(status);
      if (status === 'connecting') published.push(client.emitAsync(subject, status));
    });
    const first = client.emitAsync(subject, 'first');
    expect(client.pending().count).toBe(2);
    await Promise.all([first, ...published]);
    expect(statuses).toEqual(['connecting', 'connected']);
  });

  it.each(['microservice', 'hybrid app'])(
    'G51 lets running handlers publish while a %s stops, and then disconnects',
    async (kind) => {
      const [subject, results] = [fresh('orders'), fresh('results')];
      const [isRunning, mayContinue] = [latch(), latch()];
      @Controller()
      class Listener {
        constructor(@InjectStanClient() private readonly events: ClientStan) {}

        @StanEventPattern(subject, { startAt: 'first' })
        async handle(@Payload() data: number): Promise<void> {
          isRunning.open();
          await mayContinue.promise;
          await this.events.emitAsync(results, data + 1);
        }
      }
      const options = clientOptions(t);
      @Module({ imports: [StanModule.register(options)], controllers: [Listener] })
      class AppModule {}
      const strategy = new ServerStan({
        ...clientOptions(t),
        clientId: fresh('service'),
        subscription: { durableName: false },
      });
      const app = await start(kind, AppModule, strategy);
      await app.get(ClientStan, { strict: false }).emitAsync(subject, 1);
      await isRunning.wait();

      const closing = app.close();
      mayContinue.open();
      await closing;
      expect(await channelTexts(t, results)).toEqual(['2']);
      await eventually(async () => expect(await t.broker.facts.clientIds()).not.toContain(options.clientId));
      expect(await t.broker.facts.pendingCount(subject)).toBe(0);
    },
  );

  it('can publish from onModuleDestroy', async () => {
    const subject = fresh('goodbye');
    @Injectable()
    class Goodbye implements OnModuleDestroy {
      constructor(@InjectStanClient() private readonly events: ClientStan) {}

      async onModuleDestroy(): Promise<void> {
        await this.events.emitAsync(subject, 'bye');
      }
    }
    @Module({ imports: [StanModule.register(clientOptions(t))], providers: [Goodbye] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    await app.close();
    expect(await channelTexts(t, subject)).toEqual(['"bye"']);
  });

  it('flushes unawaited publishes when the app closes', async () => {
    const subject = fresh('flush');
    @Module({ imports: [StanModule.register(clientOptions(t))] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    const client = app.get(ClientStan);
    for (let id = 0; id < 2_000; id += 1) client.emit(subject, id);
    await app.close();
    expect(await t.broker.facts.storedCount(subject)).toBe(2_000);
  });

  it('works as customClass of ClientsModule, and is closed by it', async () => {
    const subject = fresh('custom');
    const options = clientOptions(t);
    @Injectable()
    class Publisher {
      constructor(@Inject('EVENTS') readonly events: ClientProxy) {}
    }
    @Module({
      imports: [ClientsModule.register([{ name: 'EVENTS', customClass: ClientStan, options: { ...options } }])],
      providers: [Publisher],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    const { events } = app.get(Publisher);
    expect(await firstValueFrom(events.emit(subject, { id: 1 }))).toMatchObject({ subject, attempts: 1 });
    await startResponder(t.broker, `${subject}-request`, (count: number) => count + 1);
    expect(await firstValueFrom(events.send(`${subject}-request`, 1))).toBe(2);
    await app.close();
    await eventually(async () => expect(await t.broker.facts.clientIds()).not.toContain(options.clientId));
  });

  it('works next to a second client in the same app', async () => {
    const subject = fresh('two');
    @Injectable()
    class Publisher {
      constructor(
        @InjectStanClient() readonly own: ClientStan,
        @InjectStanClient('audit') readonly audit: ClientStan,
      ) {}
    }
    @Module({
      imports: [
        StanModule.register(clientOptions(t)),
        StanModule.registerAsync({ name: 'audit', useFactory: () => clientOptions(t, { clientId: fresh('audit') }) }),
      ],
      providers: [Publisher],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    cleanUpAfterTest(() => app.close());
    const { own, audit } = app.get(Publisher);
    await Promise.all([own.emitAsync(subject, 1), audit.emitAsync(subject, 2)]);
    expect((await channelTexts(t, subject)).sort()).toEqual(['1', '2']);
  });

  it('F47 does not block startup while the broker is down, and logs the outage', async () => {
    const logger = collectingLogger();
    const options = clientOptions(t, {
      servers: `nats://127.0.0.1:${await freePort()}`,
      reconnect: { initialDelayMs: 20, maxDelayMs: 50, firstConnectTimeoutMs: 60_000 },
    });
    @Module({ imports: [StanModule.register(options)] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger });
    await eventually(() => logger.lines.some(({ text }) => text.startsWith('connect attempt 1 failed')));
    await app.close();
  });
});

interface ClosableApp {
  get(token: typeof ClientStan, options: { strict: false }): ClientStan;
  close(): Promise<void>;
}

async function start(kind: string, module: new () => object, strategy: ServerStan): Promise<ClosableApp> {
  const quiet = { logger: false, abortOnError: false } as const;
  if (kind === 'microservice') {
    const app = await NestFactory.createMicroservice(module, { strategy, ...quiet });
    await app.listen();
    return app;
  }
  const app = await NestFactory.create(module, quiet);
  app.connectMicroservice({ strategy });
  await app.startAllMicroservices();
  await app.listen(0, '127.0.0.1');
  return app;
}
