// @module-tag slow
import { Controller, createParamDecorator, ParseArrayPipe, Scope, ValidationPipe } from '@nestjs/common';
import type { PipeTransform } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { Transform, Type } from 'class-transformer';
import { Allow, IsInt, IsString, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, StanEventPattern } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

import { startFakeApp } from '../../../support/fake-app.js';
import { startPipedHandler } from '../../../support/piped-handler.js';
import { latch } from '../../../support/wait.js';

class Cents {
  @Transform(({ value }) => Math.round(value * 100)) @IsInt() amount!: number;
}
class Subclass extends Cents {}
class Order {
  @Type(() => Cents) @ValidateNested() total!: Cents;
  @Type(() => Cents) @ValidateNested() lines!: Cents[];
}
class Unvalidated {
  amount!: number;
}

const transforming = (options = {}) => new ValidationPipe({ transform: true, ...options });
const implicit = () => transforming({ transformOptions: { enableImplicitConversion: true } });
const grouping = () => transforming({ transformOptions: { groups: ['admin'] } });
const whitelisting = (options = {}) => new ValidationPipe({ whitelist: true, ...options });
const advice = /Readonly<.*@Type\(\)/;
const order = { total: { amount: 1 }, lines: [{ amount: 2 }] };

describe('a ValidationPipe beside the class of a contract', () => {
  it.each([
    ['has transformOptions', Cents, { pipes: [grouping()] }],
    ['would convert to a subclass', Cents, { type: Subclass, pipes: [transforming()] }],
    ['has another expectedType', Cents, { pipes: [transforming({ expectedType: Subclass })] }],
    [
      'would convert a property to another class',
      Order,
      { property: 'total', type: Subclass, pipes: [transforming()] },
    ],
    ['has other items', Order, { property: 'lines', type: Array, pipes: [new ParseArrayPipe({ items: Subclass })] }],
  ])('fails the start if it %s', async (_, schema, setUp) => {
    await expect(startPipedHandler(schema, setUp)).rejects.toMatchObject({
      code: 'STAN_INVALID_OPTION',
      owner: 'Listener.handle',
      message: expect.stringMatching(advice),
    });
  });

  it('fails the start of a request handler too', async () => {
    const Pattern = defineRequests({ pay: { request: Cents } }).MessagePattern('pay');
    const setUp = { Pattern, pipes: [grouping()], server: { answerRequests: true, service: 'shop' } };
    await expect(startPipedHandler(Cents, setUp)).rejects.toThrow(advice);
  });

  it.each([
    [
      'a Readonly parameter',
      { type: Object, pipes: [grouping()] },
      { total: { amount: 100 }, lines: [{ amount: 200 }] },
    ],
    ["the property's class", { property: 'total', type: Cents, pipes: [transforming()] }, { amount: 100 }],
    [
      "the property's items as expectedType",
      { property: 'lines', type: Array, pipes: [transforming({ expectedType: Cents })] },
      [{ amount: 200 }],
    ],
  ])('starts for %s, and converts nothing', async (_, setUp, expected) => {
    expect(await (await startPipedHandler(Order, setUp)).receive(order)).toEqual(expected);
  });

  it("leaves the items alone in a ParseArrayPipe for the property's class", async () => {
    const received = latch<unknown>();
    @Controller()
    class Orders {
      @(defineEvents({ paid: Order }).EventPattern('paid'))
      paid(@Payload('lines', new ParseArrayPipe({ items: Cents })) lines: Cents[]) {
        received.open(lines);
      }
    }
    const { driver } = await startFakeApp({ controllers: [Orders] });
    driver.subscriptions[0].deliver({ data: JSON.stringify(order) });
    expect(await received.wait()).toEqual([{ amount: 200 }]);
  });

  it('ignores a custom decorator that the pipe does not validate', async () => {
    const Total = createParamDecorator((_, context) => context.getArgs()[0].total);
    const received = latch<unknown>();
    @Controller()
    class Orders {
      @(defineEvents({ paid: Order }).EventPattern('paid'))
      paid(@Total() total: Cents) {
        received.open(total);
      }
    }
    const { driver } = await startFakeApp({
      controllers: [Orders],
      configure: (app) => app.useGlobalPipes(grouping()),
    });
    driver.subscriptions[0].deliver({ data: JSON.stringify(order) });
    expect(await received.wait()).toEqual({ amount: 100 });
  });
});

