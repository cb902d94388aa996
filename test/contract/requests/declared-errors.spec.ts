// @module-tag slow
// @module-tag gate-on-stan
import { Catch, UseFilters } from '@nestjs/common';
import type { ArgumentsHost } from '@nestjs/common';
import { BaseRpcExceptionFilter, RpcException } from '@nestjs/microservices';
import { SpanStatusCode } from '@opentelemetry/api';
import { Exclude } from 'class-transformer';
import { IsString } from 'class-validator';
import { DeclaredError, defineRequests, InvalidReplyError, payload } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { concat, of, throwError } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createResponder, internalError } from '../../support/requests.js';
import { recordTraces } from '../../support/trace-recorder.js';
import { eventually } from '../../support/wait.js';

class Limit {
  @IsString()
  readonly period!: string;
}

const errors = {
  NOT_FOUND: z.object({}),
  DECLINED: z.object({ reason: z.string() }),
  EXPIRED: z.object({ at: z.string().transform((text) => new Date(text)), canRenew: z.boolean().default(true) }),
  LIMIT: Limit,
  UNCHECKED: payload<unknown>(),
};
const reason = { reason: 'no funds' };
const other = defineRequests({ 'card.check': { errors } });

interface StartOptions {
  readonly sides?: string;
  readonly createFilter?: (create) => object;
  readonly telemetry?: ReturnType<typeof openTelemetry>;
}

const getError = (reply: Promise<unknown>) => reply.then(expect.unreachable, (error: unknown) => error);
const raise = (error: unknown) => {
  throw error;
};

