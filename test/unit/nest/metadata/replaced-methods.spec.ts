import { Controller, Injectable, Logger, Module, Scope, UseGuards, applyDecorators } from '@nestjs/common';
import type { CanActivate, ExecutionContext, LoggerService, Type } from '@nestjs/common';
import { LazyModuleLoader, NestFactory } from '@nestjs/core';
import { EventPattern, Payload } from '@nestjs/microservices';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { createAsyncApiDocument } from '../../../../lib/asyncapi/index.js';
import { ServerStan, StanEventPattern, StanHealthIndicator } from '../../../../lib/index.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { isSlowHashWarning } from '../../../support/stan-app.js';

const warnings: string[] = [];
const runs: string[] = [];
const logger: LoggerService = {
  log: () => undefined,
  warn: (message) => isSlowHashWarning(message) || warnings.push(String(message)),
  error: () => undefined,
};

beforeEach(() => {
  warnings.length = runs.length = 0;
  Logger.overrideLogger(logger);
});
afterEach(() => Logger.overrideLogger(false));

/** Replaces the method and loses the metadata of other decorators, as many libraries do. */
const Measured = (): MethodDecorator => (_target, _key, descriptor) => {
  const method = descriptor.value as unknown as (...values: unknown[]) => unknown;
  descriptor.value = function (this: unknown, ...values: unknown[]) {
    runs.push('measured');
    return method.apply(this, values);
  } as never;
};

const Bound = (): MethodDecorator => (_target, _key, descriptor) => {
  const method = descriptor.value as unknown as (...values: unknown[]) => unknown;
  return {
    configurable: true,
    get(this: unknown) {
      return method.bind(this);
    },
  } as never;
};

const PlainEventPattern = EventPattern as (...values: unknown[]) => MethodDecorator;

async function start(controller: Type, imports: Type[] = []) {
  @Module({ controllers: [controller], imports })
  class AppModule {}
  const driver = new FakeDriver({ acksAtOnce: true });
  const strategy = new ServerStan(
    { clusterId: 'test-cluster', clientId: 'orders-0', subscription: { durableName: false } },
    () => driver,
  );
  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger });
  await app.listen();
  return { app, driver, strategy };
}

/** Delivers one event to each subject, and returns what ran. */
async function collectRuns(controller: Type, subjects: readonly string[] = ['a']) {
  const { app, driver } = await start(controller);
  for (const subject of subjects) driver.subscriptionOf(subject).deliver({ data: '1' });
  await settled();
  await app.close();
  return runs;
}

