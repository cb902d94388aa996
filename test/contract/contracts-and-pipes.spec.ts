// @module-tag slow
// @module-tag gate-on-stan
import { randomUUID } from 'node:crypto';
import { ValidationPipe } from '@nestjs/common';
import type { ArgumentMetadata, PipeTransform, ValidationPipeOptions } from '@nestjs/common';
import { Expose, Transform, Type } from 'class-transformer';
import { Allow, IsArray, IsBoolean, IsDate, IsInt, IsOptional, IsString, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, firstVersion, StanBatch, StanEventPattern } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createController } from '../support/piped-handler.js';
import { latch } from '../support/wait.js';

const toCents = Transform(({ value }) => Math.round(value * 100));
const iso = '2026-01-02T03:04:05.000Z';

class Plain {
  @IsInt() id!: number;
}
class Cents {
  @toCents @IsInt() amount!: number;
}
class Flag {
  @Transform(({ value }) => value === 'true') @IsBoolean() isPaid!: boolean;
}
class Renamed {
  @Expose({ name: 'user_id' }) @IsString() userId!: string;
}
class Split {
  @Transform(({ value }) => value.split(',')) @IsArray() tags!: string[];
}
class Nested {
  @Type(() => Cents) @ValidateNested() total!: Cents;
  @Type(() => Cents) @ValidateNested() lines!: Cents[];
}
class Dated {
  @Type(() => Date) @IsDate() at!: Date;
}
class Trimmed {
  @Transform(({ value }) => value.trim()) @IsString() name!: string;
}
class Implicit {
  @Allow() at!: Date;
  @Allow() count!: number;
}

const nested = { total: { amount: 19.99 }, lines: [{ amount: 0.5 }] };

/** The class, what is sent, and the handler's values. */
const classes = [
  [Cents, { amount: 19.99 }, { amount: 1999 }],
  [Flag, { isPaid: 'true' }, { isPaid: true }],
  [Renamed, { user_id: 'u1' }, { userId: 'u1' }],
  [Split, { tags: 'a,b' }, { tags: ['a', 'b'] }],
  [Nested, nested, { total: { amount: 1999 }, lines: [{ amount: 50 }] }],
  [Plain, { id: 1, extra: true }, { id: 1 }],
  [Dated, { at: iso }, { at: new Date(iso) }],
  [Trimmed, { name: ' Ada ' }, { name: 'Ada' }],
  [Implicit, { at: iso, count: '3' }, { at: iso, count: '3' }],
] as const;

const implicit = { transform: true, transformOptions: { enableImplicitConversion: true } };
const pipeOptions: Record<string, ValidationPipeOptions> = {
  'no options': {},
  whitelist: { whitelist: true },
  transform: { transform: true },
  'transform and a strict whitelist': { transform: true, whitelist: true, forbidNonWhitelisted: true },
};

const transforming = () => new ValidationPipe({ transform: true, whitelist: true });

interface SetUp {
  /** The declared type of the parameter; by default the schema. */
  readonly type?: unknown;
  readonly property?: string;
  readonly pipes?: PipeTransform[];
}