contract('declared errors of requests', (t) => {
  /** `respond` gets the contract's `error()` for its subject. `sides` are those that have the contract. */
  async function start(respond, options: StartOptions = {}) {
    const { sides = 'both', createFilter, telemetry } = options;
    const subject = fresh('charge');
    const requests = defineRequests({ [subject]: { reply: payload<unknown>(), errors } });
    const create = (code, data) => requests.error(subject, code, data);
    const controller = createResponder(subject, () => respond(create, subject), {
      contract: sides === 'caller' ? undefined : requests,
      decorators: createFilter === undefined ? [] : [UseFilters(createFilter(create))],
    });
    const { log } = await t.app({ controllers: [controller], server: { answerRequests: true, telemetry } });
    const client = await t.client({ telemetry, ...(sides !== 'service' && { requests }) });
    const logged = () => log.filter(({ level }) => level === 'error').map(({ text }) => text);
    return { subject, requests, client, logged, ask: () => getError(client.sendAsync(subject)) };
  }

  it.each([
    ['throws', raise],
    ['rejects with', (error: Error) => Promise.reject(error)],
    ['returns', (error) => error],
    ['fails its observable with', (error) => throwError(() => error)],
    ['throws an RpcException around', (error) => raise(new RpcException(error))],
  ])('give the caller an Error, and log nothing, if the handler %s one', async (_, fail) => {
    const { ask, subject, requests, logged } = await start((create) => fail(create('DECLINED', reason)));
    const error = await ask();

    expect(error).toBeInstanceOf(DeclaredError);
    expect(error).toMatchObject({ subject, code: 'DECLINED', data: reason });
    expect([undefined, 'DECLINED', 'NOT_FOUND'].map((code) => requests.isError(error, subject, code))).toEqual([
      true,
      true,
      false,
    ]);
    expect(other.isError(error, 'card.check', 'DECLINED')).toBe(false);
    expect(logged()).toEqual([]);
  });

  it('follow the earlier values of a stream', async () => {
    const { client, subject } = await start((create) =>
      concat(
        of(1, 2),
        throwError(() => create('NOT_FOUND', {})),
      ),
    );
    const values: unknown[] = [];
    const error = await getError(client.send(subject).forEach((value) => values.push(value)));
    expect([values, error]).toEqual([[1, 2], expect.any(DeclaredError)]);
  });

  it('give the caller the output of the schema', async () => {
    const expired = await start((create) => raise(create('EXPIRED', { at: '2030-01-01' })));
    expect((await expired.ask()).data).toEqual({ at: new Date('2030-01-01'), canRenew: true });
    const limited = await start((create) => raise(create('LIMIT', { period: 'day' })));
    expect((await limited.ask()).data).toBeInstanceOf(Limit);
  });

  it('reach a caller without the contract as a plain object', async () => {
    const { ask, subject, requests } = await start((create) => raise(create('DECLINED', reason)), { sides: 'service' });
    const error = await ask();
    const message = expect.stringContaining('DECLINED');
    expect(error).toStrictEqual({ status: 'error', message, code: 'DECLINED', subject, data: reason });
    expect(requests.isError(error, subject)).toBe(false);
  });

  it.each([
    ['a wrong type', { reason: 7 }, 'reason'],
    ['an undeclared property', { ...reason, pin: 'secret' }, 'pin'],
  ])('are an invalid reply, which the service logs, if the data has %s', async (_, data, path) => {
    const { ask, logged } = await start((create) => raise(create('DECLINED', data)), { sides: 'service' });
    const error = await ask();
    expect(error).toBeInstanceOf(InvalidReplyError);
    expect(error).toMatchObject({ issues: [{ path }] });
    expect(JSON.stringify(error)).not.toContain('secret');
    expect(logged()).toEqual([expect.stringMatching(new RegExp(`${path}.*DECLINED`))]);
  });

  it('are an internal error if JSON cannot carry the data', async () => {
    const { ask, logged } = await start((create) => raise(create('UNCHECKED', { ids: new Set([1]) })));
    expect(await ask()).toEqual(internalError);
    expect(logged()).toHaveLength(1);
  });

  it('lack the excluded properties of an entity, as does the value of an RpcException', async () => {
    class User {
      id = 1;
      @Exclude() hash = 'secret';
    }
    const declared = await start((create) => raise(create('UNCHECKED', new User())));
    expect((await declared.ask()).data).toEqual({ id: 1 });
    const undeclared = await start(() => raise(new RpcException({ code: 'TAKEN', user: new User() })));
    expect(await undeclared.ask()).toEqual({ code: 'TAKEN', user: { id: 1 } });
  });

  describe('from a service without the contract', () => {
    const replyWith = async (create) =>
      (await start((_, subject) => raise(new RpcException(create(subject))), { sides: 'caller' })).ask();

    it('are validated by the caller', async () => {
      const withData = (data) => replyWith((subject) => ({ code: 'DECLINED', subject, data }));
      expect(await withData(reason)).toBeInstanceOf(DeclaredError);
      expect(await withData({})).toBeInstanceOf(InvalidReplyError);
    });

    it.each([
      ['an unknown code', (subject) => ({ code: 'constructor', subject, data: {} })],
      ['another subject', () => ({ code: 'NOT_FOUND', subject: 'card.check', data: {} })],
      ['no subject', () => ({ code: 'NOT_FOUND', message: 'no such card' })],
    ])('stay plain objects with %s', async (_, create) => {
      expect(Object.getPrototypeOf(await replyWith(create))).toBe(Object.prototype);
    });
  });

  it.each([
    ['is that of another subject with the same code', () => other.error('card.check', 'DECLINED', reason), 'both'],
    [
      'is that of another subject, in an RpcException',
      () => new RpcException(other.error('card.check', 'DECLINED', reason)),
      'both',
    ],
    ['comes from a handler without the contract', (create) => create('DECLINED', reason), 'caller'],
  ])('stay internal, and are logged without their data, if the error %s', async (_, getThrown, sides) => {
    const { ask, logged } = await start((create) => raise(getThrown(create)), { sides });
    expect(await ask()).toEqual(internalError);
    expect(logged()).toEqual([expect.stringMatching(/DECLINED.*does not declare this error/)]);
    expect(logged()[0]).not.toContain(reason.reason);
  });

  it('stay internal if they come from a nested request', async () => {
    const inner = await start((create) => raise(create('DECLINED', reason)));
    const outer = await start(() => inner.client.sendAsync(inner.subject));
    expect(await outer.ask()).toEqual(internalError);
    expect(outer.logged()).toEqual([expect.stringContaining(inner.subject)]);
  });

  it.each([
    ['thrown', raise],
    ['in an observable', (error) => throwError(() => error)],
    ['in an RpcException', (error) => raise(new RpcException(error))],
  ])('bypass a catch-all filter for HTTP when %s', async (_, fail) => {
    const onCatch = vi.fn();
    @Catch()
    class HttpFilter {
      catch(_exception: unknown, host: ArgumentsHost) {
        onCatch();
        host.switchToHttp().getResponse().status(500).json({});
      }
    }
    const createFilter = () => new HttpFilter();
    const { ask, logged } = await start((create) => fail(create('DECLINED', reason)), { createFilter });
    expect(await ask()).toBeInstanceOf(DeclaredError);
    expect([onCatch.mock.calls, logged()]).toEqual([[], []]);
  });

  it.each([
    ['throws', raise],
    ['returns in throwError()', (error) => throwError(() => error)],
    ['passes to the base filter', (error, host) => new BaseRpcExceptionFilter().catch(error, host)],
  ])('can be what a filter %s for another exception', async (_, fail) => {
    const createFilter = (create) => ({ catch: (_exception, host) => fail(create('NOT_FOUND', {}), host) });
    const { ask, logged } = await start(() => raise(new Error('no row')), { createFilter });
    expect(await ask()).toMatchObject({ name: 'DeclaredError', code: 'NOT_FOUND' });
    expect(logged()).toEqual([]);
  });

  it('mark no span as failed, unless they are internal', async () => {
    const traces = recordTraces();
    const telemetry = openTelemetry();
    const declared = await start((create) => raise(create('DECLINED', reason)), { telemetry });
    const internal = await start(() => raise(other.error('card.check', 'DECLINED', reason)), { telemetry });
    expect(await declared.ask()).toBeInstanceOf(DeclaredError);
    await internal.ask();
    await eventually(() => expect(traces.spans()).toHaveLength(4));

    const getSpans = ({ subject }) => [...traces.named(`send ${subject}`), ...traces.named(`process ${subject}`)];
    expect(getSpans(declared).map(({ status }) => status.code)).toEqual([SpanStatusCode.UNSET, SpanStatusCode.UNSET]);
    expect(getSpans(declared)[0].attributes).toMatchObject({ 'messaging.nats.error_code': 'DECLINED' });
    expect(getSpans(internal).map(({ status }) => status.code)).toEqual([SpanStatusCode.ERROR, SpanStatusCode.ERROR]);
  });
});

describe('a contract with errors', () => {
  it.each([
    ['a code of the transport', { STAN_NO_REPLY: z.object({}) }],
    ['an empty code', { '': z.object({}) }],
    ['a code without a schema', { DECLINED: undefined }],
    ['a list of codes', ['DECLINED']],
    ['a schema in place of the codes', z.object({})],
    ['undefined, as after a circular import', undefined],
  ])('rejects %s', (_, given) => {
    expect(() => defineRequests({ charge: { errors: given } })).toThrow(/charge\.errors/);
  });

  it('rejects an unknown subject or code in error()', () => {
    expect(() => other.error('card.chekc', 'DECLINED', reason)).toThrow(/subject/);
    expect(() => other.error('card.check', 'toString', reason)).toThrow(/NOT_FOUND, DECLINED/);
  });

  it('keeps its errors in pick(), with methods that can be destructured', () => {
    const { error, isError } = other.pick('card.check');
    expect(isError(error('card.check', 'NOT_FOUND', {}), 'card.check', 'NOT_FOUND')).toBe(true);
    expect([null, 'NOT_FOUND', new Error('x')].some((value) => isError(value, 'card.check'))).toBe(false);
  });
});
