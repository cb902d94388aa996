// @module-tag slow
import { randomUUID } from 'node:crypto';
import { type as ark } from 'arktype';
import { Exclude, Expose, instanceToPlain, Transform, Type } from 'class-transformer';
import { Allow, IsArray, IsDate, IsInt, IsOptional, IsString, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, firstVersion, payload } from 'nestjs-stan';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

/** Resolves with what is stored. */
async function send(schema, data: unknown) {
  return JSON.parse(JSON.stringify(await defineEvents({ event: schema }).toJson('event', data)));
}

async function getRefusedPaths(schema, data: unknown): Promise<string[]> {
  const { issues } = await send(schema, data).then(
    () => expect.unreachable(),
    (error: unknown) => error as { issues: { path: string }[] },
  );
  return issues.map(({ path }) => path);
}

const toCents = (euros: number) => Math.round(euros * 100);
const user = z.object({ id: z.int() });
class User {
  @IsInt() id!: number;
}

describe('a contract checks the JSON', () => {
  it('refuses a Date that receivers would reject, unless the client has a serializer', async () => {
    const contract = defineEvents({ paid: z.object({ at: z.date() }) });
    const data = { at: new Date() };
    await expect(contract.check('paid', data)).rejects.toMatchObject({ issues: [{ path: 'at' }] });
    await expect(contract.check('paid', data, { serializer: { serialize: String } })).resolves.toBeUndefined();
  });

  it("changes neither the caller's object nor the event if a transform changes its input", async () => {
    class Route {
      @Transform(({ obj }) => obj.stops.sort()) @IsArray() stops!: string[];
    }
    const route = { stops: ['Rome', 'Bern'] };
    expect([await send(Route, route), route]).toEqual(Array(2).fill({ stops: ['Rome', 'Bern'] }));
  });

  it.each([
    ['a schema', user],
    ['only a type', payload<{ id: number }>()],
  ])('sends a request with %s as it was at the call', async (_, request) => {
    const data = { id: 1 };
    const sent = defineRequests({ find: { request } }).rules.get('find').toWire('request', data);
    data.id = 2;
    expect(await sent).toEqual({ id: 1 });
  });

  it.each([
    [{}, { schemaVersion: 2 }],
    [{ toJSON: () => ({ id: 1 }) }, { id: 1, schemaVersion: 2 }],
    [{ toJSON: () => ({ schemaVersion: 2, id: 1 }) }, { id: 1, schemaVersion: 2 }],
  ])('adds the version to the JSON of %j', async (data, stored) => {
    const versions = firstVersion(payload<object>()).next(payload<object>(), (old) => old);
    expect(await send(versions, data)).toEqual(stored);
  });
});

