// @module-tag slow
import 'reflect-metadata';
import type { DynamicModule, Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IsString } from 'class-validator';
import { defineEvents, defineRequests, payload, StanModule } from 'nestjs-stan';
import type { RequestDefinition } from 'nestjs-stan';
import { createAsyncApiDocument, findBreakingChanges } from 'nestjs-stan/asyncapi';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { describeApp } from '../../../lib/asyncapi/create-document.js';
import { resolvePointer } from '../../../lib/asyncapi/json-schema.js';
import { validateAsyncApi } from '../../support/asyncapi.js';
import { createResponder } from '../../support/requests.js';
import { moduleOf } from '../../support/stan-app.js';

class Query {
  @IsString()
  readonly seat!: string;
}

const info = { title: 'prices', version: '1' };
const price = { request: z.object({ seat: z.string() }), reply: z.object({ cents: z.number() }) };

function preview(imports: DynamicModule[], controllers: Type[] = []) {
  return NestFactory.createApplicationContext(moduleOf({ imports, controllers }), { preview: true, logger: false });
}

/** The document of an app that both handles and sends `price.get`. */
async function describeBoth(definition: RequestDefinition) {
  const requests = defineRequests({ 'price.get': definition });
  const controllers = [
    createResponder('price.get', vi.fn(), { contract: requests }),
    createResponder('plain', vi.fn()),
  ];
  return describeApp(await preview([StanModule.forRoot({ service: 'prices', requests })], controllers), { info });
}

describe('requests in an AsyncAPI document', () => {
  it('are valid operations with a reply, for each handler and client with a contract', async () => {
    const { document, open } = await describeBoth({ ...price, request: Query });
    expect(validateAsyncApi(document), JSON.stringify(validateAsyncApi.errors)).toBe(true);
    const exchange = {
      channel: { $ref: '#/channels/price.get' },
      messages: [{ $ref: '#/channels/price.get/messages/price.get.request' }],
      reply: {
        channel: { $ref: '#/channels/inbox' },
        messages: [{ $ref: '#/channels/inbox/messages/price.get.reply' }],
      },
    };
    expect(document.operations).toEqual({
      'receive.Responder.respond.price.get': {
        ...exchange,
        action: 'receive',
        title: 'Responder.respond',
        bindings: { nats: { queue: 'prices' } },
      },
      'send.default.price.get': { ...exchange, action: 'send' },
    });
    const required = [exchange, exchange.reply].map(({ messages }) =>
      resolvePointer(document, `${messages[0]?.$ref}/payload/required`),
    );
    expect(required).toEqual([['seat'], ['cents']]);
    expect(open).toEqual([]);
  });

  it('count as not described if a part has only a type, but not if it is left out', async () => {
    const { open } = await describeBoth({ reply: payload<number>() });
    expect(new Set(open.map(({ reason }) => reason))).toEqual(new Set(['its reply has only a compile-time type']));
  });

  it('are found next to a factory, and in the option clients', async () => {
    const requests = defineRequests({ 'price.get': price });
    const contract = defineEvents({ inbox: Query });
    const app = await preview([
      StanModule.forRootAsync({ service: 'checkout', contract, requests, useFactory: vi.fn() }),
      StanModule.registerAsync({ name: 'eu', requests: [requests], useFactory: vi.fn() }),
    ]);
    const { operations, channels } = await createAsyncApiDocument(app, { info, clients: { own: requests } });
    expect(Object.keys(operations)).toEqual(
      ['default.inbox', 'default.price.get', 'eu.price.get', 'own.price.get'].map((name) => `send.${name}`),
    );
    expect(Object.values(channels).map(({ address }) => address)).toEqual(['inbox', '{inbox}', 'price.get']);
  });
});

describe('breaking changes of requests', () => {
  const added = { extra: z.string() };

  it.each([
    ['nothing changes', {}, []],
    ['the request gains a field', { request: price.request.extend(added) }, ['receive extra']],
    ['the request loses a field', { request: z.object({}) }, ['send seat']],
    ['the reply gains a field', { reply: price.reply.extend(added) }, ['send reply extra']],
    ['the reply loses a field', { reply: z.object({}) }, ['receive reply cents']],
  ])('name the side that breaks if %s', async (_, change, expected) => {
    const [older, newer] = [await describeBoth(price), await describeBoth({ ...price, ...change })];
    const changes = findBreakingChanges(older.document, newer.document);
    expect(changes.map(({ action, isReply, path }) => `${action} ${isReply ? 'reply ' : ''}${path}`)).toEqual(expected);
  });

  it('include a removed handler, even if its subject is now an event, and only mention a removed caller', async () => {
    const contract = defineEvents({ 'price.get': price.request });
    const newer = await createAsyncApiDocument(await preview([StanModule.forRoot({ service: 'a', contract })]), {
      info,
    });
    expect(findBreakingChanges((await describeBoth(price)).document, newer)).toMatchObject([
      { action: 'receive', isNotice: false },
      { action: 'send', isNotice: true },
    ]);
  });
});

describe('declared errors in an AsyncAPI document', () => {
  const errors = { NOT_FOUND: z.object({}), DECLINED: z.object({ reason: z.string() }) };

  it('are further messages of the reply, each with its own name', async () => {
    const { document, open } = await describeBoth({ errors: { 'a b': Query, 'a/b': Query, OPEN: payload<number>() } });
    expect(validateAsyncApi(document), JSON.stringify(validateAsyncApi.errors)).toBe(true);
    const refs = document.operations['send.default.price.get'].reply.messages.map(({ $ref }) => $ref);
    const read = (path: string) => refs.map((ref) => resolvePointer(document, `${ref}/${path}`));
    expect(read('x-error-code')).toEqual([undefined, 'OPEN', 'a b', 'a/b']);
    expect(read('payload/properties/code/const')).toEqual(read('x-error-code'));
    expect(read('payload/properties/data/required')).toEqual([undefined, undefined, ['seat'], ['seat']]);
    expect(open[0]?.reason).toBe('its error OPEN has only a compile-time type');
  });

  it.each([
    ['nothing changes', errors, []],
    ['a code is added', { ...errors, LOCKED: z.object({}) }, ['notice receive LOCKED ']],
    ['a code is removed', { DECLINED: errors.DECLINED }, ['breaking receive NOT_FOUND ', 'notice send NOT_FOUND ']],
    ['data loses a field', { ...errors, DECLINED: z.object({}) }, ['breaking receive DECLINED data.reason']],
    ['data gains a field', { ...errors, NOT_FOUND: z.object({ id: z.string() }) }, ['breaking send NOT_FOUND data.id']],
  ])('are compared by code if %s, also beside a reply without a schema', async (_, changed, expected) => {
    const [older, newer] = [await describeBoth({ errors }), await describeBoth({ errors: changed })];
    const lines = findBreakingChanges(older.document, newer.document).map(
      ({ isNotice, action, errorCode, path }) => `${isNotice ? 'notice' : 'breaking'} ${action} ${errorCode} ${path}`,
    );
    expect(lines).toEqual(expected);
  });
});
