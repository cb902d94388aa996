// Requests between this transport, Nest's NATS transport and a plain NATS client.
import { connect, headers } from '@nats-io/transport-node';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientProxyFactory, NatsRecordBuilder, RpcException, Transport } from '@nestjs/microservices';
import type { NatsContext } from '@nestjs/microservices';
import {
  defineRequests,
  InvalidReplyError,
  InvalidRequestError,
  ServerStan,
  ServiceError,
  STAN_TRANSPORT,
} from 'nestjs-stan';
import { firstValueFrom, of } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { nestMajor } from '../../support/nest-version.js';
import { collectReplies, createResponder, internalError, startResponder } from '../../support/requests.js';
import { collectingLogger, moduleOf } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';

function respond(kind: unknown, context: NatsContext): unknown {
  if (kind === 'stream') return of(1, 2, 3);
  if (kind === 'nothing') return undefined;
  if (kind === 'rpc') throw new RpcException('sold out');
  if (kind === 'bug') throw new Error('password=secret');
  if (kind === 'tenant') return (context.getHeaders() as { get(name: string): string }).get('x-tenant');
  return { echo: kind };
}

contract(
  'requests of other clients',
  (t) => {
    function createNestClient() {
      const client = ClientProxyFactory.create({ transport: Transport.NATS, options: { servers: [t.broker.url] } });
      cleanUpAfterTest(() => client.close());
      return client;
    }

    async function connectPlainClient() {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      return connection;
    }

    /** Starts an app with Nest's NATS transport, and with `strategy` as a second one. */
    async function startNestApp(controllers: readonly Type[], strategy?: ServerStan) {
      const logger = collectingLogger();
      const app = await NestFactory.create(moduleOf({ controllers }), { logger });
      cleanUpAfterTest(() => app.close());
      const nats = app.connectMicroservice({ transport: Transport.NATS, options: { servers: [t.broker.url] } });
      if (strategy !== undefined) app.connectMicroservice({ strategy });
      await app.startAllMicroservices();
      await (nestMajor < 11 ? Reflect.get(nats, 'server').natsClient : nats.unwrap()).flush();
      return logger.lines;
    }

    describe.each(["Nest's client calls ServerStan", "ClientStan calls Nest's server"])('%s', (direction) => {
      async function start(pattern: unknown) {
        if (direction.startsWith('Nest')) {
          await startResponder(t.broker, pattern, respond);
          const client = createNestClient();
          return (data: unknown) => collectReplies(client.send(pattern, data));
        }
        await startNestApp([createResponder(pattern, respond)]);
        const client = await t.client();
        return (data: unknown) => collectReplies(client.send(pattern, data));
      }

      it('gets values, streams and errors', async () => {
        const ask = await start({ role: fresh('price'), cmd: 'get' });
        expect(await ask('Zoë')).toEqual([{ echo: 'Zoë' }]);
        expect(await ask('stream')).toEqual([1, 2, 3]);
        expect(await ask('nothing')).toEqual([]);
        await expect(ask('rpc')).rejects.toEqual({ status: 'error', message: 'sold out' });
        await expect(ask('bug')).rejects.toEqual(internalError);
      });

      t.only('nack', 'passes headers', async () => {
        const ask = await start(fresh('price'));
        const natsHeaders = headers();
        natsHeaders.set('x-tenant', 'eu');
        // Before version 12, Nest's client does not accept a plain object.
        const given = direction.startsWith('Nest') && nestMajor < 12 ? natsHeaders : { 'x-tenant': 'eu' };
        expect(await ask(new NatsRecordBuilder('tenant').setHeaders(given).build())).toEqual(['eu']);
      });
    });

    describe('with a contract', () => {
      const definition = { request: z.object({ seat: z.string() }), reply: z.object({ cents: z.number() }) };
      const getPrice = ({ seat }: { seat: string }) => ({ cents: seat === 'A1' ? 4_500 : 'free' });

      it("validates the requests to Nest's server, and its replies", async () => {
        const [subject, handler] = [fresh('price'), vi.fn(getPrice)];
        await startNestApp([createResponder(subject, handler)]);
        const client = await t.client({ requests: defineRequests({ [subject]: definition }) });
        await expect(client.sendAsync(subject, { seat: 1 })).rejects.toBeInstanceOf(InvalidRequestError);
        await expect(client.sendAsync(subject, { seat: 'Z9' })).rejects.toBeInstanceOf(InvalidReplyError);
        expect(await client.sendAsync(subject, { seat: 'A1' })).toEqual({ cents: 4_500 });
        expect(handler).toHaveBeenCalledTimes(2);
      });

      it("gives Nest's client and a plain client the reply, or the code and the fields of an error", async () => {
        const subject = fresh('price');
        const controllers = [
          createResponder(subject, getPrice, { contract: defineRequests({ [subject]: definition }) }),
        ];
        await t.app({ controllers, server: { answerRequests: true } });
        const [client, plain] = [createNestClient(), await connectPlainClient()];
        const ask = (seat: unknown) => firstValueFrom(client.send(subject, { seat }));
        const err = { status: 'error', code: 'STAN_INVALID_REQUEST', subject, issues: [{ path: 'seat' }] };
        expect(await ask('A1')).toEqual({ cents: 4_500 });
        await expect(ask(1)).rejects.toMatchObject(err);
        await expect(ask('Z9')).rejects.toMatchObject({ code: 'STAN_INVALID_REPLY', issues: [{ path: 'cents' }] });
        expect((await plain.request(subject, '{"seat":1}', { timeout: 10_000 })).json()).toMatchObject({ err });
      });
    });

    it('gives a plain client the first value as bare JSON, or { err }', async () => {
      const subject = fresh('price');
      await startResponder(t.broker, subject, respond);
      const plain = await connectPlainClient();
      const ask = async (body: string) => (await plain.request(subject, body, { timeout: 10_000 })).json();
      expect(await ask('{"id":7,"data":1}')).toEqual({ echo: { id: 7, data: 1 } });
      expect(await ask('')).toEqual({});
      expect(await ask('"stream"')).toBe(1);
      expect(await ask('"nothing"')).toBeNull();
      expect(await ask('"rpc"')).toEqual({ err: { status: 'error', message: 'sold out' } });
      expect(await ask('{')).toEqual({ err: { status: 'error', message: 'The request is not valid JSON' } });
    });

    it('emits the reply of a plain responder as the only value', async () => {
      const subject = fresh('price');
      const plain = await connectPlainClient();
      plain.subscribe(subject, {
        callback: (_, message) => void message.respond(message.json<{ data: string }>().data),
      });
      await plain.flush();
      const client = await t.client();
      const replies = ['{"id":7,"status":"ok"}', '[1]', 'text'].map((body) =>
        collectReplies(client.send(subject, body)),
      );
      expect(await Promise.all(replies)).toEqual([[{ id: 7, status: 'ok' }], [[1]], ['text']]);
    });

    t.only('nack', 'fails with the code, description and body of a reply with Nats-Service-Error', async () => {
      const subject = fresh('charge');
      const plain = await connectPlainClient();
      plain.subscribe(subject, {
        callback: (_, message) => {
          const { body, fields } = message.json<{ data: { body: string; fields: object } }>().data;
          const sent = headers();
          for (const [name, value] of Object.entries(fields)) sent.set(name, String(value));
          message.respond(body, { headers: sent });
        },
      });
      await plain.flush();
      const client = await t.client();
      const ask = (body: string, fields: object) =>
        client.sendAsync<unknown>(subject, { body, fields }).catch((error: unknown) => error);
      const declined = { 'Nats-Service-Error': 'declined', 'Nats-Service-Error-Code': '402' };
      expect(await ask('', declined)).toBeInstanceOf(ServiceError);
      expect(await Promise.all(['', 'text', '{"left":3}'].map((body) => ask(body, declined)))).toMatchObject(
        [undefined, 'text', { left: 3 }].map((body) => ({
          subject,
          serviceCode: '402',
          description: 'declined',
          body,
        })),
      );
      expect(await ask('1', { 'nats-service-error': 'busy' })).toMatchObject({ serviceCode: '', description: 'busy' });
      expect(await ask('1', { 'X-Other': 'header' })).toBe(1);
    });

    it('runs no request handler for a message without a reply subject, and warns once', async () => {
      const [subject, handler] = [fresh('price'), vi.fn(() => 1)];
      const { log } = await startResponder(t.broker, subject, handler);
      const plain = await connectPlainClient();
      plain.publish(subject, '1');
      plain.publish(subject, '2');
      await plain.request(subject, '3', { timeout: 10_000 });
      expect(handler).toHaveBeenCalledOnce();
      expect(log.filter(({ text }) => text.includes('ignores events'))).toHaveLength(1);
    });

    it("shares an app with Nest's NATS transport, and warns of a handler that names neither", async () => {
      const root = fresh('price');
      const runs: string[] = [];
      const record = (name: string) => () => runs.push(name);
      const { url: servers, clusterId, driver } = t.broker;
      const log = await startNestApp(
        [
          createResponder(`${root}.ours`, record('ours'), { transport: STAN_TRANSPORT }),
          createResponder(`${root}.nests`, record('nests'), { transport: Transport.NATS }),
          createResponder(`${root}.both`, record('both')),
        ],
        new ServerStan({ servers, clusterId, driver, clientId: root, answerRequests: true }),
      );
      const client = await t.client();
      for (const name of ['ours', 'nests', 'both']) await firstValueFrom(client.send(`${root}.${name}`, 1));
      await eventually(() => expect(runs).toEqual(['ours', 'nests', 'both', 'both']));
      expect(log.filter(({ text }) => text.includes('may be handled twice'))).toHaveLength(1);
    });

    t.only('nack', 'keeps requests and events apart on a subject that a stream captures', async () => {
      const [subject, handler] = [fresh('price'), vi.fn(() => 'reply')];
      const client = await t.client();
      await client.emitAsync(subject, 'first event');
      const askNobody = () => firstValueFrom(client.send(subject, 1, { timeoutMs: 500 }));
      await eventually(() => expect(askNobody()).rejects.toThrow(/the stream ".*" captures this subject/));

      const { log } = await startResponder(t.broker, subject, handler);
      expect(await collectReplies(client.send(subject, 1))).toEqual(['reply']);
      expect(await client.emitAsync(subject, 'second event')).toMatchObject({ subject });
      await eventually(() => expect(log.filter(({ level }) => level === 'warn')).toHaveLength(2));
      expect(log.map(({ text }) => text).join()).toMatch(/captures requests to/);
      expect(handler).toHaveBeenCalledOnce();
      const plain = await connectPlainClient();
      const { streams } = (await plain.request('$JS.API.STREAM.NAMES', JSON.stringify({ subject }))).json<Streams>();
      const info = await plain.request(
        `$JS.API.STREAM.INFO.${streams[0]}`,
        JSON.stringify({ subjects_filter: subject }),
      );
      expect(info.json()).toMatchObject({ state: { subjects: { [subject]: 2 } } });
    });
  },
  { clock: 'real' },
);

interface Streams {
  readonly streams: readonly string[];
}