describe('a property that the contract does not declare', () => {
  // From the target ES2022 on, a field compiles to the initializer `undefined`.
  class WithoutValidator extends User {
    secret = undefined;
  }
  class Excluding extends User {
    @Exclude() @IsOptional() secret = undefined;
  }
  @Exclude()
  class Exposing {
    @Expose() @IsInt() id!: number;
    @IsOptional() secret = undefined;
  }
  class WithDefault extends User {
    @IsString() plan = 'free';
  }

  /** Like `toStandardJsonSchema()` for a schema with an action that JSON Schema lacks. */
  const trimming = {
    '~standard': {
      ...v.object({ id: v.number(), plan: v.optional(v.pipe(v.string(), v.trim()), 'free') })['~standard'],
      jsonSchema: {
        input({ libraryOptions }) {
          if (libraryOptions.errorMode !== 'ignore') throw new Error('The "trim" action cannot be converted');
          return { properties: { id: {}, plan: { default: 'free' } } };
        },
      },
    },
  };

  it.each([
    ['zod', user],
    ['valibot with a JSON Schema, a default and trim()', trimming],
    ['zod with a default', user.extend({ plan: z.string().default('free') })],
    [
      'zod with a default beside a transform',
      user.extend({ fees: z.array(z.number().transform(toCents)).default([]) }),
    ],
    ['valibot', v.object({ id: v.number() })],
    ['a class', User],
    ['a class with a default', WithDefault],
    ['a field without a validator', WithoutValidator],
    ['an excluded field with a validator', Excluding],
    ['a field that is not exposed', Exposing],
  ])('is refused by its name for %s', async (_, schema) => {
    expect(await getRefusedPaths(schema, { id: 1, secret: 'a' })).toEqual(['secret']);
    expect(await send(schema, { id: 1 })).toMatchObject({ id: 1 });
    expect(JSON.stringify(await defineEvents({ event: schema }).read('event', { id: 1, secret: 'a' }))).not.toMatch(
      'secret',
    );
  });

  it('is refused if the class reads it only under its exposed name', async () => {
    class Referred extends User {
      @Expose({ name: 'referrer_id' }) @IsOptional() @IsInt() referrerId?: number;
    }
    expect(await getRefusedPaths(Referred, { id: 1, referrerId: 2 })).toEqual(['referrerId']);
    expect(await send(Referred, { id: 1, referrer_id: 2 })).toEqual({ id: 1, referrer_id: 2 });
  });

  it('is refused inside lists, tuples and recursive schemas', async () => {
    const withDefault = user.extend({ plan: z.string().default('free') });
    const tree = z.object({
      pair: z.tuple([withDefault]).optional(),
      get children() {
        return z.array(tree).default([]);
      },
    });
    const data = { children: [{ secret: 1 }], pair: [{ id: 1, secret: 1 }] };
    expect(await getRefusedPaths(tree, data)).toEqual(['children.0.secret', 'pair.0.secret']);
  });

  class Renaming {
    @Expose({ name: 'user_id' }) @IsInt() id!: number;
  }
  class Line extends User {
    @IsOptional() note?: string;
  }
  class Money {
    // eslint-disable-next-line no-restricted-syntax -- a value class of an app
    readonly #cents: number;
    constructor({ cents }) {
      this.#cents = cents;
    }
    toString() {
      return String(this.#cents);
    }
  }
  class Priced {
    @Transform(({ value }) => new Money(value)) @Allow() price: unknown;
  }
  class Sorting {
    @Transform(({ value }) => value.toReversed()) @Type(() => Line) @ValidateNested() lines!: Line[];
  }

  it.each([
    ['an open schema', ark({ id: 'number' }), { id: 1, more: true }],
    ['a rename in a class', Renaming, { user_id: 1 }],
    [
      'a rename in valibot',
      v.pipe(
        v.object({ a: v.number() }),
        v.transform(({ a }) => ({ b: a })),
      ),
      { a: 1 },
    ],
    ['a listed key that a transform discards', user.transform(() => ({})), { id: 1 }],
    ['a value object with private fields', Priced, { price: { cents: 5 } }],
    ['a list that a class reorders', Sorting, { lines: [{ id: 1, note: 'gift' }, { id: 2 }] }],
  ])('is not suspected in %s', async (_, schema, data) => {
    expect(await send(schema, data)).toEqual(data);
  });
});

describe('a toJSON() that leaves out a property', () => {
  const member = user.extend({ plan: z.string().optional() });
  class Member extends User {
    @IsOptional() plan?: string;
  }
  const entity = { id: 1, plan: 'pro', passwordHash: 'secret', toJSON: () => ({ id: 1 }) };

  it.each([
    ['a schema', member, entity, 'plan'],
    ['a class', Member, entity, 'plan'],
    ['a nested schema', z.object({ members: z.array(member) }), { members: [entity] }, 'members.0.plan'],
  ])('is refused if %s declares it', async (_, schema, data, path) => {
    expect(await getRefusedPaths(schema, data)).toEqual([path]);
  });

  it('is refused for a serializer, which gets the result of toJSON() from version 2 on', async () => {
    const contract = defineEvents({ joined: firstVersion(user).next(member, (old) => old) });
    await expect(contract.check('joined', entity, { serializer: { serialize: String } })).rejects.toThrow(/plan/);
  });

  it('is accepted if the property is not declared', async () => {
    expect(await send(user, entity)).toEqual({ id: 1 });
  });

  it('is refused for a getter only if that has a value or throws', async () => {
    const withGetter = (get: () => unknown) => Object.defineProperty({ ...entity }, 'plan', { get });
    const [unset, set, unloaded] = [() => undefined, () => 'pro', () => expect.unreachable()].map(withGetter);
    expect(await send(member, unset)).toEqual({ id: 1 });
    for (const data of [set, unloaded]) expect(await getRefusedPaths(member, data)).toEqual(['plan']);
  });

  it('is accepted if it writes the property under its exposed name', async () => {
    class Renaming {
      @Expose({ name: 'user_id' }) @IsInt() id = 1;
      toJSON() {
        return instanceToPlain(this);
      }
    }
    expect(await send(Renaming, new Renaming())).toEqual({ user_id: 1 });
  });
});

describe('a default', () => {
  class Generated {
    @IsString() id = randomUUID();
    @Type(() => Date) @IsDate() at = new Date();
  }
  const generated = z.object({
    id: z.uuid().default(() => randomUUID()),
    at: z.coerce.date().default(() => new Date()),
  });

  const transformed = generated.extend({
    at: z.iso
      .datetime()
      .transform((text) => new Date(text))
      .default(() => new Date()),
  });

  it.each([
    ['a class', Generated],
    ['a schema with a transform', transformed],
    ['a schema', generated],
  ])('is generated once for each event by %s, and sent', async (_, schema) => {
    const [first, second] = [await send(schema, {}), await send(schema, {})];
    expect(first).toEqual({ id: expect.any(String), at: expect.any(String) });
    expect(second.id).not.toBe(first.id);
  });

  class Mixed {
    @IsString() plan = 'free';
    @Transform(({ value }) => toCents(value)) @IsInt() fee = 250;
    @Transform(({ value }) => value.split(',')) @IsArray() tags = [];
    @Allow() seen = new Set();
    @Allow() untypedDate = new Date(0);
    @Expose() @Transform(() => 'secret') @IsString() apiKey = '';
  }
  const mixed = z
    .object({
      plan: z.string().default('free'),
      fee: z.number().transform(toCents).default(250),
      apiKey: z.string().default(''),
    })
    .transform((event) => ({ ...event, apiKey: event.apiKey || 'secret', derived: 'secret' }));

  it.each([
    ['a class', Mixed],
    ['a schema', mixed],
  ])('is not sent by %s if it is derived, or if a receiver would read another value', async (_, schema) => {
    expect(await send(schema, {})).toEqual({ plan: 'free' });
  });

  it('is sent at any depth, beside the version', async () => {
    const plan = z.object({ plan: z.string().default('a "b"') });
    const sendSecond = (schema, data: unknown) => send(firstVersion(user).next(schema, String), data);
    expect(await sendSecond(plan, {})).toEqual({ plan: 'a "b"', schemaVersion: 2 });
    expect(await sendSecond(plan.extend({ owner: plan }), { owner: {} })).toEqual({
      plan: 'a "b"',
      owner: { plan: 'a "b"' },
      schemaVersion: 2,
    });
  });

  it('is left to the receiver if it comes from a constructor that needs an argument', async () => {
    class Money {
      @IsInt() cents: number;
      @IsString() currency: string;
      constructor({ cents, currency = 'EUR' }: { cents: number; currency?: string }) {
        [this.cents, this.currency] = [cents, currency];
      }
    }
    class Paid {
      @Transform(({ value }) => new Money(value)) @ValidateNested() amount!: object;
    }
    expect(await send(Paid, { amount: { cents: 5 } })).toEqual({ amount: { cents: 5 } });
  });

  it('is sent in a request', async () => {
    const rules = defineRequests({ find: { request: generated } }).rules.get('find');
    expect(await rules.toWire('request', {})).toEqual({ id: expect.any(String), at: expect.any(String) });
  });

  it('is not sent for the version field', async () => {
    expect(await send(user.extend({ schemaVersion: z.string().default('1.0') }), { id: 1 })).toEqual({ id: 1 });
  });

  it('that is rejected costs no check for each item of a list', async () => {
    let checks = 0;
    const item = z.object({ plan: z.string().default('free'), code: z.string().min(1).default('') });
    const schema = z.preprocess((data) => ((checks += 1), data), z.array(item));
    expect(await send(schema, Array(100).fill({}))).toEqual(Array(100).fill({ plan: 'free' }));
    expect(checks).toBe(4);
  });
});