describe('enableImplicitConversion beside the class of a contract', () => {
  class Dated {
    @Allow() at!: Date;
  }
  class Untyped {
    @ValidateNested() total!: Cents;
  }
  class Listed {
    @Allow() tags!: string[];
  }
  class Nested {
    @Type(() => Dated) @ValidateNested() stops!: Dated[];
  }
  class Discriminated {
    @Type(() => Object, { discriminator: { property: 'kind', subTypes: [{ name: 'dated', value: Dated }] } })
    @ValidateNested()
    stop!: object;
  }

  it.each([
    ['Dated.at', Dated],
    ['Untyped.total', Untyped],
    ['Listed.tags', Listed],
    ['Nested.stops.at', Nested],
    ['Discriminated.stop.at', Discriminated],
  ])('fails the start for %s, which has no @Type()', async (path, schema) => {
    await expect(startPipedHandler(schema, { pipes: [implicit()] })).rejects.toMatchObject({
      code: 'STAN_INVALID_OPTION',
      message: expect.stringContaining(`${path} with enableImplicitConversion`),
    });
  });

  it('starts and converts once if each validated property is JSON or has a @Type()', async () => {
    class Invoice extends Cents {
      @IsString() id!: string;
      @IsString({ each: true }) tags!: string[];
      @Type(() => Invoice) @ValidateNested() parts!: Invoice[];
      @Transform(({ value }) => value) unvalidated!: Date;
    }
    const { receive } = await startPipedHandler(Invoice, { pipes: [implicit()] });
    const sent = { id: '007', tags: ['a'], parts: [], amount: 1 };
    expect(await receive(sent)).toEqual({ ...sent, amount: 100 });
  });
});

it('lets a ValidationPipe convert the result of a Standard Schema, also if the schema is a class', async () => {
  const schema = z.object({ amount: z.number() });
  class Dto {
    static readonly '~standard' = schema['~standard'];
    amount!: number;
  }
  for (const definition of [schema, Dto]) {
    const { receive } = await startPipedHandler(definition, { type: Cents, pipes: [implicit()] });
    expect(await receive({ amount: 1 })).toEqual({ amount: 100 });
  }
});

describe('a whitelist', () => {
  const start = (type: unknown, pipe: PipeTransform) =>
    startPipedHandler(undefined, { Pattern: StanEventPattern('paid'), type, pipes: [pipe] });

  it('fails the start if it would strip a class of every property', async () => {
    await expect(start(Unvalidated, whitelisting())).rejects.toThrow(
      /Listener\.handle would empty.*Unvalidated has none/,
    );
  });

  it.each([
    ['the class inherits a validator', Subclass, whitelisting()],
    ['the parameter is a primitive', String, whitelisting()],
    ['the pipe rejects unknown properties', Unvalidated, whitelisting({ forbidNonWhitelisted: true })],
    ['the pipe has no whitelist', Unvalidated, transforming()],
  ])('does not fail the start if %s', async (_, type, pipe) => {
    await expect(start(type, pipe)).resolves.toBeDefined();
  });
});

it.each([
  ['would convert again', defineEvents({ paid: Cents }).EventPattern('paid'), Subclass, advice],
  ['would empty the payload', StanEventPattern('paid'), Unvalidated, /Unvalidated has none/],
])('fails the event of a request-scoped controller if its pipe %s', async (_, Pattern, type, text) => {
  @Controller({ scope: Scope.REQUEST })
  class Payments {
    @(Pattern as MethodDecorator)
    paid(@Payload(whitelisting()) _payment: unknown) {
      expect.unreachable();
    }
  }
  Reflect.defineMetadata('design:paramtypes', [type], Payments.prototype, 'paid');
  const { server, driver } = await startFakeApp({ controllers: [Payments] });
  const failure = latch<unknown>();
  server.on('handlerError', ({ error }) => failure.open(error));
  const message = driver.subscriptions[0].deliver({ data: '{"amount":1}' });
  expect(await failure.wait()).toMatchObject({ code: 'STAN_INVALID_OPTION', message: expect.stringMatching(text) });
  expect(message?.acks).toBe(0);
});
