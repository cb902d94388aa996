// @module-tag slow
/* eslint-disable @typescript-eslint/no-extraneous-class -- modules without members */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventPattern, Payload, Transport } from '@nestjs/microservices';
import { Ajv } from 'ajv';
import { Type } from 'class-transformer';
import { IsNumber, IsOptional, IsString, IsUUID, Min, ValidateNested } from 'class-validator';
import * as fc from 'fast-check';
import {
  defineEvents,
  durableQueue,
  EventContract,
  firstVersion,
  payload,
  StanEventPattern,
  StanModule,
} from 'nestjs-stan';
import { createAsyncApiDocument, findBreakingChanges } from 'nestjs-stan/asyncapi';
import type { AsyncApiDocument, JsonSchema } from 'nestjs-stan/asyncapi';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import oldZod from 'zod/v3';
import { checkInclusion } from '../../../lib/asyncapi/schema-inclusion.js';
import { validateAsyncApi as validate } from '../../support/asyncapi.js';

class Seat {
  @IsString()
  readonly row!: string;
}
class TicketV1 {
  @IsUUID()
  readonly id!: string;
}
class Ticket extends TicketV1 {
  @IsNumber()
  @Min(0)
  readonly price!: number;

  @IsOptional()
  @IsUUID()
  readonly orderId: string | null = null;

  @ValidateNested()
  @Type(() => Seat)
  readonly seat!: Seat;
}

interface Category {
  readonly name: string;
  readonly below: readonly Category[];
}
const category: z.ZodType<Category> = z.lazy(() => z.object({ name: z.string(), below: z.array(category) }));

const shop = defineEvents({
  'ticket:created': firstVersion(TicketV1).next(Ticket, (old) => ({
    ...old,
    price: 0,
    orderId: null,
    seat: { row: '' },
  })),
  'ticket.created': z.object({ id: z.string() }),
  'category:added': category,
  'order:cancelled': payload<{ readonly id: string }>(),
});

@Controller()
class Listener {
  @shop.EventPattern('ticket:created', { queueGroup: 'orders' })
  created(@Payload() _ticket: Ticket): void {
    // never called
  }

  @shop.EventPattern('ticket.created')
  other(): void {
    // never called
  }

  @StanEventPattern('plain:event')
  plain(): void {
    // has no contract
  }
}

@Module({
  imports: [
    StanModule.registerAsync({
      contract: shop.pick('ticket:created', 'category:added', 'order:cancelled'),
      useFactory: () => {
        throw new Error('a document starts nothing');
      },
    }),
  ],
  controllers: [Listener],
})
class AppModule {}

const describeApp = async (module: unknown = AppModule): Promise<AsyncApiDocument> => {
  const app = await NestFactory.createApplicationContext(module as never, { preview: true, logger: false });
  return createAsyncApiDocument(app, { info: { title: 'shop', version: '1.0.0' }, defaults: durableQueue('shop') });
};

const moduleWith = (contract: object) => {
  class ContractModule {}
  Module({ imports: [StanModule.registerAsync({ contract: contract as typeof shop, useFactory: () => ({}) })] })(
    ContractModule,
  );
  return ContractModule;
};

const refsIn = (value: unknown): string[] =>
  [...JSON.stringify(value).matchAll(/"\$ref":"([^"]+)"/g)].map(([, ref = '']) => ref);
const at = (document: unknown, ref: string): unknown =>
  ref
    .slice(2)
    .split('/')
    .reduce<unknown>((node, part) => (node as Record<string, unknown>)[part], document);

