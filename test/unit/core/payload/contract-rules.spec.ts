// @module-tag slow
import 'reflect-metadata';
import { type as ark } from 'arktype';
import { Type } from 'class-transformer';
import {
  getMetadataStorage,
  IsInt,
  IsNumber,
  IsOptional,
  IsString,
  validate as validateObject,
  Validate,
  ValidateBy,
  ValidateNested,
  ValidatorConstraint,
} from 'class-validator';
import * as fc from 'fast-check';
import { declareEvents, defineEvents, EventContract, firstVersion, payload } from 'nestjs-stan';
import type { PayloadSchema } from 'nestjs-stan';
import * as v from 'valibot';
import { runInNewContext } from 'node:vm';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { nextTurn } from '../../../support/wait.js';

class Seat {
  @IsString()
  readonly row!: string;
}

class TicketDto {
  @IsString()
  readonly id!: string;

  @IsNumber()
  readonly price!: number;

  @IsOptional()
  @ValidateNested()
  @Type(() => Seat)
  readonly seat?: Seat;
}

const zodTicket = z.object({ id: z.string(), price: z.number(), seat: z.object({ row: z.string() }).optional() });
const libraries: Readonly<Record<string, PayloadSchema>> = {
  zod: zodTicket,
  valibot: v.object({ id: v.string(), price: v.number(), seat: v.optional(v.object({ row: v.string() })) }),
  arktype: ark({ id: 'string', price: 'number', 'seat?': { row: 'string' } }),
  'class-validator': TicketDto,
};

const getIssues = (refused: Promise<unknown>) =>
  refused.then(
    () => undefined,
    (error: unknown) => (error as { issues: { path: string }[] }).issues.map(({ path }) => path),
  );

function recordUnhandledRejections(): unknown[] {
  const unhandled: unknown[] = [];
  const record = (reason: unknown) => void unhandled.push(reason);
  process.on('unhandledRejection', record);
  onTestFinished(() => void process.off('unhandledRejection', record));
  return unhandled;
}

