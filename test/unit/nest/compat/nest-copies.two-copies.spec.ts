// @module-tag slow
import { Controller, Inject, Injectable, Logger, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';

import * as first from '../../../../lib/index.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';

type Copy = typeof first;

/** Loads a second copy, as when the ES module and CommonJS builds, or two versions, share a process. */
async function anotherCopy(): Promise<Copy> {
  vi.resetModules();
  return import('../../../../lib/index.js');
}

let second: Copy;
beforeAll(async () => {
  second = await anotherCopy();
});
afterAll(() => Logger.overrideLogger(false));

/** What a server reports about a handler that throws, and the outcome of the event. */
async function failWith({ ServerStan, StanEventPattern }: Copy, error: () => Error) {
  @Controller()
  class Orders {
    @StanEventPattern('orders', { deadLetter: { subject: 'dead' } })
    handle(): void {
      throw error();
    }
  }
  @Module({ controllers: [Orders] })
  class AppModule {}
  const driver = new FakeDriver({ acksAtOnce: true });
  const strategy = new ServerStan(
    { clusterId: 'test-cluster', clientId: 'orders-0', subscription: { durableName: false } },
    () => driver,
  );
  const failures: unknown[] = [];
  strategy.on('handlerError', ({ error: thrown, next }) => failures.push([(thrown as Error).message, next]));
  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger: false });
  await app.listen();
  driver.subscriptionOf('orders').deliver({ data: '1' });
  await settled();
  await app.close();
  return failures;
}

describe('two copies of the package in one process', () => {
  it('are distinct module instances', () => {
    expect(second.StanContext).not.toBe(first.StanContext);
    expect(second.NonRetriableException).not.toBe(first.NonRetriableException);
  });

  it.each(['first', 'second'])('both see the error that a handler threw: a server of the %s', async (which) => {
    const copy = which === 'first' ? first : second;
    expect(await failWith(copy, () => new Error('sold out'))).toEqual([['sold out', 'redelivery']]);
  });

  it("recognize each other's exceptions", async () => {
    expect(await failWith(first, () => new second.NonRetriableException('no'))).toEqual([['no', 'deadLetter']]);
    expect(await failWith(second, () => new first.NonRetriableException('no'))).toEqual([['no', 'deadLetter']]);
    expect(await failWith(first, () => new second.RetryLaterException(60_000, 'later'))).toEqual([
      ['later', 'redelivery'],
    ]);
  });

  it("send each other's records with their headers", async () => {
    const driver = new FakeDriver({ acksAtOnce: true });
    const client = new first.ClientStan({ clusterId: 'test-cluster', clientId: 'a' }, () => driver);
    await client.emitAsync('orders', new second.StanRecordBuilder({ id: 1 }).setId('e-1').build());
    expect(driver.attempts).toMatchObject([{ text: '{"id":1}', headerText: 'stan-headers/1?id=e-1' }]);
    await client.close();
  });
});

describe('an app with the StanModule of one copy', () => {
  const create = (stan: object, providers: never[] = []) => {
    @Module({ imports: [stan as never], providers })
    class AppModule {}
    return NestFactory.create(AppModule, { logger: false, abortOnError: false });
  };

  it('fails with DuplicatePackageError if a class injects the client of another copy', async () => {
    @Injectable()
    class Tickets {
      constructor(@Inject(second.ClientStan) readonly client: unknown) {}
    }
    const stan = first.StanModule.forRoot({ service: 'orders' });
    await expect(create(stan, [Tickets as never])).rejects.toThrow(first.DuplicatePackageError);
  });

  it.each(['before', 'after'])('injects the client of another copy that the app provides %s it', async (order) => {
    const client = { onModuleInit: vi.fn() };
    const provider = {
      provide: second.ClientStan,
      useFactory: () =>
        settled()
          .then(settled)
          .then(() => client),
    };
    @Module({})
    class ClientModule {}
    @Injectable()
    class Audit {
      constructor(@Inject(second.ClientStan) readonly client: unknown) {}
    }
    @Module({ providers: [Audit] })
    class AuditModule {}
    const imports = [
      first.StanModule.forRoot({ service: 'orders' }),
      { module: ClientModule, global: true, providers: [provider], exports: [provider] },
    ];
    @Module({ imports: [...(order === 'before' ? imports.reverse() : imports), AuditModule] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    cleanUpAfterTest(() => app.close());
    expect(app.get(Audit).client).toBe(client);
    expect(app.get(second.ClientStan)).toBe(client);
    expect(client.onModuleInit).toHaveBeenCalledOnce();
  });

  it('is created if nothing is injected from the other copy, whose startService() rejects it', async () => {
    const app = await create(first.StanModule.forRoot({ service: 'orders' }));
    await expect(second.startService(app)).rejects.toThrow(second.DuplicatePackageError);
    await app.close();
  });
});

describe('a copy of Nest that the server cannot find', () => {
  it('causes one warning with the fix, and is reported as a server problem', async () => {
    const warnings: string[] = [];
    Logger.overrideLogger({
      log: () => undefined,
      error: () => undefined,
      warn: (text) => warnings.push(String(text)),
    });
    const server = new first.ServerStan(
      { clusterId: 'test-cluster', clientId: 'a', subscription: { durableName: false } },
      () => new FakeDriver(),
    );
    // Registers a handler as Nest does, but from an unpatched copy.
    server.addHandler('orders', () => Promise.resolve(), true, {});
    await new Promise((resolve) => void server.listen(resolve));
    expect(warnings).toEqual([expect.stringContaining('another copy of @nestjs/microservices than nestjs-stan')]);
    expect(server.problems()).toEqual(warnings);
    await server.close();
  });
});
