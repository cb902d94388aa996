// @module-tag slow
import { Module } from '@nestjs/common';
import { Type } from 'class-transformer';
import { IsDate, ValidateBy } from 'class-validator';
import { ClientStan, defineEvents, defineRequests, StanModule } from 'nestjs-stan';
import type { PayloadSchema, StanClientOptions } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import * as v from 'valibot';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import * as mini from 'zod/mini';
import { z as z3 } from 'zod/v3';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { createResponder } from '../../../support/requests.js';
import { collectingLogger } from '../../../support/stan-app.js';
import { nextTurn } from '../../../support/wait.js';

class WithoutType {
  @IsDate()
  at!: unknown;
}

class WithType {
  @IsDate()
  @Type(() => Date)
  at!: Date;
}

const dated = { at: new Date(0) };
const withDate = z.object({ at: z.date() });
const recursive = z.object({
  at: z.date().min(0),
  get parent() {
    return recursive.optional();
  },
});

async function start(options: Partial<StanClientOptions>, controllers: NonNullable<Controllers> = []) {
  @Module({ imports: [StanModule.forRoot({ service: 'shop', answerRequests: true, ...options })], controllers })
  class Shop {}
  const logger = collectingLogger();
  const harness = await StanTestHarness.start({ module: Shop, logger });
  cleanUpAfterTest(() => harness.close());
  const getWarnings = async () => {
    await nextTurn();
    return logger.lines.filter(({ level }) => level === 'warn').map(({ text }) => text);
  };
  return { client: harness.get(ClientStan), getWarnings };
}

type Controllers = Parameters<typeof Module>[0]['controllers'];

async function publish(schema: PayloadSchema, payloads: readonly unknown[], options: Partial<StanClientOptions> = {}) {
  const { client, getWarnings } = await start({ contract: defineEvents({ placed: schema }), ...options });
  await Promise.all(payloads.map((payload) => client.emitAsync('placed', payload)));
  return getWarnings();
}

it.each([
  ['z.date()', withDate, dated],
  ['zod/mini', mini.object({ at: mini.date() }), dated],
  ['a recursive schema with built-in checks', recursive, dated],
  ['a synchronous schema', v.object({ at: v.date() }), dated],
  ['@IsDate() without @Type()', WithoutType, dated],
  ['a document whose JSON lacks a property', z.object({ at: z.number() }), { at: 1, toJSON: () => ({ _at: 1 }) }],
])('publishes, and warns once with the field, if only the JSON violates the contract (%s)', async (_, schema, data) => {
  expect(await publish(schema, [data, data])).toEqual([expect.stringMatching(/"placed".*\(at: /)]);
});

it.each([
  ['z.coerce.date()', z.object({ at: z.coerce.date() })],
  ['@Type(() => Date)', WithType],
])('does not warn about a date with %s', async (_, schema) => {
  expect(await publish(schema, [dated])).toEqual([]);
});

it('does not warn if a custom serializer writes the payload', async () => {
  expect(await publish(withDate, [dated], { serializer: { serialize: ({ data }) => JSON.stringify(data) } })).toEqual(
    [],
  );
});

it('validates plain data once, and other data twice only in the first 20 payloads', async () => {
  const validate = vi.fn(() => true);
  await publish(v.custom(validate), [{ id: 1 }, ...Array.from({ length: 29 }, () => dated)]);
  expect(validate).toHaveBeenCalledTimes(30 + 19);
});

it.each([
  ['refine()', (lookUp) => z.string().refine(lookUp)],
  ['superRefine()', (lookUp) => z.string().superRefine(lookUp)],
  ['check()', (lookUp) => z.string().check(lookUp)],
  ['transform()', (lookUp) => z.string().transform(lookUp)],
  ['preprocess()', (lookUp) => z.preprocess(lookUp, z.any())],
  ['custom()', (lookUp) => z.custom(lookUp)],
  ['codec()', (lookUp) => z.codec(z.string(), z.any(), { decode: lookUp, encode: String })],
  ['lazy()', (lookUp) => z.lazy(() => z.string().refine(lookUp))],
])("does not run a function in zod's %s that only the JSON would reach", async (_, createSchema) => {
  const lookUp = vi.fn(() => Promise.resolve(true));
  expect(await publish(z.object({ at: z.union([z.date(), createSchema(lookUp)]) }), [dated])).toEqual([]);
  expect(lookUp).not.toHaveBeenCalled();
});

it.each([true, false])(
  'runs only built-in constraints on the JSON, beside a custom one with async: %s',
  async (async) => {
    const validate = vi.fn(() => Promise.resolve(true));
    class Booking {
      @IsDate()
      @ValidateBy({ name: 'isAvailable', async, validator: { validate } })
      at!: unknown;
    }
    expect(await publish(Booking, [dated])).toEqual([expect.stringMatching(/at must be a Date/)]);
    expect(validate).toHaveBeenCalledOnce();
  },
);

it.each(['request', 'reply'])('warns the sender of a %s whose JSON violates the contract', async (part) => {
  const requests = defineRequests({ ask: { [part]: withDate } });
  const responder = createResponder('ask', () => dated, { contract: requests as never });
  const { client, getWarnings } = await start({ requests }, [responder]);
  await expect(client.sendAsync('ask', dated)).rejects.toMatchObject({ issues: [{ path: 'at' }] });
  expect(await getWarnings()).toEqual([expect.stringMatching(new RegExp(`${part} for "ask".*\\(at: `))]);
});

type Refinement = (at: Date) => Promise<boolean>;

// On the JSON both refinements would reject, and zod would leave one of the rejections unhandled. One rejection is
// enough for that if an earlier refinement of the same value is still pending.
describe.each<[string, (check: Refinement) => PayloadSchema]>([
  ['zod', (check) => z.object({ at: z.custom<Date>().refine(check).refine(check) })],
  [
    'zod, at the root',
    (check) =>
      z
        .custom<typeof dated>()
        .refine(({ at }) => check(at))
        .refine(({ at }) => check(at)),
  ],
  ['zod/mini', (check) => mini.object({ at: mini.custom<Date>().check(mini.refine(check), mini.refine(check)) })],
  ['zod 3', (check) => z3.object({ at: z3.custom<Date>().refine(check).refine(check) })],
  ['valibot', (check) => v.objectAsync({ at: v.pipeAsync(v.any(), v.checkAsync(check), v.checkAsync(check)) })],
])('an asynchronous schema (%s)', (_, createSchema) => {
  const createRefinement = () => vi.fn<Refinement>(async (at) => Promise.resolve(at.getTime() === 0));

  it('does not run on the JSON of an event', async () => {
    const check = createRefinement();
    expect(await publish(createSchema(check), [dated])).toEqual([]);
    expect(check.mock.calls).toEqual([[dated.at], [dated.at]]);
  });

  it.each(['request', 'reply'])('does not run on the JSON of a %s in its sender', async (part) => {
    const check = createRefinement();
    const requests = defineRequests({ ask: { [part]: createSchema(check) } });
    const responder = createResponder('ask', () => dated, part === 'reply' ? { contract: requests as never } : {});
    const { client, getWarnings } = await start(part === 'request' ? { requests } : {}, [responder]);
    await client.sendAsync('ask', dated);
    expect(await getWarnings()).toEqual([]);
    expect(check.mock.calls).toEqual([[dated.at], [dated.at]]);
  });
});
