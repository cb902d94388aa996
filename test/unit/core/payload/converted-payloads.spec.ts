// @module-tag slow
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Controller, createParamDecorator, Scope, ValidationPipe } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { plainToClass, Transform, Type } from 'class-transformer';
import { IsInt, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, StanEventPattern } from 'nestjs-stan';
import { EMPTY } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { startFakeApp } from '../../../support/fake-app.js';
import { startPipedHandler } from '../../../support/piped-handler.js';
import { latch, nextTurn } from '../../../support/wait.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');

const toCents = Transform(({ value }) => Math.round(value * 100));
const transforming = (options = {}) => [new ValidationPipe({ transform: true, ...options })];

class Cents {
  @toCents @IsInt() amount!: number;
}

it('a payload that the app keeps holds no copy of its event', async () => {
  const marker = new WeakRef(new Date());
  const inputs = [{ amount: 1, stripped: marker.deref() }];
  const server = { deserializer: { deserialize: () => ({ pattern: 'paid', data: inputs.pop() }) } };
  const kept = await (await startPipedHandler(Cents, { pipes: transforming(), server })).receive({});
  await nextTurn();
  collectGarbage();
  expect(kept).toEqual({ amount: 100 });
  expect(marker.deref()).toBeUndefined();
});

describe('a ValidationPipe does not convert again', () => {
  it('if an interceptor runs the handler after the event has ended', async () => {
    const calls: (() => unknown)[] = [];
    const { receive } = await startPipedHandler(Cents, {
      pipes: transforming(),
      interceptor: { intercept: (_, next) => (calls.push(() => next.handle().subscribe()), EMPTY) },
    });
    const received = receive({ amount: 19.99 });
    await expect.poll(() => calls).toHaveLength(1);
    await nextTurn();
    calls[0]();
    expect(await received).toEqual({ amount: 1999 });
  });

  it('the result of read() in an interceptor that unwraps the payload', async () => {
    const inner = defineEvents({ paid: Cents });
    const intercept = async (context, next) => {
      const args = context.getArgs();
      args[0] = await inner.read('paid', args[0].body);
      return next.handle();
    };
    const { receive } = await startPipedHandler(Cents, {
      Pattern: StanEventPattern('paid'),
      pipes: transforming(),
      interceptor: { intercept },
    });
    expect(await receive({ body: { amount: 19.99 } })).toEqual({ amount: 1999 });
  });

  it.each([
    ["the handler's own class", Cents],
    ['a subclass', class extends Cents {}],
  ])('a reply of %s that an interceptor swaps in', async (_, reply) => {
    const rules = defineRequests({ price: { reply } }).rules.get('price');
    const intercept = async (context, next) => (
      (context.getArgs()[0] = await rules.check('reply', { amount: 19.99 })),
      next.handle()
    );
    const { receive } = await startPipedHandler(Cents, { pipes: transforming(), interceptor: { intercept } });
    expect(await receive({ amount: 1 })).toEqual({ amount: 1999 });
  });

  it('if the app has written the pipe itself, with its own toValidate()', async () => {
    class OwnPipe {
      readonly exceptionFactory = Error;
      toValidate = (metatype) => metatype.name !== 'Object' && typeof metatype === 'function';
      transform(value, { metatype }) {
        // eslint-disable-next-line @typescript-eslint/no-deprecated -- 0.4.0 has no plainToInstance()
        return this.toValidate(metatype) ? plainToClass(metatype, value) : value;
      }
    }
    const { receive } = await startPipedHandler(Cents, { pipes: [new OwnPipe()] });
    expect(await receive({ amount: 19.99 })).toEqual({ amount: 1999 });
  });

  class Price extends Cents {}
  class Offer {
    @Type(() => Price) @ValidateNested() tax!: Price;
  }

  it.each([
    ['for a base class', Scope.DEFAULT, class extends Price {}, undefined],
    ['for a request-scoped controller', Scope.REQUEST, Price, undefined],
    ['for a nested class', Scope.DEFAULT, Offer, 'tax'],
  ])('the result of read() in a deserializer, %s', async (_, scope, schema, property) => {
    const received = latch<Price>();
    @Controller({ scope })
    class Payments {
      @StanEventPattern('paid')
      paid(@Payload(property) price: Price) {
        received.open(price);
      }
    }
    const shop = defineEvents({ paid: schema });
    const deserialize = async (bytes) => ({
      pattern: 'paid',
      data: await shop.read('paid', JSON.parse(String(bytes))),
    });
    const { driver } = await startFakeApp({
      controllers: [Payments],
      server: { deserializer: { deserialize } },
      configure: (app) => app.useGlobalPipes(...transforming()),
    });
    driver.subscriptions[0].deliver({ data: '{"amount":19.99,"tax":{"amount":19.99}}' });
    expect((await received.wait()).amount).toBe(1999);
  });

  it.each([
    ['in a request-scoped controller', Scope.REQUEST, Payload()],
    ['with a custom decorator', Scope.DEFAULT, createParamDecorator((_, context) => context.getArgs()[0])()],
  ])('%s', async (_, scope, Parameter) => {
    const received = latch<Cents>();
    @Controller({ scope })
    class Payments {
      @(defineEvents({ paid: Cents }).EventPattern('paid'))
      paid(@Parameter payment: Cents) {
        received.open(payment);
      }
    }
    const configure = (app) => app.useGlobalPipes(...transforming({ validateCustomDecorators: true }));
    const { driver } = await startFakeApp({ controllers: [Payments], configure });
    driver.subscriptions[0].deliver({ data: '{"amount":19.99}' });
    expect(await received.wait()).toEqual({ amount: 1999 });
  });
});
