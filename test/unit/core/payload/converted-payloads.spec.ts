// @module-tag slow
import { randomUUID } from 'node:crypto';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Controller, createParamDecorator, Scope, ValidationPipe } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { Decimal } from '@prisma/client/runtime/client';
import { Expose, plainToClass, Transform, Type } from 'class-transformer';
import { Allow, IsInt, IsOptional, ValidateNested } from 'class-validator';
import { ObjectId } from 'mongodb';
import { defineEvents, defineRequests, StanEventPattern } from 'nestjs-stan';
import { of } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { startFakeApp } from '../../../support/fake-app.js';
import { HiddenId, startPipedHandler } from '../../../support/piped-handler.js';
import { latch, nextTurn } from '../../../support/wait.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');

const toCents = Transform(({ value }) => Math.round(value * 100));
const transforming = (options = {}) => [new ValidationPipe({ transform: true, ...options })];
const implicit = () => transforming({ transformOptions: { enableImplicitConversion: true } });

class Cents {
  @toCents @IsInt() amount!: number;
}
class Counted {
  @Allow() count!: number;
}

describe('the trial conversion', () => {
  class Plan {
    constructor(readonly seats = 0) {}
  }

  describe.each([
    ['plain objects', (seats: number) => ({ seats })],
    ['instances', (seats: number) => new Plan(seats)],
  ])("does not change the app's table of %s", (_, createPlan) => {
    it.each([
      ['by name', 'free', undefined],
      ['by an object', { id: 'free' }, undefined],
      ['for @Payload(property)', 'free', 'plan'],
    ])('if an interceptor replaces an entry that was looked up %s', async (_, plan, property) => {
      const plans = { free: createPlan(1), pro: createPlan(50) };
      class Signup {
        @Transform(({ value }) => plans[value.id ?? value] ?? value) @Allow() plan: unknown;
      }
      const { receive } = await startPipedHandler(Signup, {
        pipes: transforming(),
        ...(property !== undefined && { property, type: Plan }),
        interceptor: { intercept: (context, next) => ((context.getArgs()[0].plan = plans.pro), next.handle()) },
      });
      const received = await receive({ plan });
      expect(received.plan ?? received).toEqual({ seats: 50 });
      expect(plans).toEqual({ free: { seats: 1 }, pro: { seats: 50 } });
    });

    it.each([undefined, 'plan'])(
      'if a transform takes turns among its entries, with @Payload(%s)',
      async (property) => {
        const plans = [1, 2, 3].map(createPlan);
        let calls = 0;
        class Signup {
          @Transform(() => plans[calls++ % 3]) @Allow() plan: unknown;
        }
        const setUp = { pipes: transforming(), ...(property !== undefined && { property, type: Plan }) };
        await (await startPipedHandler(Signup, setUp)).receive({ plan: {} });
        expect(plans.map(({ seats }) => seats)).toEqual([1, 2, 3]);
      },
    );
  });

  it('leaves the other fields of such an instance in their order', async () => {
    const free = Object.assign(Object.create(Plan.prototype), { trialDays: 7, seats: 1 });
    class Signup {
      @Transform(() => free) @Allow() plan: unknown;
    }
    const { receive } = await startPipedHandler(Signup, {
      pipes: transforming(),
      interceptor: { intercept: (context, next) => ((context.getArgs()[0].plan = new Plan(50)), next.handle()) },
    });
    await receive({ plan: 'free' });
    expect(JSON.stringify(free)).toBe('{"trialDays":7,"seats":1}');
  });

  it('lets the pipe convert a nested class with a private field and a stripped one', async () => {
    class Address {
      // eslint-disable-next-line no-restricted-syntax -- a class of an app
      #zip = '';
      @Expose() @Allow() get zip(): string {
        return this.#zip;
      }
      set zip(zip: string) {
        this.#zip = zip;
      }
      toJSON() {
        return { zip: this.#zip };
      }
    }
    class Order extends Counted {
      @Type(() => Address) @ValidateNested() address!: Address;
    }
    const { receive } = await startPipedHandler(Order, { pipes: implicit() });
    const { count, address } = await receive({ count: '4', address: { zip: '123', note: 'x' } });
    expect([count, address.zip]).toEqual([4, '123']);
  });

  it('does not fail an event if a looked-up object rejects writes', async () => {
    const reject = () => expect.unreachable();
    const free = new Proxy({ seats: 1 }, { defineProperty: reject });
    class Signup {
      @Transform(() => free) @Allow() plan: unknown;
    }
    const { receive } = await startPipedHandler(Signup, {
      pipes: transforming(),
      interceptor: { intercept: (context, next) => ((context.getArgs()[0].plan = { seats: 50 }), next.handle()) },
    });
    expect(await receive({ plan: 'free' })).toEqual({ plan: { seats: 50 } });
    expect(free.seats).toBe(1);
  });

  it('keeps a subclass of Date', async () => {
    class ZonedDate extends Date {}
    class Meeting {
      @Transform(({ value }) => (typeof value === 'string' ? new ZonedDate(value) : value)) @Allow() at: unknown;
    }
    const { receive } = await startPipedHandler(Meeting, { pipes: transforming() });
    expect((await receive({ at: '2026-01-02' })).at).toBeInstanceOf(ZonedDate);
  });

  it('lets the pipe convert if a transform keeps its own kind of array', async () => {
    class Tags extends Array {}
    class Post extends Counted {
      @Transform(({ obj }) => (obj.tags instanceof Tags ? obj.tags : Tags.from(obj.tags.split(','))))
      @Allow()
      tags: unknown;
    }
    const { receive } = await startPipedHandler(Post, { pipes: implicit() });
    expect((await receive({ tags: 'a,b', count: '4' })).count).toBe(4);
  });

  it('does not call a toJSON() that could delete a field', async () => {
    class Login {
      @Allow() token?: string;
      toJSON() {
        delete this.token;
        return this;
      }
    }
    const { receive } = await startPipedHandler(Login, { pipes: transforming() });
    expect((await receive({ token: 't' })).token).toBe('t');
  });

  it('lets the pipe add a default to an empty payload that has a toJSON()', async () => {
    class Visit {
      @IsOptional() page?: string;
      source = 'web';
      toJSON() {
        return { source: this.source };
      }
    }
    const { receive } = await startPipedHandler(Visit, { pipes: transforming() });
    expect((await receive({})).source).toBe('web');
  });

  describe('compares a value with private fields by its toJSON()', () => {
    class Money {
      // eslint-disable-next-line no-restricted-syntax -- a value class of an app
      readonly #cents;
      constructor(cents) {
        this.#cents = cents;
      }
      toJSON() {
        return { cents: BigInt(this.#cents) };
      }
    }

    it.each([
      ['if its copy is random', HiddenId, 'a1', 'a1'],
      ['if its copy is empty, and throws', Money, 500, { cents: 500n }],
    ])('%s', async (_, Value, sent, json) => {
      class Paid {
        @Transform(({ value }) => new Value(value)) @Allow() value: unknown;
      }
      const { receive } = await startPipedHandler(Paid, { pipes: transforming() });
      expect((await receive({ value: sent })).value.toJSON()).toEqual(json);
    });

    class Secret {
      toJSON() {
        throw new Error('a secret must not be serialized');
      }
    }

    it.each([
      ['is kept', ({ obj }) => (obj.value instanceof Money ? obj.value : new Money(obj.value))],
      ['is generated', () => new HiddenId()],
      ['refuses to be serialized', () => new Secret()],
    ])('and lets the pipe convert if the value %s', async (_, transform) => {
      class Paid extends Counted {
        @Transform(transform) @Allow() value: unknown;
      }
      const { receive } = await startPipedHandler(Paid, { pipes: implicit() });
      expect((await receive({ value: 500, count: '4' })).count).toBe(4);
    });
  });
});

describe('a payload that the app keeps', () => {
  /** The copy of the input shares its dates, so a date shows whether the copy is alive. */
  async function holdsInput(convert: (input: object) => Promise<unknown>): Promise<boolean> {
    const marker = new WeakRef(new Date());
    const kept = await convert({ amount: 1, stripped: marker.deref() });
    await nextTurn();
    collectGarbage();
    expect(kept).toEqual({ amount: 100 });
    return marker.deref() !== undefined;
  }

  async function deliver(input: object, setUp): Promise<unknown> {
    const inputs = [input];
    const server = { deserializer: { deserialize: () => ({ pattern: 'paid', data: inputs.pop() }) } };
    return (await startPipedHandler(Cents, { ...setUp, server })).receive({});
  }

  it.each([
    ['without a pipe', {}],
    ['with another kind of pipe', { pipes: [{ transform: (value) => value }] }],
    ['if its parameter is Readonly', { pipes: transforming(), type: Object }],
    ['if the pipe does not convert its type', { pipes: transforming(), type: String }],
  ])('holds no copy of the event %s', async (_, setUp) => {
    expect(await holdsInput((input) => deliver(input, setUp))).toBe(false);
  });

  it('holds a copy if a ValidationPipe gets its class', async () => {
    expect(await holdsInput((input) => deliver(input, { pipes: transforming() }))).toBe(true);
  });

  it('holds no copy as a result of read() or as a reply, although a handler has a pipe', async () => {
    await startPipedHandler(Cents, { pipes: transforming() });
    const rules = defineRequests({ pay: { reply: Cents } }).rules.get('pay');
    expect(await holdsInput((input) => defineEvents({ paid: Cents }).read('paid', input))).toBe(false);

    expect(await holdsInput((input) => rules.check('reply', input))).toBe(false);
  });
});

describe('a ValidationPipe does not convert again', () => {
  it('if an interceptor runs the handler after the event has ended', async () => {
    const calls: (() => unknown)[] = [];
    const { receive } = await startPipedHandler(Cents, {
      pipes: transforming(),
      interceptor: { intercept: (_, next) => (calls.push(() => next.handle().subscribe()), of(undefined)) },
    });
    const received = receive({ amount: 19.99 });
    await expect.poll(() => calls).toHaveLength(1);
    await nextTurn();
    calls[0]();
    expect(await received).toEqual({ amount: 1999 });
  });

  it("the result of read() in an interceptor that unwraps the payload of the handler's contract", async () => {
    class Envelope {
      @Allow() body: unknown;
    }
    const inner = defineEvents({ paid: Cents });
    const intercept = async (context, next) => {
      const args = context.getArgs();
      args[0] = await inner.read('paid', args[0].body);
      return next.handle();
    };
    const { receive } = await startPipedHandler(Envelope, {
      type: Cents,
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

  it('unless a second conversion keeps the values of such a result', async () => {
    class Row extends Counted {
      @Transform(({ obj }) => (obj.tags.sort(), obj.tags)) @Allow() tags!: string[];
      @Transform(({ obj }) => new HiddenId(obj.id)) @Allow() id!: unknown;
    }
    const row = await defineEvents({ row: Row }).read('row', { count: '4', tags: ['b', 'a'], id: 'a1' });
    const intercept = (context, next) => ((context.getArgs()[0] = row), next.handle());
    const { receive } = await startPipedHandler(Counted, { type: Row, pipes: implicit(), interceptor: { intercept } });
    expect(JSON.stringify(await receive({}))).toBe('{"count":4,"tags":["a","b"],"id":"a1"}');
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

describe('the warning about a value that a pipe has changed', () => {
  it('names the class and each property once, and no value', async () => {
    class Invoice extends Cents {
      @Type(() => Cents) @ValidateNested() tax!: Cents;
    }
    const setUp = { type: class extends Invoice {}, pipes: transforming() };
    const { receive, pipeWarnings } = await startPipedHandler(Invoice, setUp);
    await receive({ amount: 19.99, tax: { amount: 1 } });
    expect(await receive({ amount: 19.99, tax: { amount: 0 } })).toEqual({ amount: 199_900, tax: { amount: 0 } });
    expect(pipeWarnings()).toEqual([expect.stringMatching(/"amount", "tax\.amount".*Readonly<Invoice>.* ServerStan$/)]);
    expect(pipeWarnings()[0]).not.toMatch(/\d/);
  });

  it('names an expiry that the trial takes for a generated value', async () => {
    let now = 0;
    class Hold {
      @Transform(({ value }) => (now += 1) + value) @IsInt() expires!: number;
    }
    const { receive, pipeWarnings } = await startPipedHandler(Hold, { pipes: transforming() });
    await receive({ expires: 60 });
    expect(pipeWarnings()).toEqual([expect.stringContaining('"expires"')]);
  });

  it('names an absent id that has become a random one', async () => {
    class Ticket {
      @IsOptional() @Transform(({ value }) => new ObjectId(value)) assigneeId = undefined;
    }
    const { receive, pipeWarnings } = await startPipedHandler(Ticket, { pipes: transforming() });
    await receive({});
    expect(pipeWarnings()).toEqual([expect.stringContaining('"assigneeId"')]);
  });

  it.each([
    ['does not name a Decimal that the pipe has only rebuilt', 1, []],
    ['names a Decimal whose value has changed', 100, [expect.stringContaining('"price"')]],
  ])('%s', async (_, factor, warnings) => {
    class Product {
      @Type(() => String) @Transform(({ value }) => new Decimal(value).times(factor)) @Allow() price: unknown;
    }
    const setUp = { type: class extends Product {}, pipes: transforming() };
    const { receive, pipeWarnings } = await startPipedHandler(Product, setUp);
    expect(String((await receive({ price: '2' })).price)).toBe(String(2 * factor * factor));
    expect(pipeWarnings()).toEqual(warnings);
  });

  it('does not advise Readonly for a pipe with expectedType', async () => {
    const pipes = transforming({ expectedType: class extends Cents {} });
    const { receive, pipeWarnings } = await startPipedHandler(Cents, { type: Object, pipes });
    await receive({ amount: 1 });
    expect(pipeWarnings()).toEqual([expect.stringContaining('expectedType')]);
  });

  it('starts no async transform of the class of the parameter', async () => {
    let calls = 0;
    class Note {
      @IsOptional() author = undefined;
      @Allow() user: unknown;
    }
    class OwnNote {
      @Transform(({ value }) => new ObjectId(value)) author: unknown;
      @Transform(async () => (calls += 1)) user: unknown;
    }
    await (await startPipedHandler(Note, { type: OwnNote, pipes: transforming() })).receive({ user: 7 });
    expect(calls).toBe(1);
  });

  const system = new ObjectId('a'.repeat(24));
  class Defaults {
    @IsOptional() @Transform(({ value }) => value ?? system) author = undefined;
    @IsOptional() @Transform(({ value }) => value ?? []) tags = undefined;
    @IsOptional() @Transform(({ value }) => value ?? new Counted()) settings = undefined;
    @IsOptional() @Transform(({ value }) => value ?? new Date()) at = undefined;
    @IsOptional() @Transform(({ value }) => value ?? { toJSON: () => '0' }) discount = undefined;
  }
  class Anonymous {
    @IsOptional() author = undefined;
  }
  class Signed {
    @Transform(({ value }) => value ?? system) author: unknown;
  }
  class Generated {
    @Expose() @Transform(() => randomUUID()) @Allow() id!: string;
  }
  class Dated {
    @Type(() => Date) @IsOptional() at?: Date;
  }
  class Stringified {
    @Transform(({ obj }) => new ObjectId(obj.id), { toClassOnly: true })
    @Transform(({ value }) => String(value), { toPlainOnly: true })
    @Allow()
    id!: string;
  }
  class Priced extends Counted {
    @toCents @IsInt() amount!: number;
  }
  class DoublingPipe extends ValidationPipe {
    override async transform(value, metadata) {
      const result = await super.transform(value, metadata);
      return result instanceof Cents ? { amount: result.amount * 2 } : result;
    }
  }

  it.each([
    ['defaults of absent properties', Defaults, {}, { pipes: transforming() }],
    ['a constant id from the class of the parameter', Anonymous, {}, { type: Signed, pipes: transforming() }],
    ['a generated id', Generated, {}, { pipes: transforming() }],
    ['an invalid date', Dated, { at: '' }, { pipes: transforming() }],
    ['an implicit conversion', Counted, { count: '4' }, { pipes: implicit() }],
    [
      'a property that the whitelist removes',
      Priced,
      { amount: 1 },
      { type: Counted, pipes: transforming({ whitelist: true }) },
    ],
    [
      'a pipe without transform',
      Stringified,
      { id: 'a'.repeat(24) },
      { pipes: [new ValidationPipe({ whitelist: true })] },
    ],
    ["a subclass's own change", Cents, { amount: 1 }, { pipes: [new DoublingPipe({ transform: true })] }],
  ])('is not logged for %s', async (_, schema, sent, setUp) => {
    const { receive, pipeWarnings } = await startPipedHandler(schema, setUp);
    expect(await receive(sent)).not.toBe('failed');
    expect(pipeWarnings()).toEqual([]);
  });
});
