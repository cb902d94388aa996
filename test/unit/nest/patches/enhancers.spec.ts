import {
  BadRequestException,
  Catch,
  ClassSerializerInterceptor,
  Controller,
  UseFilters,
  UseInterceptors,
  UsePipes,
  ValidationPipe,
} from '@nestjs/common';
import type { CallHandler } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { Ctx, Payload, RpcException } from '@nestjs/microservices';
import { Exclude, Transform } from 'class-transformer';
import { IsInt, IsOptional, ValidateBy } from 'class-validator';
import { catchError, concat, defer, EMPTY, lastValueFrom, map, of, retry, Subject, takeUntil, throwError } from 'rxjs';
import { describe, expect, it } from 'vitest';

import {
  NonRetriableException,
  RetryLaterException,
  StanContext,
  StanEventPattern,
  StanTransaction,
} from '../../../../lib/index.js';
import { MemoryEventStore } from '../../../../lib/testing/index.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { settled } from '../../../support/fake-clock.js';
import { nestVersion } from '../../../support/nest-version.js';
import { eventually, latch } from '../../../support/wait.js';

class Order {
  @IsInt()
  id!: number;

  @IsOptional()
  @Transform(({ value }) => (value === 'later' ? fail(new RetryLaterException(60_000)) : value / 100))
  amount?: number;

  @Exclude()
  isAdmin?: boolean;

  @IsOptional()
  details?: object;

  /** Its validator rejects with the value as the message. */
  @IsOptional()
  @ValidateBy({ name: 'exists', validator: { validate: async (message) => fail(new Error(message)) } })
  customer?: string;
}

const fail = (error: unknown): never => {
  throw error;
};

