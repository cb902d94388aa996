// @module-tag slow
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ajv } from 'ajv';
import { Type } from 'class-transformer';
import * as v from 'class-validator';
import * as fc from 'fast-check';
import { defineEvents, firstVersion, StanModule } from 'nestjs-stan';
import { createAsyncApiDocument, findBreakingChanges } from 'nestjs-stan/asyncapi';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

enum Priority {
  Low,
  High,
}

class Seat {
  @v.IsString()
  row!: string;
}

const samples = [
  ...[undefined, null, true, 0, 1, -3, 12.5, [], ['a'], {}, { row: 'A' }, [{ row: 'A' }]],
  ...['', 'a', 'AB', 'äö', 'a+b', 'High', '1', '12', '-12.50', '.5', '1,5', 'true', '0xff', '#ffffff80', '::1', '🎫'],
  ...['2027-01-05', '2027-01-05T01:00:00Z', '2027-01-05T01:00', '2027-01-05T01:00:00.000+01:00', 'a@example.com'],
];

/** The type that the property is declared with, and its validator. */
const validators: Record<string, [unknown, ...PropertyDecorator[]]> = {
  IsNumber: [Number, v.IsNumber()],
  'IsInt and Min': [Number, v.IsInt(), v.Min(0)],
  IsBoolean: [Boolean, v.IsBoolean()],
  IsString: [String, v.IsString()],
  IsEmail: [String, v.IsEmail()],
  IsObject: [Object, v.IsObject()],
  IsEmpty: [Object, v.IsEmpty()],
  Allow: [Object, v.Allow()],
  'a numeric IsEnum': [Number, v.IsEnum(Priority)],
  'IsIn with null': [Object, v.IsIn(['a', 1, null])],
  'IsNotIn with null': [Object, v.IsNotIn(['a', null])],
  IsDateString: [String, v.IsDateString()],
  IsISO8601: [String, v.IsISO8601()],
  IsNumberString: [String, v.IsNumberString()],
  'IsNumberString with a locale': [String, v.IsNumberString({ locale: 'de-DE' })],
  IsBooleanString: [String, v.IsBooleanString()],
  'IsAlpha with a locale': [String, v.IsAlpha('de-DE')],
  'IsAlphanumeric with a locale': [String, v.IsAlphanumeric('de-DE')],
  IsHexColor: [String, v.IsHexColor()],
  IsHexadecimal: [String, v.IsHexadecimal()],
  IsSurrogatePair: [String, v.IsSurrogatePair()],
  IsIP: [String, v.IsIP()],
  IsDecimal: [String, v.IsDecimal()],
  Contains: [String, v.Contains('a+')],
  NotContains: [String, v.NotContains('.')],
  'Matches with a flag': [String, v.Matches(/^[a-z]+$/i)],
  'a list of strings': [Array, v.IsArray(), v.IsString({ each: true })],
  'a list with a validator that the converter lacks': [Array, v.IsArray(), v.IsLocale({ each: true })],
  'a nested class': [Seat, v.IsObject(), v.ValidateNested(), Type(() => Seat)],
  'a nested class with each': [Seat, v.IsObject(), v.ValidateNested({ each: true }), Type(() => Seat)],
  'a nested list whose type is a union': [Object, v.IsArray(), v.ValidateNested(), Type(() => Seat)],
  'a nested list without each': [Array, v.IsArray(), v.ValidateNested(), Type(() => Seat)],
};

const modifiers: Record<string, PropertyDecorator[]> = {
  none: [],
  IsNotEmpty: [v.IsNotEmpty()],
  IsDefined: [v.IsDefined()],
  IsOptional: [v.IsOptional()],
  ValidateIf: [v.ValidateIf((_, value) => value !== null)],
};