describe('a handler whose method another decorator has replaced', () => {
  it('is subscribed, and runs through the replacement', async () => {
    @Controller()
    class Orders {
      @Measured()
      @StanEventPattern('a')
      handle(): void {
        runs.push('a');
      }
    }
    expect(await collectRuns(Orders)).toEqual(['measured', 'a']);
    expect(warnings).toEqual([]);
  });

  it('is subscribed when applyDecorators applies the other decorators after it', async () => {
    @Controller()
    class Orders {
      @applyDecorators(StanEventPattern('a'), Measured())
      handle(): void {
        runs.push('a');
      }
    }
    expect(await collectRuns(Orders)).toEqual(['measured', 'a']);
  });

  it('keeps the patterns below and above the other decorator', async () => {
    @Controller()
    class Orders {
      @StanEventPattern('a')
      @Measured()
      @StanEventPattern('b')
      handle(): void {}
    }
    expect(await collectRuns(Orders, ['a', 'b'])).toEqual(['measured', 'measured']);
  });

  it('is subscribed when a class decorator replaces all methods', async () => {
    const Traced = (): ClassDecorator => (target) => {
      for (const name of ['handle']) {
        const descriptor = Object.getOwnPropertyDescriptor(target.prototype, name);
        if (descriptor === undefined) continue;
        Measured()(target.prototype as object, name, descriptor);
        Object.defineProperty(target.prototype, name, descriptor);
      }
    };
    @Traced()
    @Controller()
    class Orders {
      @StanEventPattern('a')
      handle(): void {
        runs.push('a');
      }
    }
    expect(await collectRuns(Orders)).toEqual(['measured', 'a']);
  });

  it('keeps its guards, from below and from above', async () => {
    const guard = (name: string): CanActivate => ({ canActivate: () => runs.push(name) > 0 });
    @Controller()
    class Orders {
      @UseGuards(guard('above'))
      @Measured()
      @StanEventPattern('a')
      @UseGuards(guard('below'))
      handle(): void {}
    }
    expect(await collectRuns(Orders)).toEqual(['below', 'above', 'measured']);
  });

  it('is subscribed in a request-scoped controller, and in one that inherits it', async () => {
    abstract class Base {
      @Measured()
      @StanEventPattern('a')
      handle(): void {
        runs.push(this.constructor.name);
      }
    }
    @Controller({ scope: Scope.REQUEST })
    class Orders extends Base {}
    expect(await collectRuns(Orders)).toEqual(['measured', 'Orders']);
  });

  it('is in the AsyncAPI document', async () => {
    @Controller()
    class Orders {
      @Measured()
      @StanEventPattern('order.placed')
      handle(): void {}
    }
    @Module({ controllers: [Orders] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { preview: true, logger: false });
    const document = await createAsyncApiDocument(app, { info: { title: 'Shop', version: '1.0.0' } });
    expect(JSON.stringify(document)).toContain('order.placed');
  });
});

describe('a decorated member that Nest does not subscribe', () => {
  it.each([
    [
      'an accessor',
      () => {
        @Controller()
        class Orders {
          @Bound()
          @StanEventPattern('a')
          handle(): void {}
        }
        return Orders;
      },
      'Orders.handle is not subscribed: a decorator has made it an accessor',
    ],
    [
      'a static method',
      () => {
        @Controller()
        class Orders {
          @PlainEventPattern('a')
          static handle(): void {}
        }
        return Orders;
      },
      'Orders.handle is not subscribed: it is static',
    ],
    [
      'a method with a symbol name',
      () => {
        const name = Symbol('handle');
        @Controller()
        class Orders {
          @PlainEventPattern('a')
          [name](): void {}
        }
        return Orders;
      },
      'Orders.Symbol(handle) is not subscribed: Nest ignores a method whose name is a symbol',
    ],
    [
      "a method that has lost Nest's own decorator",
      () => {
        @Controller()
        class Orders {
          @Measured()
          @PlainEventPattern('a')
          handle(@Payload() _data: unknown): void {}
        }
        return Orders;
      },
      'Orders.handle is not subscribed: it looks like a handler',
    ],
  ])('is named in a warning, and degrades health: %s', async (_title, make, expected) => {
    const { app, strategy } = await start(make());
    expect(warnings[0]).toContain(expected);
    expect(strategy.problems()).toEqual([warnings[0]]);
    const health = new StanHealthIndicator({ server: strategy });
    expect(await health.check()).toEqual({
      stan: { status: 'degraded', server: 'connected', problems: [`setup in ${expected.split(' ')[0]}`] },
    });
    health.close();
    await app.close();
  });

  it('is reported when its module is lazy-loaded after Nest has registered the handlers', async () => {
    @Controller()
    class Late {
      @StanEventPattern('late')
      handle(): void {}
    }
    @Module({ controllers: [Late] })
    class LateModule {}
    @Controller()
    class Orders {
      @StanEventPattern('a')
      handle(): void {}
    }
    const { app, strategy } = await start(Orders);
    expect(strategy.problems()).toEqual([]);
    await app.get(LazyModuleLoader).load(() => LateModule);
    const expected = [expect.stringContaining('Late.handle is not subscribed: its module was loaded lazily')];
    expect(strategy.problems()).toEqual(expected);
    expect(strategy.problems()).toEqual(expected);
    expect(warnings).toEqual(expected);
    await app.close();
  });

  it('is rejected if a decorator below has already turned it into an accessor', () => {
    const decorate = () => {
      class Orders {
        @StanEventPattern('a')
        @Bound()
        handle(): void {}
      }
      return Orders;
    };
    expect(decorate).toThrow('option "method" of Orders.handle: expected a method, without a decorator below');
  });
});

describe('an ordinary controller', () => {
  it('causes no warning for methods that are not handlers', async () => {
    @Injectable()
    class Guard implements CanActivate {
      canActivate(_context: ExecutionContext): boolean {
        return true;
      }
    }
    @Controller()
    class Orders {
      static create(): Orders {
        return new Orders();
      }
      get total(): number {
        return 0;
      }
      @UseGuards(Guard)
      @StanEventPattern('a')
      handle(@Payload() _data: unknown): void {}
      help(): void {}
    }
    const { app, strategy } = await start(Orders);
    expect([warnings, strategy.problems()]).toEqual([[], []]);
    await app.close();
  });
});
