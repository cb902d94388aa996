import { Module } from '@nestjs/common';
import { Type } from 'class-transformer';
import { IsDate } from 'class-validator';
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
  ['a synchronous refinement', withDate.refine(() => true), dated],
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
  await publish(z.any().refine(validate), [{ id: 1 }, ...Array.from({ length: 29 }, () => dated)]);
  expect(validate).toHaveBeenCalledTimes(30 + 19);
});

it('stops observing a zod schema after 1,000 payloads, and then no longer runs it on the JSON', async () => {
  const validate = vi.fn(() => true);
  const contract = defineEvents({ placed: z.any().refine(validate) });
  for (let count = 0; count < 1_000; count += 1) await contract.read('placed', { id: 1 });
  const { client, getWarnings } = await start({ contract });
  await client.emitAsync('placed', dated);
  await getWarnings();
  expect(validate).toHaveBeenCalledTimes(1_001);
});

it.each(['request', 'reply'])('warns the sender of a %s whose JSON violates the contract', async (part) => {
  const requests = defineRequests({ ask: { [part]: withDate } });
  const responder = createResponder('ask', () => dated, { contract: requests as never });
  const { client, getWarnings } = await start({ requests }, [responder]);
  await expect(client.sendAsync('ask', dated)).rejects.toMatchObject({ issues: [{ path: 'at' }] });
  expect(await getWarnings()).toEqual([expect.stringMatching(new RegExp(`${part} for "ask".*\\(at: `))]);
});

type Refinement = (at: Date) => Promise<boolean>;

// On the JSON both refinements would reject, and zod would leave one of the rejections unhandled.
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
