// @module-tag slow
// @module-tag gate-on-stan
import { ClassSerializerInterceptor, Controller, UseFilters, UseInterceptors } from '@nestjs/common';
import { MessagePattern, NatsRecordBuilder, Payload, RpcException } from '@nestjs/microservices';
import { instanceToPlain, Transform } from 'class-transformer';
import { IsInt, IsString } from 'class-validator';
import {
  ClientStan,
  defineEvents,
  defineRequests,
  firstVersion,
  InvalidReplyError,
  InvalidRequestError,
  payload,
} from 'nestjs-stan';
import type { RequestDefinition } from 'nestjs-stan';
import { concat, EMPTY, map, of, throwError } from 'rxjs';
import * as v from 'valibot';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { collectReplies, createResponder, internalError } from '../../support/requests.js';
import type { Respond } from '../../support/requests.js';
import { latch } from '../../support/wait.js';

class Query {
  @IsString()
  readonly seat!: string;
}

const price = { request: z.object({ seat: z.string() }), reply: z.object({ cents: z.number() }) };
const seat = { seat: 'A1' };
const server = { answerRequests: true };

const getError = (reply: Promise<unknown>) => reply.then(expect.unreachable, (error: unknown) => error);

contract(
  'contracts of requests',
  (t) => {
    /** `sides` are those that have the contract. */
    async function start(definition: RequestDefinition, respond: Respond, sides = 'both', filter?: object) {
      const subject = fresh('price');
      const requests = defineRequests({ [subject]: definition });
      const controller = createResponder(subject, respond, {
        contract: sides === 'caller' ? undefined : requests,
        decorators: filter === undefined ? [] : [UseFilters(filter as never)],
      });
      const { log } = await t.app({ controllers: [controller], server });
      const client = await t.client(sides === 'service' ? {} : { requests });
      const errors = () => log.filter(({ level }) => level === 'error').map(({ text }) => text);
      return { subject, client, errors, ask: (data?: unknown) => client.sendAsync(subject, data) };
    }

    describe.each(['caller', 'service'])('in the %s alone', (side) => {
      it.each([
        ['zod', price.request],
        ['valibot', v.object({ seat: v.string() })],
        ['a class', Query],
      ])('reject an invalid request with the field, and run no handler (%s)', async (_, request) => {
        const handler = vi.fn(() => ({ cents: 1 }));
        const { ask, subject, errors } = await start({ ...price, request }, handler, side);
        const error = await getError(ask({ seat: 7 }));
        expect(error).toBeInstanceOf(InvalidRequestError);
        expect(error).toMatchObject({ subject, issues: [{ path: 'seat' }] });
        expect(await ask(new NatsRecordBuilder(seat).build())).toEqual({ cents: 1 });
        expect(handler).toHaveBeenCalledOnce();
        expect(errors()).toEqual([]);
      });

      it('reject an invalid or missing reply, which the service logs if it finds it', async () => {
        const { ask, errors } = await start(price, ({ seat }: Query) => (seat ? { cents: '1' } : undefined), side);
        const error = await getError(ask(seat));
        expect(error).toBeInstanceOf(InvalidReplyError);
        expect(error).toMatchObject({ issues: [{ path: 'cents' }] });
        expect(errors()).toEqual(side === 'service' ? [expect.stringMatching(/Responder.respond failed.*cents/)] : []);
        await expect(ask({ seat: '' })).rejects.toBeInstanceOf(InvalidReplyError);
      });

      it.each([
        ['an invalid value', of({ cents: '3' }, { cents: 4 }), { code: 'STAN_INVALID_REPLY' }],
        ['an error', throwError(() => new RpcException('sold out')), { message: 'sold out' }],
      ])('emit the valid values of a stream in order, and then fail for %s', async (_, rest, error) => {
        const { client, subject } = await start(price, () => concat(of({ cents: 1 }, { cents: 2 }), rest), side);
        const values: unknown[] = [];
        await expect(client.send(subject, seat).forEach((value) => values.push(value))).rejects.toMatchObject(error);
        expect(values).toEqual([{ cents: 1 }, { cents: 2 }]);
      });
    });

    it("give each receiver the output of its schema, and send the sender's value", async () => {
      const date = z.string().transform((text) => new Date(text));
      const { ask } = await start({ request: date, reply: date }, (day: Date) => `${day.getUTCFullYear() + 1}-01-01`);
      expect(await ask('2030-06-01')).toEqual(new Date('2031-01-01'));
    });

    it('allow a request without a payload and without a reply', async () => {
      const handler = vi.fn();
      const { ask } = await start({}, handler);
      expect(await ask()).toBeUndefined();
      expect(handler).toHaveBeenCalledOnce();
    });

    it('allow an empty stream for send(), but not for sendAsync()', async () => {
      const { client, subject, ask } = await start(price, () => EMPTY);
      expect(await collectReplies(client.send(subject, seat))).toEqual([]);
      await expect(ask(seat)).rejects.toBeInstanceOf(InvalidReplyError);
    });

    it('treat a validator that throws in the service as an internal error', async () => {
      const request = z.unknown().refine(() => Promise.reject(new Error('password=secret')));
      const { ask, errors } = await start({ request }, () => undefined, 'service');
      await expect(ask(1)).rejects.toEqual(internalError);
      expect(errors()).toEqual([expect.stringContaining('password=secret')]);
    });

    it('name the interceptors in the log if a reply that has passed through them is invalid', async () => {
      const subject = fresh('price');
      const requests = defineRequests({ [subject]: price });
      const wrap = UseInterceptors({ intercept: (_, next) => next.handle().pipe(map((data) => ({ data }))) });
      const controller = createResponder(subject, () => ({ cents: 1 }), { contract: requests, decorators: [wrap] });
      const { log } = await t.app({ controllers: [controller], server });
      const error = await getError((await t.client({ requests })).sendAsync(subject, seat));
      expect(error).toMatchObject({ code: 'STAN_INVALID_REPLY', message: expect.not.stringContaining('interceptor') });
      expect(log.map(({ text }) => text)).toContainEqual(expect.stringMatching(/cents.*interceptors.*'rpc'/));

      const { ask, errors } = await start(price, () => of({}));
      await expect(ask(seat)).rejects.toBeInstanceOf(InvalidReplyError);
      expect(errors()).toEqual([expect.not.stringContaining('interceptor')]);
    });

    describe.each([
      ['ClassSerializerInterceptor', ClassSerializerInterceptor],
      ["the app's own", { intercept: (_, next) => next.handle().pipe(map((data) => instanceToPlain(data))) }],
    ])('with an interceptor that runs a @Transform (%s)', (_, interceptor) => {
      async function send(toClassOnly: boolean, respond: (create: (amount: number) => object) => unknown) {
        class Price {
          @Transform(({ value }) => Math.round(value * 100), { toClassOnly }) @IsInt() amount!: number;
        }
        const subject = fresh('price');
        const requests = defineRequests({ [subject]: { reply: Price } });
        const create = (amount: number) => Object.assign(new Price(), { amount });
        const decorators = [UseInterceptors(interceptor)];
        const controller = createResponder(subject, () => respond(create), { contract: requests, decorators });
        await t.app({ controllers: [controller], server });
        return collectReplies((await t.client({ requests })).send(subject, {}));
      }

      it.each([
        ['a reply', (create) => create(19.99)],
        ['a value of a stream', (create) => of(create(19.99), create(1999))],
      ])('refuse %s that the caller would convert again', async (_kind, respond) => {
        await expect(send(false, respond)).rejects.toMatchObject({
          issues: [{ path: 'amount', message: expect.stringContaining('toClassOnly') }],
        });
      });

      it('convert each value once if the transform has toClassOnly', async () => {
        const replies = await send(true, (create) => of(create(19.99), create(5)));
        expect(replies).toMatchObject([{ amount: 1999 }, { amount: 500 }]);
      });
    });

    it('log the original error if a filter gives no reply', async () => {
      const respond = () => Promise.reject(new Error('the database is down'));
      const { ask, errors } = await start(price, respond, 'both', { catch: () => Promise.resolve() });
      await expect(ask(seat)).rejects.toEqual(internalError);
      expect(errors()).toEqual([expect.stringContaining('the database is down')]);
    });

    it("do not report the error of a handler's own request as that of its caller", async () => {
      const nested = new InvalidRequestError('stock.get', [{ path: 'id', message: 'is missing' }]);
      const { code, subject, issues } = nested;
      const respond = ({ seat }: Query) => Promise.reject(seat ? nested : new RpcException({ code, subject, issues }));
      const filter = { catch: (error: unknown) => (error === nested ? throwError(() => error) : undefined) };
      const { ask } = await start(price, respond, 'both', filter);
      await expect(ask(seat)).rejects.toEqual(internalError);
      expect(await getError(ask({ seat: '' }))).toStrictEqual({ code, subject, issues });
    });

    it('never send a request whose validation outlasts its timeout', async () => {
      const [mayFinish, handler] = [latch(), vi.fn()];
      const request = z.unknown().refine(() => mayFinish.promise.then(() => true));
      const { client, subject, ask } = await start({ request }, handler, 'caller');
      await expect(client.sendAsync(subject, 1, { timeoutMs: 20 })).rejects.toThrow('validation took more than 20 ms');
      mayFinish.open();
      await ask(2);
      expect(handler.mock.calls.map(([data]) => data)).toEqual([2]);
    });

    it('let a closing client finish a request that is being validated', async () => {
      const { client, ask } = await start(price, () => ({ cents: 1 }));
      expect(await Promise.all([ask(seat), client.close()])).toEqual([{ cents: 1 }, undefined]);
    });

    it('leave other subjects unchecked, also beside a contract of events', async () => {
      const subject = fresh('echo');
      await t.app({ controllers: [createResponder(subject, (data) => data)], server });
      const client = await t.client({
        contract: defineEvents({ [subject]: z.string() }),
        requests: [defineRequests({ 'price.get': price }), defineRequests({ 'stock.get': price })],
      });
      expect(await client.sendAsync(subject, 7)).toBe(7);
      await expect(client.sendAsync('stock.get', 7)).rejects.toBeInstanceOf(InvalidRequestError);
    });

    describe('mistakes', () => {
      const prices = defineRequests({ 'price.get': price, 'price.list': price });

      it.each([
        ['a bare schema', price.request, '{ request, reply }'],
        ['a bare type', payload(), '{ request, reply }'],
        ['an unknown key', { request: Query, response: Query }, '{ request, reply }'],
        ['an undefined schema', { request: undefined }, 'a.request'],
        ['versions', { reply: firstVersion(Query) }, 'a.reply'],
      ])('are rejected in a definition: %s', (_, definition, expected) => {
        expect(() => defineRequests({ a: definition as never })).toThrow(expected);
      });

      it('are rejected in subjects and options', () => {
        const create = (requests: unknown) => new ClientStan({ clusterId: 'c', clientId: 'd', requests } as never);
        expect(() => defineRequests({})).toThrow('at least one subject');
        expect(() => defineRequests({ 'price.*': price })).toThrow('wildcard');
        expect(() => prices.pick('price.gte' as never)).toThrow('price.get, price.list');
        expect(() => createResponder('price.gte', vi.fn(), { contract: prices })).toThrow('price.get, price.list');
        expect(() => createResponder('price.get', vi.fn(), { contract: prices, extras: { qeue: 'a' } })).toThrow(
          'queue',
        );
        expect(() => create(defineEvents({ a: Query }))).toThrow('defineRequests()');
        expect(() => create([prices, defineRequests({ 'price.get': price })])).toThrow('each subject once');
      });

      it('are rejected if a method has a second pattern, which Nest would drop', async () => {
        const decorators = [prices.MessagePattern('price.list') as MethodDecorator];
        expect(() => createResponder('price.get', vi.fn(), { decorators })).toThrow('Nest keeps only one');
        @Controller()
        class Stacked {
          @MessagePattern('price.other')
          @prices.MessagePattern('price.get')
          get(@Payload() _: Query) {
            return { cents: 1 };
          }
        }
        await expect(t.app({ controllers: [Stacked], server })).rejects.toThrow('"price.get" alone');
      });
    });
  },
  { clock: 'real' },
);