describe('a generated AsyncAPI document', () => {
  it('is valid AsyncAPI 3.0.0, has no dangling references, and is deterministic', async () => {
    const document = await describeApp();
    expect(validate(document) ? [] : validate.errors).toEqual([]);
    for (const ref of refsIn(document)) expect(at(document, ref)).toBeDefined();
    expect(JSON.stringify(await describeApp())).toBe(JSON.stringify(document));
  });

  it('has one channel per subject, receives all versions and sends the newest', async () => {
    const { channels, operations, components } = await describeApp();
    expect(
      Object.values(channels)
        .map(({ address }) => address)
        .sort(),
    ).toEqual([...['category:added', 'order:cancelled', 'plain:event', 'ticket.created', 'ticket:created']]);
    const received = operations['receive.Listener.created.ticket.created'];
    expect(received?.messages).toHaveLength(2);
    expect(received?.bindings).toEqual({ nats: { queue: 'orders' } });
    expect(operations['receive.Listener.other.ticket.created']?.bindings).toEqual({ nats: { queue: 'shop' } });
    expect(operations['send.default.ticket.created']?.messages).toHaveLength(1);
    expect(Object.values(components.messages).map((message) => message['x-schema-version'])).toContain(2);
  });

  it('derives the queue group from the service name unless one is set', async () => {
    const listQueues = async (imported: DynamicModule) => {
      class ServiceModule {}
      Module({ imports: [imported], controllers: [Listener] })(ServiceModule);
      const app = await NestFactory.createApplicationContext(ServiceModule, { preview: true, logger: false });
      const { operations } = await createAsyncApiDocument(app, { info: { title: 'shop', version: '1.0.0' } });
      return ['created.ticket.created', 'plain.plain.event'].map(
        (name) => operations[`receive.Listener.${name}`]?.bindings?.nats.queue,
      );
    };
    const service = 'mails';
    expect(await listQueues(StanModule.forRoot({ service }))).toEqual(['orders', 'mails']);
    expect(await listQueues(StanModule.forRootAsync({ service, useFactory: () => ({}) }))).toEqual(['orders', 'mails']);
    const subscription = durableQueue('old-name');
    expect(await listQueues(StanModule.forRoot({ service, subscription }))).toEqual(['orders', 'old-name']);
  });

  it('allows null for @IsOptional() properties, and describes nested classes', async () => {
    const { components } = await describeApp();
    const schema = components.schemas['ticket.created.v2'] as { properties: Record<string, JsonSchema> };
    const document = { components, $ref: '#/components/schemas/ticket.created.v2' };
    const check = new Ajv({ strict: false, validateFormats: false }).compile(document);
    const event = { id: 'x', price: 1, orderId: null, schemaVersion: 2 };
    expect(check({ ...event, seat: { row: 'A' } })).toBe(true);
    expect(check({ ...event, seat: { row: 4 } })).toBe(false);
    expect(Object.keys(schema.properties)).toEqual(expect.arrayContaining(['id', 'orderId', 'price', 'seat']));
  });

  it('describes classes with the same name separately, including nested ones', async () => {
    const makeEvent = (property: string) => {
      class Place {}
      IsString()(Place.prototype, property);
      class Created {}
      ValidateNested()(Created.prototype, 'place');
      Type(() => Place)(Created.prototype, 'place');
      return Created;
    };
    const { components } = await describeApp(
      moduleWith(defineEvents({ 'ticket.created': makeEvent('seat'), 'order.created': makeEvent('street') })),
    );
    const check = (name: string) =>
      new Ajv({ strict: false }).compile({ components, $ref: `#/components/schemas/${name}` });
    const [ticket, order] = [check('ticket.created.v1'), check('order.created.v1')];
    expect([ticket({ place: { seat: 'A' } }), ticket({ place: { street: 'A' } })]).toEqual([true, false]);
    expect([order({ place: { seat: 'A' } }), order({ place: { street: 'A' } })]).toEqual([false, true]);
  });

  it.each<[string, z.ZodType<object>]>([
    ['strict', z.strictObject({ id: z.string() })],
    ['limited to additional strings', z.object({ id: z.string() }).catchall(z.string())],
    ['a union', z.union([z.strictObject({ id: z.string() }), z.strictObject({ key: z.string() })])],
  ])('allows the published version property when the schema is %s', async (_what, schema) => {
    const events = defineEvents({ 'ticket.created': firstVersion(schema).next(schema, (old) => old) });
    const { components } = await describeApp(moduleWith(events));
    const check = new Ajv({ strict: false }).compile({ components, $ref: '#/components/schemas/ticket.created.v2' });
    const published: unknown = await events.toWire('ticket.created', { id: 'a' });
    expect([published, check(published)]).toEqual([{ id: 'a', schemaVersion: 2 }, true]);
    expect(check({ id: 'a', schemaVersion: 3 })).toBe(false);
  });

  it('includes the events of a client whose contract comes from another copy of this package', async () => {
    vi.resetModules();
    const other = await import('../../../lib/index.js');
    expect(other.EventContract).not.toBe(EventContract);
    class OtherModule {}
    const contract = other.defineEvents({ 'order:placed': z.object({ id: z.string() }) });
    Module({ imports: [other.StanModule.registerAsync({ contract, useFactory: () => ({}) })] })(OtherModule);
    expect(Object.keys((await describeApp(OtherModule)).operations)).toEqual(['send.default.order.placed']);
  });

  it('can be generated for an app that uses a different copy of Nest', async () => {
    const app = await NestFactory.createApplicationContext(AppModule, { preview: true, logger: false });
    const onOtherNest = Object.create(app, {
      get: {
        value: () => {
          throw new Error('Nest could not find ModulesContainer element');
        },
      },
    }) as typeof app;
    const document = await createAsyncApiDocument(onOtherNest, { info: { title: 'shop', version: '1.0.0' } });
    expect(Object.keys(document.channels)).toHaveLength(5);
  });

  it('lists each subject matching a wildcard handler, or a parameterized address without a contract', async () => {
    const shop = defineEvents({
      'orders.de.created': z.string(),
      'orders.fr.created': z.string(),
      'orders.paid': z.string(),
    });
    @Controller()
    class Listener {
      @shop.EventPattern('orders.*.created')
      created() {}
      @StanEventPattern('orders.*.sent.>')
      sent() {}
    }
    @Module({ controllers: [Listener] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { preview: true, logger: false });
    const document = await createAsyncApiDocument(app, { info: { title: 'Shop', version: '1.0.0' } });
    expect(validate(document), JSON.stringify(validate.errors)).toBe(true);
    expect(Object.values(document.channels).map(({ address }) => address)).toEqual([
      ...['orders.de.created', 'orders.fr.created', 'orders.{token2}.sent.{rest}'],
    ]);
    expect(Object.keys(document.channels)).toContain('orders.token2.sent.rest');
  });

  it('leaves out the handlers of other transports', async () => {
    @Controller()
    class Mixed {
      @EventPattern('for:kafka', Transport.KAFKA)
      kafka(): void {
        // another server's
      }

      @EventPattern('for:any')
      any(): void {
        // every server's
      }

      @StanEventPattern('for:reports', {}, Symbol('reports'))
      reports(): void {
        // one of several STAN servers
      }
    }
    class MixedModule {}
    Module({ controllers: [Mixed] })(MixedModule);
    const { channels } = await describeApp(MixedModule);
    expect(Object.keys(channels)).toEqual(['for.any', 'for.reports']);
  });

  it('rejects a subject with a brace, and a schema that cannot be serialized', async () => {
    const braces = defineEvents({ 'a{b}': payload<object>() });
    class Braces {
      handle(): void {
        // never called
      }
    }
    braces.EventPattern('a{b}')(
      Braces.prototype,
      'handle',
      Object.getOwnPropertyDescriptor(Braces.prototype, 'handle') ?? {},
    );
    Controller()(Braces);
    class BraceModule {}
    Module({ controllers: [Braces] })(BraceModule);
    await expect(describeApp(BraceModule)).rejects.toMatchObject({ code: 'STAN_ASYNCAPI_FAILED' });

    class DateModule {}
    const dates = defineEvents({ d: z.object({ at: z.date() }) });
    Module({ imports: [StanModule.register({ clusterId: 'c', clientId: 'd', contract: dates })] })(DateModule);
    await expect(describeApp(DateModule)).rejects.toThrow(/"d".*Date/);

    class OldZodModule {}
    const old = defineEvents({ o: oldZod.object({ id: oldZod.string() }) });
    Module({ imports: [StanModule.register({ clusterId: 'c', clientId: 'o', contract: old })] })(OldZodModule);
    await expect(describeApp(OldZodModule)).rejects.toThrow(/"o".*use zod 4\.2 or later/);
  });
});

const wrapInDocument = (schema: JsonSchema) => ({ schema, document: { components: { messages: {}, schemas: {} } } });
const object = (properties: Record<string, JsonSchema>, required = Object.keys(properties)) => ({
  type: 'object',
  properties,
  required,
});

describe('schema compatibility', () => {
  // Old schema, new schema, and whether old payloads match the new schema (receive) and the reverse (send).
  it.each<[string, JsonSchema, JsonSchema, boolean, boolean]>([
    ['no change', object({ a: { type: 'string' } }), object({ a: { type: 'string', description: 'x' } }), true, true],
    ['a new optional property', object({}), object({ a: { type: 'string' } }, []), true, true],
    ['a new required property', object({}), object({ a: { type: 'string' } }), false, true],
    ['a property that becomes optional', object({ a: true }), object({ a: true }, []), true, false],
    ['a changed type', object({ a: { type: 'number' } }), object({ a: { type: 'string' } }), false, false],
    ['integer to number', { type: 'integer' }, { type: 'number' }, true, false],
    ['null becomes allowed', { type: 'string' }, { anyOf: [{ type: 'string' }, { type: 'null' }] }, true, false],
    ['null becomes allowed through a type list', { type: 'string' }, { type: ['string', 'null'] }, true, false],
    ['an added enum value', { enum: ['a'] }, { enum: ['a', 'b'] }, true, false],
    ['enum to string', { enum: ['a', 'b'] }, { type: 'string' }, true, false],
    ['a higher minimum', { type: 'number', minimum: 1 }, { type: 'number', minimum: 2 }, false, true],
    ['a shorter maximum length', { type: 'string', maxLength: 9 }, { type: 'string', maxLength: 8 }, false, true],
    ['a new pattern', { type: 'string' }, { type: 'string', pattern: '^a' }, false, true],
    [
      'changed array items',
      { type: 'array', items: { type: 'string' } },
      { type: 'array', items: { type: 'number' } },
      false,
      false,
    ],
    ['any value to a specific type', true, { type: 'object' }, false, true],
    [
      'additional properties become forbidden',
      object({ a: true, b: true }),
      { ...object({ a: true }), additionalProperties: false },
      false,
      false,
    ],
    ['an unsupported keyword', { type: 'string' }, { type: 'string', not: { const: 'a' } }, false, true],
    [
      'a changed example',
      { type: 'string', example: 'a' },
      { type: 'string', example: 'b', 'x-owner': 'us' },
      true,
      true,
    ],
    ['a changed nested description', { not: { const: 'a', title: 'b' } }, { not: { const: 'a' } }, true, true],
    ['a changed constant', { const: { title: 'a' } }, { const: { title: 'b' } }, false, false],
  ])('%s', (_what, older, newer, forward, backward) => {
    expect(checkInclusion(wrapInDocument(older), wrapInDocument(newer)).length === 0).toBe(forward);
    expect(checkInclusion(wrapInDocument(newer), wrapInDocument(older)).length === 0).toBe(backward);
  });

  it('is never reported when one schema rejects a value that the other accepts', async () => {
    const ajv = new Ajv({ strict: false, validateSchema: false, addUsedSchema: false });
    const leaf = fc.oneof(
      ...[fc.constant({ type: 'string' }), fc.constant({ type: 'integer' }), fc.constant({ type: 'null' })],
      fc.integer({ min: -3, max: 3 }).map((minimum) => ({ type: 'number', minimum })),
      fc.subarray(['a', 'b', 'c'], { minLength: 1 }).map((values) => ({ enum: values })),
    );
    const schemas = fc.oneof(
      leaf,
      fc.tuple(leaf, leaf).map((anyOf) => ({ anyOf })),
      fc
        .tuple(leaf, leaf, fc.subarray(['x', 'y']))
        .map(([x, y, required]) => ({ type: 'object', properties: { x, y }, required })),
    );
    const values = fc.oneof(
      fc.constantFrom('a', 'b', 'c', 'd', null, -4, -3, 0, 1.5, 3),
      fc.record({ x: fc.constantFrom('a', 1, null), y: fc.constantFrom('b', -3.5, null) }, { requiredKeys: [] }),
    );
    await fc.assert(
      fc.property(schemas, schemas, fc.array(values, { minLength: 20, maxLength: 20 }), (narrow, wide, samples) => {
        fc.pre(checkInclusion(wrapInDocument(narrow), wrapInDocument(wide)).length === 0);
        const [isNarrow, isWide] = [ajv.compile(narrow), ajv.compile(wide)];
        for (const sample of samples) if (isNarrow(sample)) expect(isWide(sample)).toBe(true);
      }),
      { numRuns: 100 },
    );
  });
});

describe('changes between two documents', () => {
  const documentFor = async (events: unknown, received: boolean): Promise<AsyncApiDocument> => {
    const contract = events as typeof shop;
    class Handlers {
      handle(): void {
        // never called
      }
    }
    const descriptor = Object.getOwnPropertyDescriptor(Handlers.prototype, 'handle') ?? {};
    if (received) contract.EventPattern('ticket:created')(Handlers.prototype, 'handle', descriptor);
    Controller()(Handlers);
    class Changed {}
    const imports = received ? [] : [StanModule.register({ clusterId: 'c', clientId: 'd', contract })];
    Module({ imports, controllers: received ? [Handlers] : [] })(Changed);
    return describeApp(Changed);
  };
  const v1 = z.object({ id: z.string() });
  const v2 = z.object({ id: z.string(), price: z.number() });

  it('a new version with an upcast is compatible for publishers and breaking for receivers', async () => {
    const older = defineEvents({ 'ticket:created': v1 });
    const newer = defineEvents({ 'ticket:created': firstVersion(v1).next(v2, (old) => ({ ...old, price: 0 })) });
    expect(findBreakingChanges(await documentFor(older, true), await documentFor(newer, true))).toEqual([]);
    const narrowed = defineEvents({ 'ticket:created': v2 });
    expect(findBreakingChanges(await documentFor(older, true), await documentFor(narrowed, true))).toMatchObject([
      { action: 'receive', subject: 'ticket:created', path: 'price', isNotice: false },
    ]);
    expect(findBreakingChanges(await documentFor(newer, false), await documentFor(older, false))).toMatchObject([
      { action: 'send', path: 'price', isNotice: false },
    ]);
  });

  it('the version number is not a breaking change, even against an older document that omits it', async () => {
    const next = (old: object) => old as never;
    const two = defineEvents({ 'ticket:created': firstVersion(v1).next(v1, next) });
    const three = defineEvents({ 'ticket:created': firstVersion(v1).next(v1, next).next(v1, next) });
    expect(findBreakingChanges(await documentFor(two, false), await documentFor(three, false))).toEqual([]);
    const document = await documentFor(two, true);
    const { schemas } = document.components;
    const [first, second] = ['ticket.created.v1', 'ticket.created.v2'].map((name) => schemas[name]);
    const valid = (schema: unknown, event: object) => new Ajv({ strict: false }).validate(schema as object, event);
    const published = await two.toWire('ticket:created', { id: 'a' });
    expect([valid(first, published), valid(second, published)]).toEqual([false, true]);
    expect([valid(first, { id: 'a' }), valid(second, { id: 'a' })]).toEqual([true, false]);
    const bare = { type: 'object', properties: { id: { type: 'string' } }, required: ['id'] };
    const components = { ...document.components, schemas: { ...schemas, 'ticket.created.v2': bare } };
    expect(findBreakingChanges({ ...document, components }, document)).toEqual([]);
  });

  it('a subject that is no longer sent is breaking, and one that is no longer received is a notice', async () => {
    const events = defineEvents({ 'ticket:created': v1 });
    const none = defineEvents({ 'other:event': v1 });
    const nothing = await documentFor(none, false);
    expect(findBreakingChanges(await documentFor(events, false), nothing)).toMatchObject([
      { action: 'send', isNotice: false },
    ]);
    expect(findBreakingChanges(await documentFor(events, true), nothing)).toMatchObject([
      { action: 'receive', isNotice: true },
    ]);
  });

  describe('an AsyncAPI document from another tool', () => {
    /** A document with one received event, with the given parts overridden. */
    const documentWith = (parts: object): AsyncApiDocument =>
      JSON.parse(
        JSON.stringify({
          asyncapi: '3.0.0',
          channels: {
            orders: { address: 'orders', messages: { placed: { $ref: '#/components/messages/placed' } } },
          },
          operations: {
            onPlaced: {
              action: 'receive',
              channel: { $ref: '#/channels/orders' },
              messages: [{ $ref: '#/channels/orders/messages/placed' }],
            },
          },
          components: { messages: { placed: { payload: { type: 'object' } } }, schemas: {} },
          ...parts,
        }),
      ) as AsyncApiDocument;
    const operationWith = (parts: object) => ({
      operations: { onPlaced: { ...documentWith({}).operations['onPlaced'], ...parts } },
    });

    it('is compared like a generated one', () => {
      expect(findBreakingChanges(documentWith({}), documentWith({}))).toEqual([]);
    });

    const placed = { payload: { type: 'object', properties: { id: { type: 'string' } }, required: ['id'] } };
    const written = { components: { messages: { placed }, schemas: {} } };
    const { channels, operations } = documentWith({});
    it.each<[string, object]>([
      [
        'an operation that covers all messages of its channel',
        { ...written, ...operationWith({ messages: undefined }) },
      ],
      [
        'a message defined inline in its channel',
        { components: undefined, channels: { orders: { address: 'orders', messages: { placed } } } },
      ],
      [
        'a payload that refers to a part of another schema',
        {
          components: {
            messages: { placed: { payload: { $ref: '#/components/schemas/all/properties/placed' } } },
            schemas: { all: { properties: { placed: placed.payload } } },
          },
        },
      ],
      [
        'channels and operations under components',
        {
          channels: { orders: { $ref: '#/components/channels/orders' } },
          operations: { onPlaced: { $ref: '#/components/operations/onPlaced' } },
          components: { ...written.components, channels, operations },
        },
      ],
    ])('may have %s', (_what, parts) => {
      const document = documentWith(parts);
      expect(findBreakingChanges(document, document)).toEqual([]);
      const stricter = { payload: { ...placed.payload, required: ['id', 'price'] } };
      const newer = documentWith({ components: { messages: { placed: stricter }, schemas: {} } });
      expect(findBreakingChanges(document, newer)).toMatchObject([{ subject: 'orders', path: 'price' }]);
    });

    const withPayload = (payload: object, schemas = {}) =>
      documentWith({ components: { messages: { placed: { payload, 'x-schema-version': 2 } }, schemas } });

    it('may gain its version field in each branch of a union, behind references', () => {
      const branch = { type: 'object', properties: { v: { const: 2 } }, required: ['v'] };
      const newer = withPayload({ anyOf: [{ $ref: '#/components/schemas/branch' }] }, { branch });
      expect(findBreakingChanges(withPayload({ type: 'object' }), newer)).toEqual([]);
    });

    it('reports a new required property although a nested one of its name looks like the version field', () => {
      const properties = { box: { type: 'object', properties: { size: { const: 2 } } } };
      const [older, newer] = [[], ['size']].map((required) => withPayload({ type: 'object', properties, required }));
      expect(findBreakingChanges(older, newer)).toMatchObject([{ path: 'size', reason: 'is now required' }]);
    });

    it('is rejected if it refers to another file', () => {
      const document = documentWith({ channels: { orders: { $ref: 'channels.yaml#/orders' } } });
      expect(() => findBreakingChanges(document, document)).toThrow(/another file: bundle the document into one first/);
    });

    it.each([
      ['no operations', { operations: null }, /the document, "operations": an object is expected, got null/],
      [
        'an operation that is null',
        { operations: { onPlaced: null } },
        /operations, "onPlaced": an object is expected/,
      ],
      [
        'an operation without a channel',
        operationWith({ channel: null }),
        /onPlaced\.channel: a \$ref is expected, got null/,
      ],
      ['messages that are not a list', operationWith({ messages: 5 }), /onPlaced\.messages: a list is expected, got 5/],
      [
        'a missing channel',
        operationWith({ channel: { $ref: '#/channels/constructor' } }),
        /onPlaced\.channel refers to "#\/channels\/constructor", which the document does not have/,
      ],
      [
        'a missing message',
        operationWith({ messages: [{ $ref: '#/channels/orders/messages/toString' }] }),
        /refers to "#\/channels\/orders\/messages\/toString", which the document does not have/,
      ],
      [
        'a message without a definition',
        { components: { messages: {}, schemas: {} } },
        /refers to "#\/components\/messages\/placed", which the document does not have/,
      ],
      ['no components', { components: undefined }, /the document, "components": an object is expected, got nothing/],
    ])('is rejected with the invalid part named: %s', (_, parts, message) => {
      const change = () => findBreakingChanges(documentWith(parts), documentWith({}));
      expect(change).toThrow(
        expect.objectContaining({
          code: 'STAN_ASYNCAPI_FAILED',
          message: expect.stringMatching(message) as string,
        }) as Error,
      );
    });

    it.each([[null], [5], [[null]], [{ $ref: '#/components/schemas/constructor' }]])(
      'reports the invalid schema %j as missing',
      (schema) => {
        const payload = { type: 'object', properties: { price: schema } };
        const older = documentWith({ components: { messages: { placed: { payload } }, schemas: {} } });
        const newer = documentWith({
          components: {
            messages: { placed: { payload: { type: 'object', properties: { price: { type: 'number' } } } } },
            schemas: {},
          },
        });
        expect(findBreakingChanges(older, newer)).toMatchObject([{ path: 'price', isNotice: false }]);
      },
    );
  });

  it('compares a property named __proto__ like any other', () => {
    const parse = (text: string) => JSON.parse(text) as JsonSchema;
    const narrow = parse('{"allOf":[{"properties":{"id":{}}},{"properties":{"__proto__":{"type":"number"}}}]}');
    const wide = parse('{"properties":{"__proto__":{"type":"string"}}}');
    const document = { components: { messages: {}, schemas: {} } };
    expect(checkInclusion({ schema: narrow, document }, { schema: wide, document })).toMatchObject([
      { path: '__proto__' },
    ]);
  });
});