describe('a contract', () => {
  it('gives the same outcome with zod, valibot, arktype and class-validator', async () => {
    const part = fc.oneof(fc.string(), fc.integer(), fc.constant(null), fc.boolean());
    const anything = fc.record(
      { id: part, price: part, seat: fc.oneof(fc.record({ row: part }), part) },
      { requiredKeys: [] },
    );
    await fc.assert(
      fc.property(anything, async (data) => {
        // class-validator's @IsOptional() also accepts null, unlike the others.
        fc.pre(data.seat !== null);
        const outcomes = await Promise.all(
          Object.entries(libraries).map(async ([name, schema]) => {
            const contract = defineEvents({ ticket: schema });
            return [name, (await getIssues(contract.check('ticket', data))) === undefined] as const;
          }),
        );
        expect(new Set(outcomes.map(([, isValid]) => isValid))).toHaveProperty('size', 1);
      }),
      { numRuns: 300 },
    );
  });

  it.each(Object.entries(libraries))('reports the path of the invalid value: %s', async (_name, schema) => {
    const contract = defineEvents({ ticket: schema });
    const paths = await getIssues(contract.check('ticket', { id: '1', price: 'free', seat: { row: 4 } }));
    expect(paths).toEqual(expect.arrayContaining(['price', 'seat.row']));
  });

  it('decodes a DTO as a class instance, without undeclared properties', async () => {
    const given = { id: '1', price: 2, seat: { row: 'A', secret: 1 }, extra: true };
    const ticket = await defineEvents({ ticket: TicketDto }).read('ticket', given);
    expect(ticket).toBeInstanceOf(TicketDto);
    expect(ticket.seat).toBeInstanceOf(Seat);
    expect(JSON.parse(JSON.stringify(ticket))).toEqual({ id: '1', price: 2, seat: { row: 'A' } });
  });

  it.each([{ async: true }, {}])('waits for an async validator of a DTO with the options %j', async (options) => {
    @ValidatorConstraint(options)
    class NeverValid {
      async validate(): Promise<boolean> {
        return false;
      }
    }
    class Checked {
      @Validate(NeverValid)
      readonly id!: string;
    }
    expect(await getIssues(defineEvents({ x: Checked }).check('x', { id: '1' }))).toEqual(['id']);
  });

  it('waits for a validator whose validate is an instance property', async () => {
    @ValidatorConstraint()
    class NeverValid {
      readonly validate = () => Promise.resolve(false);
    }
    class Checked {
      @Validate(NeverValid)
      readonly id!: string;
    }
    expect(await getIssues(defineEvents({ x: Checked }).check('x', { id: '1' }))).toEqual(['id']);
  });

  it('does not modify a validator class, and reports its message', async () => {
    @ValidatorConstraint()
    class NeverValid {
      readonly message = 'sold out';
      validate() {
        return false;
      }
      defaultMessage() {
        return this.message;
      }
    }
    Object.freeze(NeverValid.prototype);
    class Checked {
      @Validate(NeverValid)
      readonly id!: string;
    }
    await expect(defineEvents({ x: Checked }).check('x', { id: '1' })).rejects.toThrow('sold out');
  });

  describe.each([
    ['marked as async', true],
    ['not marked as async', false],
  ])('with a validator that is %s, in a class that only @Type names', (_name, async) => {
    function defineOrder(exists: () => Promise<boolean>) {
      class Payment {
        @IsString()
        readonly kind!: string;
      }
      // `ValidateBy` ignores its option `async`.
      @ValidatorConstraint({ async })
      class Exists {
        validate() {
          return exists();
        }
      }
      class Voucher extends Payment {
        @Validate(Exists)
        readonly code!: string;
      }
      class Order {
        @ValidateNested()
        @Type(() => Voucher)
        readonly payment!: Payment;
      }
      return defineEvents({ order: Order });
    }
    const order = { payment: { kind: 'voucher', code: 'a' } };

    it('waits for its result', async () => {
      const contract = defineOrder(() => Promise.resolve(false));
      expect(await getIssues(contract.check('order', order))).toEqual(['payment.code']);
    });

    it('reports its rejection as the cause', async () => {
      const cause = new Error('the lookup failed');
      await expect(defineOrder(() => Promise.reject(cause)).read('order', order)).rejects.toMatchObject({ cause });
    });
  });

  describe('with an inline validator that is not marked as async', () => {
    function defineOrder(exists: (id: string) => boolean | Promise<boolean>) {
      class Customer {
        @ValidateBy({ name: 'exists', validator: { validate: exists } })
        readonly id!: string;
      }
      class Order {
        @ValidateNested()
        @Type(() => Customer)
        readonly customer!: Customer;
      }
      return { Customer, contract: defineEvents({ order: Order }) };
    }

    it('waits for its promise, also if earlier results were synchronous', async () => {
      const { contract } = defineOrder((id) => id === 'cached' || Promise.resolve(id === 'stored'));
      const cached = { customer: { id: 'cached' } };
      expect(await contract.toWire('order', cached)).toBe(cached);
      expect(await getIssues(contract.check('order', { customer: { id: 'unknown' } }))).toEqual(['customer.id']);
      expect(await contract.read('order', { customer: { id: 'stored' } })).toEqual({ customer: { id: 'stored' } });
    });

    it('reports its rejection as the cause', async () => {
      const cause = new Error('the lookup failed');
      const { contract } = defineOrder(() => Promise.reject(cause));
      await expect(contract.read('order', { customer: { id: 'a' } })).rejects.toMatchObject({ cause });
    });

    it('does not change its result for other callers', async () => {
      const { Customer } = defineOrder(() => Promise.resolve(false));
      expect(await validateObject(new Customer())).toMatchObject([{ property: 'id' }]);
    });
  });

  it.each([
    ['rejects', () => Promise.reject(new Error('no id'))],
    ['has a message that throws', () => Promise.resolve(false)],
  ])('leaves no rejection unhandled if one validator %s and a later one throws', async (_name, exists) => {
    const cause = new Error('no code');
    const fail = () => {
      throw cause;
    };
    @ValidatorConstraint({ async: true })
    class Exists {
      validate() {
        return exists();
      }
      defaultMessage(): string {
        throw new Error('no message');
      }
    }
    class Order {
      @Validate(Exists)
      readonly id!: string;
      @ValidateBy({ name: 'isCode', validator: { validate: fail } })
      readonly code!: string;
    }
    const unhandled = recordUnhandledRejections();
    await expect(defineEvents({ order: Order }).read('order', {})).rejects.toMatchObject({ cause });
    await nextTurn();
    expect(unhandled).toEqual([]);
  });

  it('leaves no rejection unhandled if a zod refinement rejects', async () => {
    const cause = new Error('the lookup failed');
    const exists = (id: string) => (id === 'failing' ? Promise.reject(cause) : Promise.resolve(id === 'stored'));
    const contract = defineEvents({ order: z.object({ id: z.string().refine(exists) }) });
    const unhandled = recordUnhandledRejections();
    await expect(contract.read('order', { id: 'failing' })).rejects.toMatchObject({ cause });
    expect(await getIssues(contract.check('order', { id: 'unknown' }))).toEqual(['id']);
    expect(await contract.read('order', { id: 'stored', extra: 1 })).toEqual({ id: 'stored' });
    await nextTurn();
    expect(unhandled).toEqual([]);
  });

  it('rejects an invalid payload that a zod preprocessor changes in place', async () => {
    const toCents = (order: { price: number }) => Object.assign(order, { price: order.price * 100 });
    const contract = defineEvents({ order: z.preprocess(toCents, z.object({ price: z.number().min(500) })) });
    await expect(contract.read('order', { price: 1 })).rejects.toMatchObject({
      issues: [{ path: 'price', message: 'Too small: expected number to be >=500' }],
    });
    expect(await contract.read('order', { price: 5 })).toEqual({ price: 500 });
  });

  it('accepts a valid payload after a synchronous zod refinement has thrown', async () => {
    const contract = defineEvents({ order: z.string().refine((text) => JSON.parse(text) === 1) });
    await expect(contract.check('order', '{')).rejects.toThrow('the schema itself failed');
    expect(await contract.toWire('order', '1')).toBe('1');
  });

  it("leaves class-validator's storage as it was", async () => {
    const before = Object.keys(getMetadataStorage());
    await defineEvents({ ticket: TicketDto }).check('ticket', { id: '1', price: 2 });
    expect(Object.keys(getMetadataStorage())).toEqual(before);
    expect(before).not.toContain('getTargetValidatorConstraints');
  });

  it('awaits a schema result that is a promise from another realm, as in Jest', async () => {
    const validate = () =>
      runInNewContext("Promise.resolve({ issues: [{ message: 'sold out', path: ['id'] }] })") as never;
    const schema = { '~standard': { version: 1, vendor: 'own', validate } } as const;
    expect(await getIssues(defineEvents({ x: schema }).check('x', {}))).toEqual(['id']);
  });

  it("gives a serializer the caller's data unchanged, and adds the version only from version 2", async () => {
    const contract = defineEvents({ x: z.object({ at: z.string().transform((text) => new Date(text)) }) });
    const given = { at: '2026-01-01', more: 1 };
    expect(await contract.toWire('x', given)).toBe(given);

    const two = defineEvents({ x: firstVersion(payload<object>()).next(payload<object>(), (old) => old) });
    const data = Object.freeze({ id: 1 });
    expect(two.toWire('x', data)).toEqual({ id: 1, schemaVersion: 2 });
    expect(data).toEqual({ id: 1 });
  });

  it('rejects data that contains the version field, and non-object data for a versioned event', async () => {
    const two = defineEvents({ x: firstVersion(payload<object>()).next(payload<object>(), (old) => old) });
    expect(await getIssues(two.check('x', { schemaVersion: 1 }))).toEqual(['schemaVersion']);
    expect(await getIssues(two.check('x', [] as never))).toEqual(['']);
    expect(await getIssues(defineEvents({ x: payload<object>() }).check('x', { schemaVersion: 9 }))).toEqual([
      'schemaVersion',
    ]);
    const named = defineEvents({ x: payload<object>() }, { versionField: 'v' });
    expect(await getIssues(named.check('x', { schemaVersion: 9 }))).toBeUndefined();
  });

  describe('with versions', () => {
    const v1 = z.object({ name: z.string() });
    const v2 = z.object({ title: z.string() });
    const v3 = z.object({ title: z.string(), price: z.number() });
    const contract = defineEvents({
      x: firstVersion(v1)
        .next(v2, ({ name }) => ({ title: name }))
        .next(v3, (old) => ({ ...old, price: 0 })),
    });

    it('upcasts every version to the newest', async () => {
      const newest = { title: 'opera', price: 0 };
      expect(await contract.read('x', { name: 'opera' })).toEqual(newest);
      expect(await contract.read('x', { name: 'opera', schemaVersion: 1 })).toEqual(newest);
      expect(await contract.read('x', { title: 'opera', schemaVersion: 2 })).toEqual(newest);
      expect(await contract.read('x', { title: 'opera', price: 3, schemaVersion: 3 })).toEqual({ ...newest, price: 3 });
    });

    it.each([0, '2', 1.5, null, -1, {}])('rejects the version %j', async (schemaVersion) => {
      expect(await getIssues(contract.read('x', { name: 'opera', schemaVersion }))).toEqual(['schemaVersion']);
    });

    it.each([[[1, 2]], ['text'], [null], [4]])('rejects the non-object %j', async (data) => {
      expect(await getIssues(contract.read('x', data))).toEqual(['']);
    });

    it('leaves a newer version to a process that supports it', async () => {
      await expect(contract.read('x', { schemaVersion: 4 })).rejects.toMatchObject({
        code: 'STAN_NEWER_EVENT_VERSION',
        received: 4,
        newest: 3,
        retryable: true,
      });
    });

    it('keeps the error that an upcast throws, and rejects an invalid upcast result', async () => {
      const thrown = new Error('no title');
      const failing = defineEvents({
        x: firstVersion(v1).next(v2, () => {
          throw thrown;
        }),
      });
      await expect(failing.read('x', { name: 'opera' })).rejects.toMatchObject({
        code: 'STAN_INVALID_PAYLOAD',
        cause: thrown,
        version: 2,
      });
      const wrong = defineEvents({ x: firstVersion(v1).next(v2, () => ({ title: 5 }) as never) });
      expect(await getIssues(wrong.read('x', { name: 'opera' }))).toEqual(['title']);
    });
  });

  it('rejects an invalid definition immediately', () => {
    class Bare {
      readonly id = 1;
    }
    const cases: (() => unknown)[] = [
      () => defineEvents({ x: Bare }),
      () => defineEvents({}),
      () => defineEvents({ 'no spaces': payload<object>() }),
      () => defineEvents({ 'ticket.*': payload<object>() }),
      () => defineEvents({ x: 'string' as never }),
      () => defineEvents({ x: payload<object>() }, { versionField: '' }),
      () => defineEvents({ x: payload<object>() }, { versionField: '__proto__' }),
      () => defineEvents({ x: firstVersion(payload<object>()).next(payload<object>(), undefined as never) }),
    ];
    for (const define of cases)
      expect(define).toThrow(expect.objectContaining({ code: 'STAN_INVALID_OPTION', owner: 'defineEvents' }));
  });

  it('suggests the closest subject for an unknown one', async () => {
    const shop = defineEvents({ 'order:created': payload<object>(), 'ticket:created': payload<object>() });
    const some = shop.pick('order:created');
    expect(some.subjects).toEqual(['order:created']);
    await expect(some.check('order:create' as never, {} as never)).rejects.toMatchObject({
      code: 'STAN_SUBJECT_NOT_IN_CONTRACT',
      nearest: 'order:created',
    });
    expect(() => shop.pick('order:creates' as never)).toThrow(/did you mean "order:created"/);
    expect(() => shop.EventPattern('toString' as never)).toThrow(/not a subject/);
  });

  it('keeps at most 20 issues, and truncates long ones', async () => {
    const item = z.object({ n: z.number({ error: 'x'.repeat(1_000) }) });
    const contract = defineEvents({ x: z.array(item) });
    const error = await contract
      .check('x', Array.from({ length: 50 }, () => ({ n: 'a' })) as never)
      .catch((e: unknown) => e);
    const { issues } = error as { issues: { message: string }[] };
    expect(issues).toHaveLength(20);
    expect(issues[0]?.message.length).toBeLessThan(310);
  });

  it('treats a schema that throws as a validation failure', async () => {
    const throwing = {
      '~standard': {
        version: 1,
        vendor: 'own',
        validate: () => {
          throw new Error('broken');
        },
      },
    } as const;
    const rejecting = {
      '~standard': { version: 1, vendor: 'own', validate: () => Promise.reject(new Error('broken')) },
    } as const;
    for (const schema of [throwing, rejecting])
      await expect(defineEvents({ x: schema as never }).check('x', {} as never)).rejects.toMatchObject({
        code: 'STAN_INVALID_PAYLOAD',
        issues: [{ message: expect.stringContaining('broken') as string }],
      });
  });

  it('validates nothing if it only declares types', () => {
    expect(Object.keys(declareEvents<{ x: 1 }>())).toEqual(['EventPattern']);
    const standard = { version: 1, vendor: 'own', validate: (value: unknown) => ({ value }) } as const;
    const schemaClass = Object.assign(
      function Schema() {
        return undefined;
      },
      { '~standard': standard },
    );
    expect(defineEvents({ x: schemaClass })).toBeInstanceOf(EventContract);
  });

  it('validates integers as the class declares', async () => {
    class Counted {
      @IsInt()
      readonly count!: number;
    }
    expect(await getIssues(defineEvents({ x: Counted }).check('x', { count: 1.5 }))).toEqual(['count']);
  });
});
