import { Catch, Controller, Injectable, Logger, Module } from '@nestjs/common';
import type { ArgumentsHost, CallHandler, ExceptionFilter, ExecutionContext, Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import type { MessageHandler } from '@nestjs/microservices';
import { AsyncLocalStorage } from 'node:async_hooks';
import { EMPTY } from 'rxjs';
import type { Observable } from 'rxjs';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { ServerStan, StanContext, StanEventPattern } from '../../../../lib/index.js';
import type { StanServerOptions } from '../../../../lib/index.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { withDurableChoice } from '../../../support/stan-app.js';

beforeEach(() => Logger.overrideLogger(false));
afterEach(() => Logger.overrideLogger(false));

/** Wraps each handler, as a subclass may. Both the wrapper and Nest's own function inside it must be called. */
class WrappingServer extends ServerStan {
  calls = 0;

  override addHandler(pattern: unknown, callback: MessageHandler, ...rest: [boolean?, Record<string, unknown>?]): void {
    const wrapped: MessageHandler = (...values: Parameters<MessageHandler>) => {
      this.calls += 1;
      return callback(...values);
    };
    super.addHandler(pattern, wrapped, ...rest);
  }
}

type Server = typeof ServerStan;

/** Nest's internal object that creates the handler calls. */
interface NestParts {
  readonly microservicesModule: {
    readonly listenersController: {
      readonly contextCreator: { create: (...values: unknown[]) => (...values: unknown[]) => unknown };
    };
  };
}

const connection = { clusterId: 'test-cluster', clientId: 'orders-0' };

async function start(
  controller: Type,
  makeServer: Server = ServerStan,
  setUp: (app: App) => unknown = () => undefined,
  options: Partial<StanServerOptions> = {},
) {
  @Module({ controllers: [controller] })
  class AppModule {}
  const driver = new FakeDriver({ acksAtOnce: true });
  const strategy = new makeServer({ ...connection, drainTimeoutMs: 1, ...withDurableChoice(options) }, () => driver);
  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger: false, abortOnError: false });
  setUp(app);
  await app.listen();
  const [subscription] = driver.subscriptions;
  if (subscription === undefined) throw new Error('nothing is subscribed');
  return { app, strategy, subscription };
}
type App = Awaited<ReturnType<typeof NestFactory.createMicroservice>>;

const seen: unknown[] = [];

@Catch(RangeError)
class RangeErrorsPass implements ExceptionFilter {
  catch(error: RangeError, host: ArgumentsHost): Observable<never> {
    seen.push(['filter', error.message, host.getType(), host.getArgByIndex<unknown>(0), isContext(host)]);
    return EMPTY;
  }
}

const isContext = (host: ArgumentsHost): boolean => host.getArgByIndex<unknown>(1) instanceof StanContext;

@Injectable()
class Noting {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    seen.push('interceptor');
    return next.handle();
  }
}

class AddsOne {
  transform(value: { id: number }): unknown {
    return { ...value, id: value.id + 1 };
  }
}

/** A controller whose handler returns the result of calling `body` with the data. */
function listener(body: (data: unknown) => unknown): Type {
  @Controller()
  class Listener {
    handle(data: unknown): unknown {
      seen.push(data);
      return body(data);
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Listener.prototype, 'handle');
  if (descriptor === undefined) throw new Error('it has no method');
  StanEventPattern('a', { retry: false })(Listener.prototype, 'handle', descriptor);
  return Listener;
}

const fail = (error: unknown): never => {
  throw error;
};

describe('a handler that', () => {
  beforeEach(() => {
    seen.length = 0;
  });

  it('is wrapped by a subclass is called through the wrapper', async () => {
    const { app, strategy, subscription } = await start(
      listener(() => undefined),
      WrappingServer,
    );
    subscription.deliver();
    await settled();
    expect((strategy as WrappingServer).calls).toBe(1);
    await app.close();
  });

  it('is wrapped by third-party code inside Nest is called through that wrapper', async () => {
    let calls = 0;
    const { app, subscription } = await start(
      listener(() => undefined),
      ServerStan,
      (made) => {
        const { contextCreator } = (made as unknown as NestParts).microservicesModule.listenersController;
        const { create } = contextCreator;
        contextCreator.create = function (...values) {
          const call = Reflect.apply(create, this, values);
          return (...args: unknown[]) => {
            calls += 1;
            return call(...args);
          };
        };
      },
    );
    subscription.deliver();
    await settled();
    expect(calls).toBe(1);
    await app.close();
  });

  it('has a thenable as a parameter receives its resolved value', async () => {
    const thenable = { then: (resolve: (value: unknown) => void) => resolve('resolved') };
    @Controller()
    class Listener {
      @StanEventPattern('a')
      handle(@Payload('value') value: unknown): void {
        seen.push(value);
      }
    }
    const { app, subscription } = await start(Listener, ServerStan, () => undefined, {
      deserializer: { deserialize: () => ({ pattern: 'a', data: { value: thenable } }) },
    });
    subscription.deliver();
    await settled();
    expect(seen).toEqual(['resolved']);
    await app.close();
  });

  it('is chained to another handler is called through Nest', async () => {
    const { app, strategy, subscription } = await start(listener(() => undefined));
    const registered = strategy.getHandlerByPattern('a');
    const linked: unknown[] = [];
    if (registered !== null) registered.next = async (data: unknown) => linked.push(data);
    subscription.deliver({ data: '8' });
    await settled();
    expect(linked).toEqual([8]);
    await app.close();
  });

  it('has a global guard, pipe, interceptor or filter passes through it', async () => {
    const { app, subscription } = await start(
      listener(() => fail(new RangeError('far'))),
      ServerStan,
      (made) => {
        made.useGlobalInterceptors(new Noting());
        made.useGlobalPipes(new AddsOne() as never);
        made.useGlobalFilters(new RangeErrorsPass());
      },
    );
    const message = subscription.deliver({ data: '{"id":1}' });
    for (let turn = 0; turn < 5; turn += 1) await settled();
    expect(seen).toEqual(['interceptor', { id: 2 }, ['filter', 'far', 'rpc', { id: 1 }, true]]);
    expect(message?.acks).toBe(1);
    await app.close();
  });

  it('enters an AsyncLocalStorage synchronously does not leak it to the next event', async () => {
    const storage = new AsyncLocalStorage<unknown>();
    const found: unknown[] = [];
    const { app, subscription } = await start(
      listener((data) => {
        found.push(storage.getStore());
        storage.enterWith(data);
      }),
    );
    for (const data of ['1', '2', '3']) subscription.deliver({ data });
    await settled();
    expect(found).toEqual([undefined, undefined, undefined]);
    expect(storage.getStore()).toBeUndefined();
    await app.close();
  });
});
