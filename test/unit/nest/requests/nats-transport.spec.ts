// @module-tag slow
// Runs the same handlers and callers on Nest's NATS transport, on this one, and on both mixes, and compares what the
// caller gets. Each `differs` is a row of the table "Requests that differ" in docs/reference/switching.md.
import {
  BadRequestException,
  HttpException,
  NotFoundException,
  ParseIntPipe,
  UseFilters,
  UseGuards,
  UseInterceptors,
  UsePipes,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { BaseRpcExceptionFilter, ClientNats, NatsRecordBuilder, RpcException, Transport } from '@nestjs/microservices';
import type { ClientProxy } from '@nestjs/microservices';
import { ClientStan, ServerStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { catchError, concat, EMPTY, from, interval, lastValueFrom, map, of, take, throwError } from 'rxjs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { isNestAtLeast, nestMajor } from '../../../support/nest-version.js';
import { createResponder, internalError } from '../../../support/requests.js';
import type { Respond } from '../../../support/requests.js';
import { moduleOf } from '../../../support/stan-app.js';

interface Case {
  readonly respond?: Respond;
  readonly decorator?: MethodDecorator;
  readonly pattern?: unknown;
  /** The caller's pattern, if it is not the handler's. */
  readonly to?: unknown;
  readonly data?: () => unknown;
  readonly hasSubclass?: boolean;
  /** What the caller gets instead once this side has switched. Some versions of Nest do the same. */
  readonly differs?: { readonly row: string; readonly side: 'server' | 'client'; readonly outcome: object };
}

const installed = createRequire(join(process.env['TEST_DEPENDENCIES'] ?? import.meta.dirname, 'package.json'));
const nats = installed(nestMajor < 12 ? 'nats' : '@nats-io/transport-node');

function withHeaders(...entries: [string, string][]) {
  const headers = nats.headers();
  for (const [name, value] of entries) headers.append(name, value);
  return new NatsRecordBuilder({ seat: 7 }).setHeaders(headers).build();
}

const throws = (error: unknown) => ({
  respond: () => {
    throw error;
  },
});
const filter = (handle) => ({ decorator: UseFilters({ catch: handle }) });
const forwards = filter((exception) => throwError(() => exception));
const failsWith = (row: string, error: unknown, side: 'server' | 'client' = 'server') => ({
  differs: { row, side, outcome: { values: [], error } },
});
const getSubject: Respond = (_data, context) => context.getSubject();

const driverError = Object.assign(new Error('no row'), { query: 'select 1' });
const notFound = new NotFoundException('no such seat', { cause: driverError, description: 'Not Found' });
const notFoundReply = {
  response: notFound.getResponse(),
  status: 404,
  message: 'no such seat',
  name: 'NotFoundException',
};

const values = {
  'an object': { seat: 'Zoë', tags: [1, null], gone: undefined },
  'an array': [1, 2],
  'an empty object': {},
  'a string': '{"not":"parsed"}',
  'an empty string': '',
  zero: 0,
  false: false,
  'a Date': new Date(0),
  'a Buffer': Buffer.from('hi'),
  'an object like a packet': { id: 1, pattern: 'a', data: 2, err: 'none', response: 3, isDisposed: false },
};

const cases: Record<string, Case> = {
  ...Object.fromEntries(
    Object.entries(values).flatMap(([name, value]) => [
      [`${name} as the result`, { respond: () => value }],
      [`${name} as the payload`, { data: () => value }],
    ]),
  ),
  'no result': { respond: () => undefined },
  'null as the result': { respond: () => null },
  'a promise': { respond: () => Promise.resolve(1) },
  'an observable': { respond: () => of(1, null, 3) },
  'an observable with undefined': {
    respond: () => of(1, undefined, 3),
    differs: { row: 'undefined', side: 'client', outcome: { values: [1, undefined, 3] } },
  },
  'an asynchronous observable': { respond: () => interval(1).pipe(take(3)) },
  'an empty observable': { respond: () => EMPTY },
  'a promise of an observable': { respond: () => Promise.resolve(from([1, 2])) },
  'a Map as the result': { respond: () => new Map([[1, 2]]), ...failsWith('Map', internalError) },
  'a nested Map as the result': { respond: () => ({ seats: new Map([[1, 2]]) }), ...failsWith('Map', internalError) },
  'an Error as the result': { respond: () => new Error('no'), ...failsWith('Map', internalError) },
  'an RpcException as the result': { respond: () => new RpcException('sold out') },
  'an HttpException as the result': { respond: () => new NotFoundException() },
  'a Map as the payload': {
    data: () => new Map(),
    ...failsWith('STAN_SERIALIZATION_FAILED', 'STAN_SERIALIZATION_FAILED', 'client'),
  },
  'a nested Map as the payload': {
    data: () => ({ seats: new Map([[1, 2]]) }),
    ...failsWith('STAN_SERIALIZATION_FAILED', 'STAN_SERIALIZATION_FAILED', 'client'),
  },
  'null as the payload': {
    data: () => null,
    differs: { row: 'null', side: 'client', outcome: { values: [{ data: null }] } },
  },

  'an RpcException with a string': throws(new RpcException('sold out')),
  'an RpcException with an object': throws(new RpcException({ code: 409, subject: 'seat' })),
  'an RpcException with an array': throws(new RpcException(['no row', 'no seat'])),
  'an RpcException with a 404': { ...throws(new RpcException(notFound)), ...failsWith('HttpException', notFoundReply) },
  'an RpcException with a 400 that contains an error': {
    ...throws(new RpcException(new HttpException({ message: 'no', reason: driverError }, 400))),
    ...failsWith('HttpException', {
      response: { message: 'no', reason: {} },
      status: 400,
      message: 'no',
      name: 'HttpException',
    }),
  },
  'an RpcException with a 404 whose toJSON() hides its response': {
    ...throws(new RpcException(Object.assign(new NotFoundException('secret'), { toJSON: () => ({ message: 'no' }) }))),
    ...failsWith('HttpException', { status: 404, message: 'no', name: 'NotFoundException' }),
  },
  'an RpcException with a 500': {
    ...throws(new RpcException(new HttpException('down', 500))),
    ...failsWith('Error', internalError),
  },
  'an RpcException with an Error': { ...throws(new RpcException(driverError)), ...failsWith('Error', internalError) },
  'a thrown Error': throws(driverError),
  'a thrown HttpException': throws(notFound),
  'a thrown string': throws('no'),
  'a thrown object': throws({ code: 7 }),
  'a rejected promise': { respond: () => Promise.reject(new RpcException('sold out')) },
  'an observable that fails after a value': {
    respond: () =>
      concat(
        of(1),
        throwError(() => new RpcException('sold out')),
      ),
  },

  'a guard that denies': { decorator: UseGuards({ canActivate: () => false }) },
  'a pipe that converts': { decorator: UsePipes(new ParseIntPipe()), data: () => '7' },
  'a pipe that rejects': { decorator: UsePipes(new ParseIntPipe()) },
  'an interceptor': {
    decorator: UseInterceptors({ intercept: (_context, next) => next.handle().pipe(map((body) => ({ body }))) }),
  },
  'a filter with a fallback': { ...throws(notFound), ...filter(() => of('fallback')) },
  'a filter that returns a plain value': { ...throws(notFound), ...filter(() => ({ ok: false })) },
  'a filter that swallows the error': {
    ...throws(notFound),
    ...filter(() => EMPTY),
    ...failsWith('EMPTY', internalError),
  },
  'a filter that returns nothing': { ...throws(notFound), ...filter(() => undefined) },
  'a filter that returns a 404': {
    ...throws(notFound),
    ...filter((error) => error),
    // Nest 12.8 ignores an error that a filter returns, on every transport.
    ...(!isNestAtLeast('12.8') && failsWith('catch()', notFoundReply)),
  },
  'a filter that fails with the response': {
    ...throws(new BadRequestException(['no row'])),
    ...filter((error) => throwError(() => error.getResponse())),
  },
  'a filter that fails with a string': {
    ...throws(new RpcException('sold out')),
    ...filter((error) => throwError(() => error.getError())),
  },
  "a filter that calls Nest's": {
    ...throws(notFound),
    ...filter((error, host) => new BaseRpcExceptionFilter().catch(new RpcException(error.message), host)),
  },
  'a filter that forwards an RpcException': { ...throws(new RpcException('sold out')), ...forwards },
  'a filter that forwards a 404': { ...throws(notFound), ...forwards, ...failsWith('HttpException', notFoundReply) },
  'a filter that forwards an RpcException with a 404': {
    ...throws(new RpcException(notFound)),
    ...forwards,
    ...failsWith('HttpException', { error: notFoundReply, message: 'no such seat' }),
  },
  'a filter that forwards an Error': { ...throws(driverError), ...forwards, ...failsWith('Error', internalError) },

  'a header in mixed case': {
    data: () => withHeaders(['tenantId', 'north']),
    respond: (data, context) => [
      data,
      ...['tenantId', 'tenantid', 'other'].map((name) => context.getHeaders().get(name)),
    ],
  },
  'a repeated header': {
    data: () => withHeaders(['role', 'a'], ['role', 'b']),
    respond: (_data, context) => context.getHeaders().values('role'),
  },
  'no headers': {
    respond: (_data, context) => typeof context.getHeaders(),
    differs: { row: 'getHeaders()', side: 'client', outcome: { values: ['object'] } },
  },
  'a NatsRecord as the result': {
    respond: () => withHeaders(['etag', '1']),
    differs: { row: 'NatsRecord', side: 'server', outcome: { values: [{ seat: 7 }] } },
  },

  'an object as the pattern': {
    pattern: { role: 'seats', cmd: 'get' },
    to: { cmd: 'get', role: 'seats' },
    respond: getSubject,
  },
  'a nested object as the pattern': { pattern: { cmd: { name: 'get', version: 2 } }, respond: getSubject },
  'a number as the pattern': { pattern: 7, respond: getSubject },
  'a slash in the pattern': { pattern: 'seats/get', respond: getSubject },
  'the wildcard *': { pattern: 'row.*.get', to: 'row.7.get', respond: getSubject },
  'the wildcard >': { pattern: 'hall.>', to: 'hall.1.row.2', respond: getSubject },
  'a pattern without a handler': { to: 'nobody', ...failsWith('STAN_NO_RESPONDERS', 'STAN_NO_RESPONDERS', 'client') },

  'serializeResponse()': { hasSubclass: true, respond: () => of(1, null, 2) },
  'serializeResponse() without a result': { hasSubclass: true, respond: () => undefined },
  'serializeError()': { hasSubclass: true, ...throws(new RpcException({ code: 404 })) },
  'serializeError() without a handler': {
    hasSubclass: true,
    to: 'nobody',
    ...failsWith('serializeError()', 'STAN_NO_RESPONDERS', 'client'),
  },
};

const rows = Object.entries(cases).map(([name, given], index) => ({ name, pattern: `case.${index}`, ...given }));
const closables: { close(): unknown }[] = [];

function withHooks(Client) {
  return class extends Client {
    serializeResponse(response: unknown) {
      return { response };
    }

    serializeError(err: unknown) {
      return { err };
    }
  };
}

/** Starts a broker with a service on one transport, and returns the function that calls it with either client. */
async function startService(server: 'nest' | 'stan') {
  const broker = await StanBroker.start({ port: 0, jetstream: true });
  closables.push(broker);
  const [nest, stan] = [{ servers: broker.url }, { servers: broker.url, clientId: 'seats', driver: jetstream() }];
  const controllers = rows.map(({ pattern, respond = (data) => ({ data }), decorator }) =>
    createResponder(pattern, respond, { decorators: decorator && [decorator] }),
  );
  const app = await NestFactory.createMicroservice(moduleOf({ controllers }), {
    ...(server === 'nest'
      ? { transport: Transport.NATS, options: nest }
      : { strategy: new ServerStan({ ...stan, answerRequests: true }) }),
    logger: false,
  });
  closables.push(app);
  await app.listen();
  if (server === 'nest') await (nestMajor < 11 ? Reflect.get(app, 'server').natsClient : app.unwrap()).flush();
  const create = (Client, options): ClientProxy[] => [Client, withHooks(Client)].map((Class) => new Class(options));
  const clients = { nest: create(ClientNats, nest), stan: create(ClientStan, { ...stan, replyHooks: true }) };
  closables.push(...clients.nest, ...clients.stan);
  return (client: string, { pattern, to = pattern, data = () => ({}), hasSubclass = false }: Case) =>
    new Promise((resolve) => {
      const values: unknown[] = [];
      clients[client][Number(hasSubclass)].send(to, data()).subscribe({
        // For `undefined`, the client of Nest 10 emits the packet, whose id is random.
        next: (value) => values.push(typeof value?.id === 'string' ? { ...value, id: 'random' } : value),
        error: (error) => resolve({ values, error: error instanceof Error ? (error.code ?? error.message) : error }),
        complete: () => resolve({ values }),
      });
    });
}

describe(`compared with the NATS transport of Nest ${nestMajor}`, () => {
  let services;
  beforeAll(async () => {
    services = { nest: await startService('nest'), stan: await startService('stan') };
  });
  afterAll(async () => {
    for (const closable of closables.toReversed()) await closable.close();
  });

  it.each(rows.map((row) => [row.name, row]))(
    'the caller gets the same or the documented outcome for %s',
    async (_, row) => {
      const before = await services.nest('nest', row);
      for (const sides of [
        { server: 'stan', client: 'stan' },
        { server: 'stan', client: 'nest' },
        { server: 'nest', client: 'stan' },
      ]) {
        const expected = row.differs && sides[row.differs.side] === 'stan' ? row.differs.outcome : before;
        expect.soft(await services[sides.server](sides.client, row), JSON.stringify(sides)).toStrictEqual(expected);
      }
    },
  );

  it("a 404 has the fields that Nest's transport sends", async () => {
    const row = rows.find(
      ({ name }) => name === `${nestMajor < 11 ? 'an RpcException with' : 'a filter that forwards'} a 404`,
    );
    expect(await services.nest('nest', row)).toMatchObject({ error: notFoundReply });
  });

  it('each difference is in the table of the switching page', () => {
    const page = readFileSync(join(import.meta.dirname, '../../../../docs/reference/switching.md'), 'utf8');
    const [table] = /(?:^\|.*\n)+/m.exec(page.split('### Requests that differ')[1])!;
    for (const { differs } of rows) if (differs) expect(table).toContain(`\`${differs.row}\``);
  });
});

it.each(['send', 'method', 'field', 'getter'])(
  'converts a reply once if a subclass calls the hooks in its own %s',
  async (name) => {
    const broker = await StanBroker.start({ port: 0, jetstream: true });
    cleanUpAfterTest(() => broker.close());
    const options = { servers: broker.url, clientId: 'seats', driver: jetstream() };
    const respond = (isSoldOut: boolean) => (isSoldOut ? throwError(() => new RpcException({ code: 404 })) : 1);
    const app = await NestFactory.createMicroservice(moduleOf({ controllers: [createResponder('seat', respond)] }), {
      strategy: new ServerStan({ ...options, answerRequests: true }),
      logger: false,
    });
    cleanUpAfterTest(() => app.close());
    await app.listen();
    class Gateway extends withHooks(ClientStan) {}
    function sendAndConvert(pattern: string, data: unknown) {
      return ClientStan.prototype.send.call(this, pattern, data).pipe(
        map((response) => this.serializeResponse(response)),
        catchError((err) => of(this.serializeError(err))),
      );
    }
    if (name === 'getter') Object.defineProperty(Gateway.prototype, name, { get: () => sendAndConvert });
    else if (name !== 'field') Gateway.prototype[name] = sendAndConvert;
    const client = new Gateway(options);
    if (name === 'field') client[name] = sendAndConvert;
    cleanUpAfterTest(() => client.close());
    const replies = await Promise.all([false, true].map((data) => lastValueFrom(client[name]('seat', data))));
    expect(replies).toEqual([{ response: 1 }, { err: { code: 404 } }]);
  },
);
