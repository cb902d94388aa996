// @module-tag slow
import { Catch, Controller, Inject, Scope, UseFilters, UseGuards, UseInterceptors, UsePipes } from '@nestjs/common';
import type { CallHandler } from '@nestjs/common';
import { CONTEXT, MessagePattern, NatsContext, NatsRecordBuilder, RpcException } from '@nestjs/microservices';
import type { RequestContext } from '@nestjs/microservices';
import { STAN_TRANSPORT, StanEventPattern } from 'nestjs-stan';
import { AsyncLocalStorage } from 'node:async_hooks';
import { concat, EMPTY, firstValueFrom, map, NEVER, of, Subject, throwError } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { contract, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { collectReplies, createResponder, internalError, startResponder } from '../../support/requests.js';
import type { Respond } from '../../support/requests.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

contract(
  'request-reply',
  (t) => {
    async function start(respond: Respond, decorators: readonly MethodDecorator[] = []) {
      const subject = fresh('price');
      const controllers = [createResponder(subject, respond, { decorators })];
      const app = await t.app({ controllers, server: { answerRequests: true } });
      const client = await t.client();
      const ask = (data: unknown = 1) => collectReplies(client.send(subject, data));
      return { subject, app, client, ask };
    }

    describe('replies', () => {
      it('returns a value, a promise, each value of an observable, or nothing', async () => {
        const results: Record<string, () => unknown> = {
          value: () => ({ name: 'Zoë 🎫' }),
          falsy: () => 0,
          promise: () => Promise.resolve(null),
          observable: () => of(1, 2, 3),
          empty: () => EMPTY,
          nothing: () => undefined,
        };
        const { ask, app } = await start((kind: string) => results[kind]?.());
        const replies = await Promise.all(Object.keys(results).map(ask));
        expect(replies).toEqual([[{ name: 'Zoë 🎫' }], [0], [null], [1, 2, 3], [], []]);
        expect(app.log.filter(({ level }) => level === 'warn')).toEqual([]);
      });

      it('sends one request per subscription, and none without', async () => {
        let runs = 0;
        const { client, subject } = await start(() => (runs += 1));
        const request = client.send(subject, 1);
        client.send(subject, 2);
        expect([await firstValueFrom(request), await firstValueFrom(request)]).toEqual([1, 2]);
      });

      it('matches object patterns and wildcards', async () => {
        const root = fresh('price');
        const controllers = [
          createResponder({ role: root, cmd: 'sum' }, ([a, b]: [number, number]) => a + b),
          createResponder(`${root}.*.get`, (_, context) => context.getSubject()),
        ];
        await t.app({ controllers, server: { answerRequests: true } });
        const client = await t.client();
        expect(await firstValueFrom(client.send({ cmd: 'sum', role: root }, [1, 2]))).toBe(3);
        expect(await firstValueFrom(client.send(`${root}.eu.get`, 1))).toBe(`${root}.eu.get`);
      });

      it('passes the headers of a NatsRecord to the handler', async () => {
        const { ask } = await start((data, context) => {
          const headers = context.getHeaders() as { keys(): string[]; get(name: string): string };
          return [data, headers.keys(), headers.get('X-Tenant')];
        });
        const record = new NatsRecordBuilder(7).setHeaders({ 'X-Tenant': 'Zoë' }).build();
        expect(await ask(record)).toEqual([[7, ['X-Tenant'], 'Zoë']]);
      });

      it('emits replies in the async context of the caller', async () => {
        const { client, subject } = await start((data) => data);
        const storage = new AsyncLocalStorage<number>();
        const seen = upTo(3).map((id) =>
          storage.run(id, () => firstValueFrom(client.send(subject, id).pipe(map(() => storage.getStore())))),
        );
        expect(await Promise.all(seen)).toEqual([0, 1, 2]);
        storage.disable();
      });

      it('runs each request on one instance of a queue group, and once per group', async () => {
        const subject = fresh('price');
        const runs: string[] = [];
        const record = (name: string) => () => runs.push(name);
        await startResponder(t.broker, subject, record('a'));
        await startResponder(t.broker, subject, record('b'));
        const audit = createResponder(subject, record('audit'), { extras: { queue: 'audit' } });
        await t.app({ controllers: [audit], server: { answerRequests: true } });
        const client = await t.client();
        await Promise.all(upTo(60).map((id) => firstValueFrom(client.send(subject, id))));
        await eventually(() => expect(runs).toHaveLength(120));
        expect(runs.filter((name) => name === 'audit')).toHaveLength(60);
        expect(new Set(runs).size).toBe(3);
      });

      it('connects and reports its health in a service with only request handlers', async () => {
        const subject = fresh('price');
        const { client, health } = await startServiceApp(t.broker, {
          options: { service: fresh('prices'), answerRequests: true },
          controllers: [createResponder(subject, () => 5)],
        });
        expect(await firstValueFrom(client.send(subject, 1))).toBe(5);
        expect((await health.check()).stan).toMatchObject({ status: 'up', server: 'connected' });
      });
    });

    describe("Nest's pipeline", () => {
      it('runs guards, pipes and interceptors', async () => {
        const { ask } = await start(
          (data: number) => data + 1,
          [
            UseGuards({ canActivate: (context) => context.switchToRpc().getData() !== 0 }),
            UsePipes({ transform: (value: unknown) => (typeof value === 'number' ? value * 10 : value) }),
            UseInterceptors({ intercept: (_, next: CallHandler) => next.handle().pipe(map((value) => [value])) }),
          ],
        );
        expect(await ask(2)).toEqual([[21]]);
        await expect(ask(0)).rejects.toEqual({ status: 'error', message: 'Forbidden resource' });
      });

      it('creates a request-scoped controller for each request', async () => {
        const subject = fresh('price');
        @Controller({ scope: Scope.REQUEST })
        class Scoped {
          constructor(@Inject(CONTEXT) private readonly request: RequestContext) {}

          @MessagePattern(subject)
          get(): unknown {
            return this.request.data;
          }
        }
        await t.app({ controllers: [Scoped], server: { answerRequests: true } });
        const client = await t.client();
        expect(await Promise.all([1, 2].map((id) => firstValueFrom(client.send(subject, id))))).toEqual([1, 2]);
      });

      it('passes an RpcException to the caller, after the values before it', async () => {
        const { client, subject } = await start(() =>
          concat(
            of(1),
            throwError(() => new RpcException({ code: 404 })),
          ),
        );
        const values: unknown[] = [];
        await expect(client.send(subject, 1).forEach((value) => values.push(value))).rejects.toEqual({ code: 404 });
        expect(values).toEqual([1]);
      });

      it('logs and hides any other error, also one that a filter throws', async () => {
        @Catch(RangeError)
        class BrokenFilter {
          catch(): never {
            throw Object.assign(new Error('the filter is broken'), { password: 'secret' });
          }
        }
        const { ask, app } = await start(
          (kind: string) => {
            throw kind === 'filter' ? new RangeError('x') : new Error('the database is down');
          },
          [UseFilters(new BrokenFilter())],
        );
        await expect(ask('handler')).rejects.toEqual(internalError);
        await expect(ask('filter')).rejects.toEqual(internalError);
        expect(app.log.filter(({ level }) => level === 'error').map(({ text }) => text)).toEqual([
          expect.stringContaining('the database is down'),
          expect.stringContaining('the filter is broken'),
        ]);
      });

      it('runs the processing hooks around a request, and replies with an error if the start hook fails', async () => {
        const calls: unknown[] = [];
        const { ask, app } = await start(() => void calls.push('handler'));
        // Nest 11.0 has no setters for them.
        Object.assign(app.server, {
          onProcessingStartHook: (id: unknown, context: unknown, done: () => Promise<void>) => {
            if (calls.length > 0) throw new Error('the hook is broken');
            calls.push(id, context instanceof NatsContext);
            return done();
          },
          onProcessingEndHook: () => calls.push('end'),
        });
        await ask();
        await expect(ask()).rejects.toMatchObject({ message: 'Internal server error' });
        expect(calls).toEqual([STAN_TRANSPORT, true, 'handler', 'end']);
        expect(JSON.stringify(app.log)).toContain('the hook is broken');
      });
    });

    describe('failures', () => {
      it('fails at once on JetStream if no service listens, and times out on STAN', async () => {
        const client = await t.client({ requestTimeoutMs: t.broker.features.sessions ? 50 : 10_000 });
        const code = t.broker.features.sessions ? 'STAN_NO_REPLY' : 'STAN_NO_RESPONDERS';
        // On a busy machine, the first request may expire while its inbox is being subscribed.
        await eventually(() => expect(firstValueFrom(client.send(fresh('nobody'), 1))).rejects.toMatchObject({ code }));
      });

      it('restarts the timeout after each reply', async () => {
        const values = new Subject<number>();
        const { client, subject } = await start(() => values);
        const failure = collectReplies(client.send(subject, 1, { timeoutMs: 2_500 })).catch((error: unknown) => error);
        await eventually(() => values.observed);
        await quietFor(300);
        const repliedAtMs = performance.now();
        values.next(1);
        expect(await failure).toMatchObject({
          code: 'STAN_NO_REPLY',
          reason: 'it timed out after 2500 ms',
          message: expect.stringContaining("set the call's timeoutMs or the client's requestTimeoutMs"),
        });
        expect(performance.now() - repliedAtMs).toBeGreaterThan(2_400);
        values.complete();
      });

      it('rejects an illegal request before sending it, and keeps the connection', async () => {
        const handler = vi.fn(() => 'ok');
        const { client, subject, ask } = await start(handler);
        const statuses: string[] = [];
        client.status.subscribe((status) => statuses.push(status));
        const withHeaders = (headers: unknown) => new NatsRecordBuilder(1).setHeaders(headers).build();
        const cases: [code: string, pattern: unknown, data: unknown][] = [
          ...['a b', 'a..b', '', 'a.*', 'ü', 'a\r\nb', 'a'.repeat(1_001)].map((pattern): [string, string, number] => [
            'STAN_INVALID_SUBJECT',
            pattern,
            1,
          ]),
          ['STAN_SERIALIZATION_FAILED', subject, { id: 1n }],
          ['STAN_PAYLOAD_TOO_LARGE', subject, 'é'.repeat(2 ** 19)],
          ['STAN_INVALID_HEADERS', subject, withHeaders({ 'a b': 'c' })],
          ['STAN_INVALID_HEADERS', subject, withHeaders({ a: 'b\r\nc: d' })],
          ['STAN_INVALID_HEADERS', subject, withHeaders({ a: 1 })],
          ['STAN_INVALID_HEADERS', subject, withHeaders({ 'Nats-Msg-Id': '1' })],
          ['STAN_INVALID_HEADERS', subject, withHeaders('a')],
        ];
        for (const [code, pattern, data] of cases) {
          const message: unknown = expect.stringContaining('request');
          await expect(firstValueFrom(client.send(pattern, data))).rejects.toMatchObject({ code, message });
        }
        for (const options of [{ timeoutMs: 0 }, { timeoutMs: NaN }, { timeoutMs: 2 ** 31 }, { timeout: 1 }, 500])
          await expect(firstValueFrom(client.send(subject, 1, options as never))).rejects.toMatchObject({
            code: 'STAN_INVALID_OPTION',
          });
        expect(await ask()).toEqual(['ok']);
        expect(handler).toHaveBeenCalledOnce();
        expect(statuses).toEqual(['connected']);
      });

      it('ends with an internal error if a reply is too large or not JSON', async () => {
        const { ask, app } = await start((kind: string) => (kind === 'large' ? of('x'.repeat(2 ** 20), 1) : 1n));
        await expect(ask('large')).rejects.toEqual(internalError);
        await expect(ask('bigint')).rejects.toEqual(internalError);
        expect(app.log.filter(({ level }) => level === 'error').map(({ text }) => text)).toEqual([
          expect.stringContaining('Responder.respond failed: the reply for'),
          expect.stringContaining('BigInt'),
        ]);
      });
    });

    describe('the start', () => {
      const server = { answerRequests: true };

      it('fails without answerRequests, and names the option', async () => {
        await expect(t.app({ controllers: [createResponder('sum', () => 1)] })).rejects.toThrow('answerRequests: true');
      });

      it('fails for overlapping patterns', async () => {
        const controllers = [createResponder('price.*', () => 1), createResponder('price.get', () => 2)];
        await expect(t.app({ controllers, server })).rejects.toThrow(/"price\.get", which overlaps "price\.\*"/);
      });

      it('fails for an illegal pattern or queue', async () => {
        for (const pattern of ['a b', '>', 'a.>.b'])
          await expect(startResponder(t.broker, pattern, () => 1)).rejects.toMatchObject({
            code: 'STAN_INVALID_SUBJECT',
          });
        const controllers = [createResponder('a', () => 1, { extras: { queue: 'b c' } })];
        await expect(t.app({ controllers, server })).rejects.toMatchObject({ option: 'queue' });
      });

      it('fails if a method handles both requests and events', async () => {
        @Controller()
        class Mixed {
          @MessagePattern('a')
          @StanEventPattern('b')
          handle(): number {
            return 1;
          }
        }
        await expect(t.app({ controllers: [Mixed], server })).rejects.toThrow('a method that handles no events');
      });

      it('is a problem if the app serves HTTP without startService()', async () => {
        const { server: idle } = await startServiceApp(t.broker, {
          options: { service: fresh('prices'), ...server },
          controllers: [createResponder(fresh('price'), () => 5)],
          start: (app) => app.listen(0, '127.0.0.1'),
        });
        await eventually(() =>
          expect(idle.problems().join()).toContain('Responder.respond will get no events or requests'),
        );
      });

      it('replies while the start of its event handlers is slow', async () => {
        const [subject, isWaiting, mayContinue] = [fresh('price'), latch(), latch()];
        const readLag = async () => {
          isWaiting.open();
          await mayContinue.promise;
          return undefined;
        };
        const client = await t.client();
        const starting = t.app({
          controllers: [createResponder(subject, () => 5), listenerFor(fresh('order'), {}, () => undefined)],
          server: { service: fresh('prices'), answerRequests: true, lag: { of: readLag }, connectTimeoutMs: 30_000 },
        });
        await isWaiting.promise;
        const reply = await firstValueFrom(client.send<unknown>(subject, 1)).catch((error: unknown) => error);
        mayContinue.open();
        await starting;
        expect(reply).toBe(5);
      });

      it('subscribes no request handler with publishOnly', async () => {
        const subject = fresh('price');
        await startResponder(t.broker, subject, () => 1, { publishOnly: true });
        const client = await t.client({ requestTimeoutMs: 300 });
        const ask = () => firstValueFrom(client.send(subject, 1));
        await eventually(() => expect(ask()).rejects.toThrow(/no reply|no service listens/));
      });
    });

    describe('shutdown', () => {
      it('finishes a running request before the lifecycle hooks', async () => {
        const [subject, started, mayReply] = [fresh('price'), latch(), latch()];
        const steps: string[] = [];
        const respond = async () => {
          started.open();
          await mayReply.promise;
          return steps.push('replied');
        };
        const app = await t.app({
          controllers: [createResponder(subject, respond)],
          providers: [{ provide: 'pool', useValue: { onModuleDestroy: () => steps.push('destroyed') } }],
          server: { answerRequests: true },
        });
        const client = await t.client();
        const reply = firstValueFrom(client.send(subject, 1));
        await started.wait();
        const closing = Promise.all([app.close(), client.close()]);
        await quietFor(100);
        mayReply.open();
        expect(await reply).toBe(1);
        await closing;
        expect(steps).toEqual(['replied', 'destroyed']);
        await expect(firstValueFrom(client.send(subject, 1))).rejects.toMatchObject({ code: 'STAN_CLOSED' });
      });

      it("leaves the app's client only the rest of drainTimeoutMs", async () => {
        const [subject, started] = [fresh('price'), latch()];
        const respond = () => {
          started.open();
          return NEVER;
        };
        const other = fresh('stock');
        await startResponder(t.broker, other, () => NEVER, { drainTimeoutMs: 1 });
        const { client, log, app } = await startServiceApp(t.broker, {
          options: { service: fresh('prices'), answerRequests: true, drainTimeoutMs: 500 },
          controllers: [createResponder(subject, respond)],
        });
        const failures = Promise.allSettled([subject, other].map((each) => firstValueFrom(client.send(each, 1))));
        await started.wait();
        await app.close();
        await failures;
        expect(log.map(({ text }) => text).join()).toContain('not drained within 300 ms: 1 request still open');
      });

      it('fails a request that outlasts drainTimeoutMs, on either side', async () => {
        const [subject, values] = [fresh('price'), new Subject()];
        let runs = 0;
        const respond = () => {
          runs += 1;
          return values;
        };
        const app = await startResponder(t.broker, subject, respond, { drainTimeoutMs: 50 });
        const [staying, leaving] = [await t.client(), await t.client({ drainTimeoutMs: 50 })];
        const failures = [staying, leaving].map((client) =>
          firstValueFrom(client.send(subject, 1)).catch((error: unknown) => error),
        );
        await eventually(() => runs === 2);
        await leaving.close();
        await app.close();
        expect(await Promise.all(failures)).toMatchObject([
          { message: 'The service stopped before it had replied' },
          { code: 'STAN_CLOSED' },
        ]);
        expect(values.observed).toBe(false);
      });
    });
  },
  { clock: 'real' },
);