contract('a contract with a ValidationPipe', (t) => {
  function start(Pattern: MethodDecorator, setUp: SetUp, handle: (...args: never[]) => unknown) {
    return t.app({
      controllers: [createController(Pattern, setUp, handle)],
      server: { answerRequests: true },
      configure: (app) => app.useGlobalPipes(...(setUp.pipes ?? [transforming()])),
    });
  }

  /** Resolves with the handler's argument, or with the text `failed`. */
  async function receive(schema, sent: object, setUp: SetUp = {}): Promise<unknown> {
    const subject = fresh('paid');
    const Pattern = schema ? defineEvents({ [subject]: schema }).EventPattern(subject) : StanEventPattern(subject);
    const received = latch<unknown>();
    const { server } = await start(Pattern, { type: schema, ...setUp }, received.open);
    server.on('handlerError', () => received.open('failed'));
    await (await t.client()).emitAsync(subject, sent);
    return received.wait();
  }

  async function request(schema, sent: object, setUp: SetUp): Promise<unknown> {
    const subject = fresh('pay');
    let received: unknown = 'failed';
    const Pattern = defineRequests({ [subject]: { request: schema } }).MessagePattern(subject);
    await start(Pattern, { type: schema, ...setUp }, (data) => void (received = data));
    await (await t.client()).sendAsync(subject, sent).catch(() => undefined);
    return received;
  }

  describe.each([
    ['an event', receive],
    ['a request', request],
  ])('converts %s once', (_, deliver) => {
    describe.each(Object.entries(pipeOptions))('with %s', (_name, options) => {
      for (const [type, sent, expected] of classes)
        it(`keeps the contract's result for ${type.name}`, async () => {
          const received = await deliver(type, sent, { pipes: [new ValidationPipe(options)] });
          expect(received).toEqual(expected);
          expect(received).toBeInstanceOf(type);
        });
    });
  });

  describe('does not convert again', () => {
    it('a nested class that is selected with @Payload(property)', async () => {
      expect(await receive(Nested, nested, { type: Cents, property: 'total' })).toEqual({ amount: 1999 });
    });

    it('if the parameter is declared as a base class', async () => {
      class Refund extends Cents {}
      expect(await receive(Refund, { amount: 19.99 }, { type: Cents })).toEqual({ amount: 1999 });
    });

    it('if the pipe has the class as its expectedType', async () => {
      const pipes = [new ValidationPipe({ transform: true, expectedType: Cents })];
      expect(await receive(Cents, { amount: 19.99 }, { type: Object, pipes })).toEqual({ amount: 1999 });
    });

    it('in a second ValidationPipe', async () => {
      const pipes = [transforming(), transforming()];
      expect(await receive(Cents, { amount: 19.99 }, { pipes })).toEqual({ amount: 1999 });
    });

    it('the copy that an earlier pipe has made', async () => {
      const pipes = [{ transform: (value) => (value instanceof Cents ? { ...value } : value) }, transforming()];
      expect(await receive(Cents, { amount: 19.99 }, { pipes })).toEqual({ amount: 1999 });
    });

    it('an absent property that a transform would turn into false', async () => {
      class Invited {
        @Transform(({ value }) => value === 'true') @IsOptional() isActive = undefined;
      }
      expect(await receive(Invited, {})).toEqual({ isActive: undefined });
    });

    it('an upcast event', async () => {
      const versions = firstVersion(Plain).next(Cents, ({ id }) => ({ amount: id }));
      expect(await receive(versions, { id: 20 }, { type: Cents })).toEqual({ amount: 2000 });
    });

    it('if a transform appends to an array', async () => {
      class Tagged {
        @Transform(({ value }) => [...value, 'shop']) @IsArray() tags!: string[];
      }
      expect(await receive(Tagged, { tags: ['a'] })).toEqual({ tags: ['a', 'shop'] });
    });

    it('if a transform changes its source object', async () => {
      class Counter {
        @Transform(({ obj }) => (obj.count += 1)) @IsInt() count!: number;
      }
      expect(await receive(Counter, { count: 1 })).toEqual({ count: 2 });
    });

    it('if a transform reads a property that the contract has stripped', async () => {
      class Flattened {
        @Expose() @Transform(({ obj }) => obj.user.id) @IsInt() userId!: number;
      }
      expect(await receive(Flattened, { user: { id: 7 } })).toEqual({ userId: 7 });
    });

    it('if a transform would turn an absent property into NaN', async () => {
      class Discounted extends Plain {
        @IsOptional() @toCents @IsInt() discount = undefined;
      }
      expect(await receive(Discounted, { id: 1 })).toEqual({ id: 1 });
    });

    it('a class that also generates a value', async () => {
      class Traced extends Cents {
        @Expose() @Transform(() => randomUUID()) @IsString() traceId!: string;
      }
      expect(await receive(Traced, { amount: 19.99 })).toMatchObject({ amount: 1999 });
    });

    it('the items of a StanBatch', async () => {
      const subject = fresh('paid');
      const amounts: number[] = [];
      const batch = new StanBatch<Cents>((items) => void amounts.push(...items.map(({ amount }) => amount)));
      const Pattern = defineEvents({ [subject]: Cents }).EventPattern(subject);
      await start(Pattern, { type: Cents }, (item: Cents, context: StanContext) => batch.add(item, context));
      const client = await t.client();
      await Promise.all([1, 2, 3].map((amount) => client.emitAsync(subject, { amount })));
      await t.eventually(() => amounts.length === 3);
      expect(amounts).toEqual([100, 200, 300]);
    });
  });

  describe('keeps the subtype of a discriminator', () => {
    class Method {
      declare kind?: string;
    }
    class Card extends Method {
      @IsString() digits!: string;
    }
    class NamedCard extends Card {
      @IsString() override kind = 'named';
    }
    const subTypes = [
      { name: 'card', value: Card },
      { name: 'named', value: NamedCard },
    ];
    class Checkout {
      @Type(() => Method, { discriminator: { property: 'kind', subTypes } }) @ValidateNested() method!: Method;
    }

    it.each([
      ['that the first conversion removes', 'card', new Card()],
      ['that the subtype declares', 'named', new NamedCard()],
    ])('%s', async (_, kind, method) => {
      const received = (await receive(Checkout, { method: { kind, digits: '42' } })) as Checkout;
      expect(received.method).toStrictEqual(Object.assign(method, { digits: '42' }));
    });
  });

  it('runs the code of a subclass of ValidationPipe', async () => {
    class StampingPipe extends ValidationPipe {
      override async transform(value: unknown, metadata: ArgumentMetadata) {
        const result = await super.transform(value, metadata);
        return result instanceof Cents ? { amount: result.amount, isStamped: true } : result;
      }
    }
    const pipes = [new StampingPipe({ transform: true })];
    expect(await receive(Cents, { amount: 19.99 }, { pipes })).toEqual({ amount: 1999, isStamped: true });
  });

  it("gives other pipes the contract's result and its class", async () => {
    const calls: unknown[] = [];
    const pipes: PipeTransform[] = [{ transform: (value, { metatype }) => (calls.push([value, metatype]), value) }];
    await receive(Cents, { amount: 19.99 }, { pipes });
    expect(calls).toContainEqual([{ amount: 1999 }, Cents]);
  });

  it('lets the pipe convert the payload of a handler without a contract', async () => {
    expect(await receive(undefined, { amount: 19.99 }, { type: Cents })).toEqual({ amount: 1999 });
  });

  describe('with enableImplicitConversion and a Readonly parameter', () => {
    const sent = { amount: 19.99, at: iso };

    it('converts neither the amount again nor a date without @Type()', async () => {
      class Payment extends Cents {
        @Allow() at!: Date;
      }
      expect(await receive(Payment, sent, { type: Object, pipes: [new ValidationPipe(implicit)] })).toEqual({
        amount: 1999,
        at: iso,
      });
    });

    it('converts a date with @Type()', async () => {
      class Payment extends Cents {
        @Type(() => Date) @Allow() at!: Date;
      }
      const received = await receive(Payment, sent, { type: Object, pipes: [new ValidationPipe(implicit)] });
      expect(received).toEqual({ amount: 1999, at: new Date(iso) });
    });
  });
});