describe("a contract's document", () => {
  it.for(Object.keys(validators))('accepts what a class with %s accepts', async (name) => {
    const [declared, ...decorators] = validators[name]!;
    let accepted = 0;
    const property = fc.property(
      fc.constantFrom(...Object.keys(modifiers)),
      fc.boolean(),
      fc.array(fc.oneof(fc.jsonValue({ maxDepth: 1 }), fc.string()), { maxLength: 10 }),
      async (modifier, isFirst, values) => {
        const both = [modifiers[modifier]!, decorators];
        const type = createClass(declared, (isFirst ? both : both.toReversed()).flat());
        const isValid = await compileDocument(type);
        for (const value of [...samples, ...values]) {
          const data = JSON.parse(JSON.stringify({ value }));
          const instance = Object.assign(new type(), { value: name.includes('nested') ? toSeats(value) : data.value });
          if (v.validateSync(instance).length > 0) continue;
          accepted += 1;
          expect(isValid(data), JSON.stringify(data)).toBe(true);
        }
      },
    );
    await fc.assert(property, { numRuns: 8 });
    expect(accepted).toBeGreaterThan(0);
  });

  it('accepts a payload without a property that has an initializer, or only @ValidateNested()', async () => {
    class Order {
      @v.IsString() id!: string;
      @v.IsInt() quantity = 1;
      @v.ValidateNested() @Type(() => Seat) seat?: Seat;
    }
    const isValid = await compileDocument(Order);
    expect([isValid({ id: 'a' }), isValid({})]).toEqual([true, false]);
  });

  it('describes a nested class whose constructor needs an argument', async () => {
    class Money {
      @v.IsInt() cents: number;
      constructor({ cents }: { cents: number }) {
        this.cents = cents;
      }
    }
    const isValid = await compileDocument(createClass(Money, [v.ValidateNested()]));
    expect([isValid({ value: { cents: 5 } }), isValid({ value: {} })]).toEqual([true, false]);
  });

  it('accepts a Date as JSON has it, also if formats are not checked', async () => {
    const isValid = await compileDocument(createClass(Date, [v.IsDate(), Type(() => Date)]));
    expect([isValid({ value: new Date(0).toJSON() }), isValid({ value: true })]).toEqual([true, false]);
  });

  it('accepts the JSON of a Date, or milliseconds, for z.coerce.date()', async () => {
    const isValid = await compileDocument(z.object({ value: z.coerce.date() }));
    expect([new Date(0).toJSON(), 0, {}].map((value) => isValid({ value }))).toEqual([true, true, false]);
  });

  it('accepts each class that a @Type() chooses by the payload', async () => {
    class Table {
      @v.IsInt() size!: number;
    }
    const choose = Type((options) => (options?.object['kind'] === 'seat' ? Seat : Table));
    const isValid = await compileDocument(createClass(Object, [v.ValidateNested(), choose]));
    expect([isValid({ kind: 'seat', value: { row: 'A' } }), isValid({ value: { size: 2 } })]).toEqual([true, true]);
  });

  const category = z.strictObject({
    name: z.string(),
    get children() {
      return z.array(category);
    },
  });
  const { tree } = fc.letrec((tie) => ({
    tree: fc.record(
      {
        name: fc.string(),
        children: fc.oneof({ maxDepth: 3 }, fc.constant([]), fc.array(tie('tree'), { maxLength: 2 })),
      },
      { noNullPrototype: true },
    ),
  }));

  it.for([
    ['a recursive schema', category],
    ['a union with a recursive schema', z.union([category, z.strictObject({ id: z.string() })])],
  ] as const)('needs the version only at the top of %s', async ([, schema]) => {
    const versions = firstVersion(z.object({ name: z.string() })).next(schema, (old) => ({ ...old, children: [] }));
    const isValid = await compileDocument(versions, 2);
    const property = fc.property(tree, (data: object) => {
      expect([isValid({ ...data, schemaVersion: 2 }), isValid(data)]).toEqual([true, false]);
    });
    await fc.assert(property, { numRuns: 30 });
  });
});

describe('findBreakingChanges()', () => {
  it('reports a number that has become a string beside @IsNotEmpty()', async () => {
    const older = await createDocument(createClass(Number, [v.IsNumber(), v.IsNotEmpty()]));
    const newer = await createDocument(createClass(String, [v.IsString(), v.IsNotEmpty()]));
    expect(findBreakingChanges(older, newer)).toMatchObject([{ path: 'value', isNotice: false }]);
  });

  it('reports a longer @MinLength() below @IsNotEmpty()', async () => {
    const older = await createDocument(createClass(String, [v.MinLength(3), v.IsNotEmpty()]));
    const newer = await createDocument(createClass(String, [v.MinLength(8), v.IsNotEmpty()]));
    expect(findBreakingChanges(newer, older)).toMatchObject([{ path: 'value', isNotice: false }]);
  });

  it.for([
    ['the payload', { $ref: './order.json' }],
    ['a property', { properties: { order: { $ref: './order.json' } } }],
    ['a component', { $ref: '#/components/schemas/order' }],
  ] as const)('advises bundling if %s refers to another file', ([, payload]) => {
    const document = {
      asyncapi: '3.0.0',
      channels: { placed: { messages: { order: { payload, 'x-schema-version': 1 } } } },
      operations: { placed: { action: 'receive', channel: { $ref: '#/channels/placed' } } },
      components: { schemas: { order: { $ref: './order.json' } } },
    };
    expect(() => findBreakingChanges(document, document)).toThrow(/another file: bundle/);
  });
});

/** Creates a class with one property, `value`. */
function createClass(declared: unknown, decorators: PropertyDecorator[]) {
  class Event {
    declare value: unknown;
  }
  Reflect.defineMetadata('design:type', declared, Event.prototype, 'value');
  for (const decorate of decorators) decorate(Event.prototype, 'value');
  return Event;
}

function toSeats(value: unknown): unknown {
  const toSeat = (item: unknown) =>
    typeof item === 'object' && item !== null ? Object.assign(new Seat(), item) : item;
  return Array.isArray(value) ? value.map(toSeat) : toSeat(value);
}

async function createDocument(event) {
  const contract = defineEvents({ event });
  @Module({ imports: [StanModule.register({ clusterId: 'shop', clientId: 'orders', contract })] })
  class AppModule {}
  return createAsyncApiDocument(await NestFactory.create(AppModule, { preview: true, logger: false }), {
    info: { title: 'Shop', version: '1' },
  });
}

async function compileDocument(event, version = 1) {
  const { components } = await createDocument(event);
  const ajv = new Ajv({ strict: false, validateFormats: false, validateSchema: false });
  return ajv.compile({ components, $ref: `#/components/schemas/event.v${version}` });
}
