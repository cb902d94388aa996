// @module-tag slow
import {
  BadGatewayException,
  BadRequestException,
  Catch,
  Controller,
  Inject,
  NotFoundException,
  Scope,
  UseFilters,
  ValidationPipe,
} from '@nestjs/common';
import type { ArgumentsHost, ExceptionFilter } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import { BaseRpcExceptionFilter, MessagePattern, RpcException } from '@nestjs/microservices';
import type { RequestContext } from '@nestjs/microservices';
import { IsEmail } from 'class-validator';
import { NonRetriableException } from 'nestjs-stan';
import type { StanRequestContext } from 'nestjs-stan';
import { concat, EMPTY, interval, of, Subject, takeUntil, throwError } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createResponder, internalError } from '../../support/requests.js';
import type { Respond } from '../../support/requests.js';
import { eventually } from '../../support/wait.js';

class NewUser {
  @IsEmail()
  readonly email!: string;
}

const validate: Respond = (data) => new ValidationPipe().transform(data, { type: 'body', metatype: NewUser });

const throwing = (exception: unknown) => () => {
  throw exception;
};

/** As in docs/guide/configuration.md. */
@Catch()
class CatchAll {
  catch(exception: unknown, host: ArgumentsHost) {
    if (host.getType() === 'rpc') return new BaseRpcExceptionFilter().catch(exception, host);
    throw new TypeError('status is not a function');
  }
}