/** Delivers one event to a method with these decorators. `outcome` resolves with `acked`, or with what follows its failure. */
async function deliver(decorators: MethodDecorator[], body: (order: Order) => unknown, data = '{"id":1}') {
  @Controller()
  class Orders {
    @StanEventPattern('placed', { retry: false, deadLetter: { subject: 'dead' } })
    placed(@Payload() order: Order): unknown {
      return body(order);
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'placed')!;
  for (const decorate of decorators) decorate(Orders.prototype, 'placed', descriptor);
  const { server, driver } = await startFakeApp({ controllers: [Orders] });
  const end = latch<string>();
  server.on('handled', () => end.open('acked'));
  server.on('handlerError', ({ next }) => end.open(next));
  const message = driver.subscriptionOf('placed').deliver({ data })!;
  return { message, outcome: end.wait() };
}

const outcomeWith = async (...args: Parameters<typeof deliver>) => (await deliver(...args)).outcome;

describe('pipes', () => {
  it('with validateCustomDecorators, validate the payload but not the context or the transaction', async () => {
    class EntityManager {
      readonly connection = {};
    }
    const seen = latch<unknown[]>();
    @Controller()
    @UsePipes(new ValidationPipe({ validateCustomDecorators: true, transform: true, whitelist: true }))
    class Orders {
      @StanEventPattern('placed', { queueGroup: 'orders', inbox: { id: 'delivery' } })
      placed(@Payload() order: Order, @Ctx() context: StanContext, @StanTransaction() tx: EntityManager) {
        seen.open([order instanceof Order, context.getSubject(), tx === context.getTransaction()]);
      }
    }
    const { driver } = await startFakeApp({ controllers: [Orders], server: { store: new MemoryEventStore() } });
    driver.subscriptionOf('placed').deliver({ data: '{"id":1}' });
    expect(await seen.wait()).toEqual([true, 'placed', true]);
  });

  it('give the handler exactly what they return', async () => {
    const seen: Order[] = [];
    const pipes = UsePipes(new ValidationPipe({ transform: true }));
    await outcomeWith([pipes], (order) => seen.push(order), '{"id":1,"amount":1250,"isAdmin":true}');
    expect(seen[0]).toBeInstanceOf(Order);
    expect(seen).toEqual([{ id: 1, amount: 12.5 }]);
  });

  it.each([
    ['its default exception', {}, '{"id":"x"}'],
    ['status 500', { errorHttpStatusCode: 500 }, '{"id":"x"}'],
    ['a plain error', { exceptionFactory: () => new Error('invalid') }, '{"id":"x"}'],
    ['a string', { exceptionFactory: () => 'invalid' }, '{"id":"x"}'],
    ['a string about a timeout', { exceptionFactory: () => 'timeout is missing' }, '{"id":"x"}'],
    ['an RpcException about a timeout', { exceptionFactory: () => new RpcException('no timeout') }, '{"id":"x"}'],
    ['a 400 about a timeout', { exceptionFactory: () => new BadRequestException('no timeout') }, '{"id":"x"}'],
    ['a stack overflow', {}, `{"id":1,"details":${'{"a":'.repeat(20_000)}1${'}'.repeat(20_000)}}`],
  ])('make a failure final if ValidationPipe throws %s', async (_, options, data) => {
    expect(await outcomeWith([UsePipes(new ValidationPipe(options))], () => undefined, data)).toBe('deadLetter');
  });

  it('do not make a failure final if a custom validator throws', async () => {
    const data = '{"id":1,"customer":"Request failed with status code 500"}';
    expect(await outcomeWith([UsePipes(new ValidationPipe())], () => undefined, data)).toBe('redelivery');
  });

  it('respect a RetryLaterException thrown inside ValidationPipe', async () => {
    const pipes = UsePipes(new ValidationPipe());
    expect(await outcomeWith([pipes], () => undefined, '{"id":1,"amount":"later"}')).toBe('redelivery');
  });

  it.each([
    [new BadRequestException('no such id'), 'deadLetter'],
    [new Error('the database is down'), 'redelivery'],
  ])('other than ValidationPipe are judged by their status: %o', async (error, next) => {
    expect(await outcomeWith([UsePipes({ transform: () => fail(error) })], () => undefined)).toBe(next);
  });

  it('are not blamed for a 400 of the method, and still throw the same for other callers', async () => {
    const pipe = new ValidationPipe({ exceptionFactory: () => 'invalid' });
    expect(await outcomeWith([UsePipes(pipe)], () => fail(new BadRequestException('too early')))).toBe('redelivery');
    await expect(pipe.transform({ id: 'x' }, { type: 'body', metatype: Order })).rejects.toBe('invalid');
  });
});

const passThrough = UseInterceptors({ intercept: (_context: unknown, next: CallHandler) => next.handle() });

describe.each([
  ['alone', []],
  ['after an interceptor', [passThrough]],
])('an exception filter %s', (_, others) => {
  const filter = (handle: (error: unknown) => unknown) => {
    @Catch()
    class Filter {
      catch = handle;
    }
    return [UseFilters(new Filter()), ...others];
  };
  const down = new Error('the database is down');

  it.each([
    ['returns the error', (error: unknown) => error, down, 'redelivery'],
    ['returns another error', () => new Error('mapped'), down, 'redelivery'],
    ['resolves with the error', async (error: unknown) => error, down, 'redelivery'],
    ['returns a thrown string', (error: unknown) => error, 'down', 'redelivery'],
    ['returns a final error', (error: unknown) => error, new NonRetriableException('no'), 'deadLetter'],
    ['throws a final error', () => fail(new NonRetriableException('no')), down, 'deadLetter'],
    ['converts a final error', () => fail(new Error('mapped')), new NonRetriableException('no'), 'deadLetter'],
    ['returns EMPTY', () => EMPTY, down, 'acked'],
    ['returns an observable of a value', () => of({ error: 'logged' }), down, 'redelivery'],
    ['resolves with EMPTY', async () => EMPTY, down, 'acked'],
    ['resolves with nothing', async () => undefined, down, 'redelivery'],
    ['resolves with an observable of a value', async () => of(1), down, 'redelivery'],
    ['returns null', () => null, down, 'redelivery'],
    ['returns a body', () => ({ statusCode: 500 }), down, 'redelivery'],
    ['returns a body for a final error', () => ({ statusCode: 500 }), new NonRetriableException('no'), 'deadLetter'],
  ])('that %s', async (_name, handle, thrown, outcome) => {
    expect(await outcomeWith(filter(handle), () => fail(thrown))).toBe(outcome);
  });

  it('gets an error that the handler returns', async () => {
    expect(
      await outcomeWith(
        filter(() => fail(new NonRetriableException('no'))),
        () => down,
      ),
    ).toBe('deadLetter');
  });

  it('can ignore the error of an observable that has emitted a value before', async () => {
    expect(
      await outcomeWith(
        filter(() => EMPTY),
        () =>
          concat(
            of(1),
            throwError(() => down),
          ),
      ),
    ).toBe('acked');
  });
});

it('an interceptor that completes early does not get the event acked before the method ends', async () => {
  const [started, mayEnd] = [latch(), latch()];
  const stop = new Subject<void>();
  const early = UseInterceptors({
    intercept: (_context: unknown, next: CallHandler) => next.handle().pipe(takeUntil(stop)),
  });
  const { message, outcome } = await deliver([early], () => {
    started.open();
    return mayEnd.promise;
  });
  await started.wait();
  stop.next();
  await settled();
  expect(message.acks).toBe(0);
  mayEnd.open();
  expect(await outcome).toBe('acked');
  await eventually(() => message.acks === 1);
});

const piping = (operator) => UseInterceptors({ intercept: (_context, next) => next.handle().pipe(operator) });

describe.each([
  ['throws', (error) => fail(error)],
  ['returns', (error) => error],
  ['returns an observable that fails with', (error) => throwError(() => error)],
  ['returns an array with a promise that rejects with', (error: Error) => [Promise.reject(error)]],
])('if a handler %s an error, an interceptor', (_, failWith) => {
  const awaiting = UseInterceptors({ intercept: (_context, next) => lastValueFrom(next.handle()).catch(() => ({})) });
  const retrying = piping(retry(1));
  const calling = UseInterceptors({ intercept: (_context, next) => defer(() => next.handle()).pipe(retry(1)) });

  it.for([
    ['replaces it with a value', piping(catchError(() => of({ success: false }))), 'deadLetter'],
    ['catches it, and resolves with a value', awaiting, 'deadLetter'],
    ['wraps each result', piping(map((data) => ({ data }))), 'deadLetter'],
    ['replaces it with EMPTY', piping(catchError(() => EMPTY)), 'acked'],
    ['runs the handler again with success', retrying, 'acked'],
    ['calls handle() again with success', calling, 'acked'],
  ])('that %s', async ([, interceptor, outcome], { skip }) => {
    skip(interceptor === retrying && nestVersion === '10.0.0', 'Nest 10.0.0 runs a handler once for each handle()');
    let runs = 0;
    const body = () => ((runs += 1) === 1 ? failWith(new NonRetriableException('no')) : { saved: true });
    expect(await outcomeWith([interceptor], body)).toBe(outcome);
  });
});

it('a method that throws after its interceptor has completed fails the run', async () => {
  const [started, mayEnd] = [latch(), latch()];
  const stop = new Subject<void>();
  const { outcome } = await deliver([piping(takeUntil(stop))], () => {
    started.open();
    return mayEnd.promise.then(() => fail(new Error('the database is down')));
  });
  await started.wait();
  stop.next();
  await settled();
  mayEnd.open();
  expect(await outcome).toBe('redelivery');
});

describe('a ClassSerializerInterceptor', () => {
  const unserializable = Object.defineProperty({}, 'lines', { enumerable: true, get: () => fail(new Error('lazy')) });

  it("passes an event handler's result on unchanged, also within a subclass", async () => {
    const seen = [];
    class Auditing extends ClassSerializerInterceptor {
      override async intercept(context, next) {
        return (await super.intercept(context, next)).pipe(map((result) => seen.push(result)));
      }
    }
    for (const Interceptor of [Auditing, ClassSerializerInterceptor])
      expect(await outcomeWith([UseInterceptors(new Interceptor(new Reflector()))], () => unserializable)).toBe(
        'acked',
      );
    expect([seen.length, seen[0] === unserializable]).toEqual([1, true]);
  });

  it('still serializes the results of routes', async () => {
    const interceptor = new ClassSerializerInterceptor(new Reflector());
    await outcomeWith([UseInterceptors(interceptor)], () => undefined);
    const route = { getArgByIndex: () => ({}), getHandler: () => fail, getClass: () => Order };
    const order = Object.assign(new Order(), { id: 1, isAdmin: true });
    const result = await interceptor.intercept(route, { handle: () => of(order) });
    expect(await lastValueFrom(result)).not.toHaveProperty('isAdmin');
  });
});