contract(
  'failures of requests',
  (t) => {
    async function start(respond: Respond, filter?: ExceptionFilter) {
      const subject = fresh('price');
      const decorators = filter === undefined ? [] : [UseFilters(filter)];
      const controllers = [createResponder(subject, respond, { decorators })];
      const { log } = await t.app({ controllers, server: { answerRequests: true } });
      const client = await t.client();
      const lines = (wanted: string) => log.filter(({ level }) => level === wanted).map(({ text }) => text);
      return { subject, client, lines, ask: (data: unknown = {}) => client.sendAsync(subject, data) };
    }

    it('name their subject, and stay plain objects', async () => {
      const { ask, subject } = await start(throwing(new RpcException('unknown seat')));
      const error: unknown = await ask().catch((thrown: unknown) => thrown);
      expect(error).toStrictEqual({ status: 'error', message: 'unknown seat' });
      expect(error).toHaveProperty('subject', subject);
    });

    it('reach a second caller only in an RpcException, and otherwise the log names both subjects', async () => {
      const inner = await start(throwing(new RpcException('unknown seat')));
      const silent = await start(() => inner.ask());
      await expect(silent.ask()).rejects.toEqual(internalError);
      expect(silent.lines('error')).toEqual([expect.stringMatching(`${silent.subject}.*${inner.subject}`)]);
      const passing = await start(() =>
        inner.ask().catch((error: unknown) => Promise.reject(new RpcException(error as object))),
      );
      await expect(passing.ask()).rejects.toEqual({ status: 'error', message: 'unknown seat' });
    });

    describe.each([
      ['without a filter', undefined],
      ["with the manual's catch-all filter", new CatchAll()],
    ])('%s', (_, filter) => {
      it('logs each error that the caller gets as "Internal server error" once, with handler and subject', async () => {
        const cases: Record<string, Respond> = {
          'email must be an email': validate,
          'no such seat': throwing(new NotFoundException('no such seat')),
          'seat is empty': throwing(new RpcException(new BadGatewayException(['seat is empty']))),
          'too big': throwing(new RpcException(new BadRequestException({ message: 'too big', seat: 1n }))),
          'query failed; caused by Error: timeout': throwing(
            new Error('query failed', { cause: new Error('timeout') }),
          ),
          '{"code":7}': throwing({ code: 7 }),
          'in a stream': () =>
            concat(
              of(1),
              throwError(() => new NotFoundException('in a stream')),
            ),
        };
        const { ask, lines, subject } = await start(
          (key: string, context) => cases[key]?.({} as never, context),
          filter,
        );
        for (const key of Object.keys(cases)) await expect(ask(key)).rejects.toEqual(internalError);
        expect(lines('error')).toEqual(
          Object.keys(cases).map((key) =>
            expect.stringContaining(`Responder.respond failed: ${key} (request to "${subject}")`),
          ),
        );
      });

      it('passes a 404 in an RpcException to the caller, and logs nothing', async () => {
        const { ask, lines } = await start(throwing(new RpcException(new NotFoundException('no seat'))), filter);
        await expect(ask()).rejects.toMatchObject({ status: 404, message: 'no seat', response: { statusCode: 404 } });
        expect(lines('error')).toEqual([]);
      });

      it('passes an RpcException to the caller, and logs nothing', async () => {
        const { ask, lines } = await start(
          (error: unknown) => Promise.reject(new RpcException(error as object)),
          filter,
        );
        await expect(ask('sold out')).rejects.toEqual({ status: 'error', message: 'sold out' });
        await expect(ask({ code: 404 })).rejects.toEqual({ code: 404 });
        expect(lines('error')).toEqual([]);
      });
    });

    describe('exception filters', () => {
      it("fail an event with its own error if they are the manual's catch-all", async () => {
        const [subject, error, onError] = [fresh('order'), new NonRetriableException('no such order'), vi.fn()];
        const controllers = [listenerFor(subject, {}, throwing(error), [UseFilters(new CatchAll())])];
        await t.app({ controllers, onServer: (server) => server.on('handlerError', onError) });
        await (await t.client()).emitAsync(subject, 1);
        await eventually(() => expect(onError).toHaveBeenCalledWith(expect.objectContaining({ error })));
      });

      it('can pass a validation error on to the caller, as in the guide', async () => {
        const filter = { catch: (exception: BadRequestException) => throwError(() => exception.getResponse()) };
        const { ask, lines } = await start(validate, filter);
        await expect(ask()).rejects.toMatchObject({ statusCode: 400, message: ['email must be an email'] });
        expect(lines('error')).toEqual([]);
      });

      it.each([
        ['throws', throwing(new TypeError('no status')), /email.*then an exception filter failed with no status/],
        ['hides it', () => throwError(() => internalError), /email must be an email/],
      ])('leave the original error in the log if one %s', async (_, handle, expected) => {
        const { ask, lines } = await start(validate, { catch: handle });
        await expect(ask()).rejects.toEqual(internalError);
        expect(lines('error')).toEqual([expect.stringMatching(expected)]);
      });

      it.each([
        ['EMPTY', () => EMPTY],
        ['a promise of nothing', () => Promise.resolve()],
        ['an observable of nothing', () => of(undefined)],
      ])('fail the request by returning %s', async (_, handle) => {
        const { ask, lines } = await start(validate, { catch: handle });
        await expect(ask()).rejects.toEqual(internalError);
        expect(lines('error')).toEqual([expect.stringMatching(/email must be an email/)]);
      });

      it('can reply with a fallback, which is no failure', async () => {
        const { ask, lines } = await start(validate, { catch: () => of('fallback') });
        expect(await ask()).toBe('fallback');
        expect(lines('error')).toEqual([]);
      });

      it('can override the reply to an unknown error', async () => {
        class OwnReply extends BaseRpcExceptionFilter {
          override handleUnknownError() {
            return throwError(() => 'try later');
          }
        }
        const { ask } = await start(validate, new OwnReply());
        await expect(ask()).rejects.toBe('try later');
      });
    });

    describe('data that JSON cannot carry', () => {
      const values = { 'a Map': new Map([[1, 2]]), 'an Error': new Error('x'), 'a function': () => 1 };

      it('fails the request if it is the whole reply', async () => {
        const { ask, lines } = await start((key: keyof typeof values) => values[key]);
        for (const key of Object.keys(values)) await expect(ask(key)).rejects.toEqual(internalError);
        expect(lines('error')).toEqual(
          Object.keys(values).map((key) => expect.stringMatching(`the reply cannot be serialized: .*${key}`)),
        );
      });

      it('is not sent if it is the whole request', async () => {
        const handler = vi.fn();
        const { ask } = await start(handler);
        for (const value of [...Object.values(values), Promise.resolve(1)])
          await expect(ask(value)).rejects.toMatchObject({ code: 'STAN_SERIALIZATION_FAILED' });
        expect(handler).not.toHaveBeenCalled();
      });

      it('is refused with its path if it is a property', async () => {
        const { ask, lines } = await start(() => ({ seats: new Set([1]), none: {} }));
        await expect(ask({ tags: new Map() })).rejects.toThrow(/request cannot be serialized: "tags"/);
        await expect(ask({})).rejects.toEqual(internalError);
        expect(lines('error')).toEqual([expect.stringContaining('the reply cannot be serialized: "seats"')]);
      });

      it('does not fail an error reply', async () => {
        const { ask } = await start(throwing(new RpcException({ code: 'sold out', seats: new Set([1]), left: NaN })));
        await expect(ask()).rejects.toEqual({ code: 'sold out', seats: {}, left: null });
      });
    });

    describe('sendAsync()', () => {
      it.each([
        ['serializeResponse', () => 1],
        ['serializeError', throwing(new RpcException('sold out'))],
      ])('rejects with the error that %s() throws', async (hook, respond) => {
        const [{ subject }, error] = [await start(respond), new NotFoundException()];
        const client = Object.assign(await t.client({ replyHooks: true }), { [hook]: throwing(error) });
        await expect(client.sendAsync(subject, {})).rejects.toBe(error);
      });

      it('resolves with the value, the last value of an observable, or undefined', async () => {
        const results = [0, null, undefined, EMPTY, of(1, 2)];
        const { ask } = await start((index: number) => results[index]);
        expect(await Promise.all([...results.keys()].map(ask))).toEqual([0, null, undefined, undefined, 2]);
      });

      it('times out although an endless observable keeps replying', async () => {
        const stop = new Subject<void>();
        const { client, subject } = await start((isEndless: boolean) => isEndless && interval(5).pipe(takeUntil(stop)));
        await client.sendAsync(subject, false);
        await expect(client.sendAsync(subject, true, { timeoutMs: 100 })).rejects.toThrow('timed out after 100 ms');
        stop.next();
      });

      it('rejects instead of throwing for an illegal argument', async () => {
        const client = await t.client();
        await expect(client.sendAsync('a b')).rejects.toMatchObject({ code: 'STAN_INVALID_SUBJECT' });
        await expect(client.sendAsync('a', 1, { timeout: 1 } as never)).rejects.toThrow('sendAsync()');
      });
    });

    it("gives the manual's tenant provider the header of a request, in any case", async () => {
      const subject = fresh('price');
      @Controller({ scope: Scope.REQUEST })
      class Scoped {
        constructor(@Inject(REQUEST) private readonly request: RequestContext<unknown, StanRequestContext>) {}

        @MessagePattern(subject)
        get(): unknown {
          return this.request.getContext().getHeader('tenant');
        }
      }
      await t.app({ controllers: [Scoped], server: { answerRequests: true } });
      const client = await t.client();
      const replies = [{ tenant: 'blue' }, new Map([['Tenant', 'red']]), undefined].map((headers) =>
        client.sendAsync(subject, 1, { headers }),
      );
      expect(await Promise.all(replies)).toEqual(['blue', 'red', undefined]);
    });
  },
  { clock: 'real' },
);
