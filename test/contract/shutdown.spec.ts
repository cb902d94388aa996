import { NestFactory } from '@nestjs/core';
import { durableQueue, ServerStan } from 'nestjs-stan';
import type { StanContext, StanSubscriptionOptions } from 'nestjs-stan';
import { describe, expect, it, onTestFinished } from 'vitest';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../support/contract.js';
import type { Handle } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { natsServerMinor } from '../support/real-server.js';
import { collectingLogger, moduleOf } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, latch, nextTurn, quietFor } from '../support/wait.js';

contract('shutdown', (t) => {
  it('G51 waits for running handlers and their acks before closing', async () => {
    const subject = fresh('orders');
    const seen = new Recorder<number>();
    const mayEnd = latch();
    const app = await t.app({
      controllers: [
        listenerFor(
          subject,
          { ...durableQueue(fresh('orders')), concurrency: 5, maxInFlight: 64 },
          async (id: number, context) => {
            seen.add(id, context);
            await mayEnd.promise;
          },
        ),
      ],
    });
    await emitAll(await t.client(), subject, upTo(20));
    await eventually(() => seen.count === 5, { what: 'five running handlers' });
    const closing = app.close();
    let isClosed = false;
    void closing.then(() => (isClosed = true));
    await eventually(async () => expect(await t.broker.facts.clientIds()).toContain(app.clientId));
    expect(isClosed).toBe(false);
    mayEnd.open();
    await closing;
    expect(seen.data).toEqual(upTo(5));
    expect(await t.broker.facts.subscriptions(subject)).toMatchObject([{ is_offline: true, pending_count: 15 }]);
    expect(await t.broker.facts.clientIds()).not.toContain(app.clientId);
  });

  it('abandons a handler that exceeds drainTimeoutMs, and leaves its event pending', async () => {
    const subject = fresh('orders');
    const [started, mayEnd] = [latch(), latch()];
    const app = await t.app({
      server: { drainTimeoutMs: 200 },
      controllers: [
        listenerFor(subject, durableQueue(fresh('orders')), async (id: number) => {
          if (id === 1) started.open();
          if (id === 1) await mayEnd.promise;
        }),
      ],
    });
    await emitAll(await t.client(), subject, [0, 1]);
    await started.wait();
    await app.close();
    expect(await t.broker.facts.subscriptions(subject)).toMatchObject([{ is_offline: true, pending_count: 1 }]);
    mayEnd.open();
  });

  describe('finishes the last handler before providers are destroyed', () => {
    const steps: string[] = [];
    const createService = (subject: string) => {
      const [started, mayEnd] = [latch(), latch()];
      steps.length = 0;
      const provider = { provide: 'database', useValue: { onModuleDestroy: () => steps.push('database closed') } };
      const handler = listenerFor(subject, { startAt: 'first' }, async () => {
        started.open();
        await mayEnd.promise;
        steps.push('handled');
      });
      return { started, mayEnd, module: { controllers: [handler], providers: [provider] } };
    };

    it('in a microservice stopped by a signal', async ({ skip }) => {
      skip(process.platform === 'win32', 'Windows has no SIGUSR2');
      const subject = fresh('orders');
      const { started, mayEnd, module } = createService(subject);
      const { app } = await t.app({ ...module, configure: (made) => made.enableShutdownHooks(['SIGUSR2']) });
      await (await t.client()).emitAsync(subject, 1);
      await started.wait();
      // Nest repeats the signal when it has stopped, which would end the process.
      const repeated = latch();
      const first = () => process.once('SIGUSR2', () => repeated.open());
      process.once('SIGUSR2', first);
      process.kill(process.pid, 'SIGUSR2');
      await quietFor(30);
      mayEnd.open();
      await repeated.wait();
      expect(steps).toEqual(['handled', 'database closed']);
      await app.close();
    });

    it('in a hybrid app', async () => {
      const subject = fresh('orders');
      const { started, mayEnd, module } = createService(subject);
      const app = await NestFactory.create(moduleOf(module), { logger: collectingLogger(), abortOnError: false });
      const { url: servers, clusterId, driver } = t.broker;
      app.connectMicroservice({
        strategy: new ServerStan({
          servers,
          clusterId,
          driver,
          clientId: fresh('shop'),
          subscription: { durableName: false },
        }),
      });
      await app.startAllMicroservices();
      await (await t.client()).emitAsync(subject, 1);
      await started.wait();
      const closing = app.close();
      await quietFor(30);
      mayEnd.open();
      await closing;
      expect(steps).toEqual(['handled', 'database closed']);
    });
  });

  it('sends the acks that onModuleDestroy() makes for its last batch', async () => {
    const subject = fresh('orders');
    const batch: { ack(): void }[] = [];
    const onModuleDestroy = () => batch.forEach((context) => context.ack());
    const options = { ...durableQueue(fresh('orders')), ackMode: 'manual' } as const;
    const app = await t.app({
      controllers: [listenerFor(subject, options, (_id, context) => void batch.push(context))],
      providers: [{ provide: 'batch', useValue: { onModuleDestroy } }],
    });
    await emitAll(await t.client(), subject, upTo(3));
    await eventually(() => batch.length === 3);
    await app.close();
    await eventually(async () =>
      expect(await t.broker.facts.subscriptions(subject)).toMatchObject([{ is_offline: true, pending_count: 0 }]),
    );
  });

  it('with onDelivery, leaves the events that have not started to the next instance, in order', async () => {
    const subject = fresh('orders');
    const seen = new Recorder<number>();
    const mayEnd = latch();
    const options = {
      ...durableQueue(fresh('orders')),
      ackMode: 'onDelivery',
      concurrency: 1,
      maxInFlight: 4,
    } as const;
    const handle: Handle = async (id: number, context) => {
      seen.add(id, context);
      // The first run is slow enough that the second needs a ping.
      await (id === 0 ? quietFor(50) : mayEnd.promise);
    };
    const app = await t.app({ controllers: [listenerFor(subject, options, handle)] });
    await emitAll(await t.client(), subject, upTo(20));
    await eventually(() => expect([seen.count, app.server.load()[0]?.waiting]).toEqual([2, 4]));
    const closed = app.server.close();
    mayEnd.open();
    await closed;
    expect(seen.count).toBe(2);
    await t.app({ controllers: [listenerFor(subject, options, handle)] });
    await t.eventually(() => expect(seen.data).toEqual(upTo(20)));
  });

  it('with onArrival, takes a backlog beyond maxInFlight, and drains it in order', async () => {
    const subject = fresh('orders');
    const seen = new Recorder<number>();
    const mayEnd = latch();
    const options = { ...durableQueue(fresh('orders')), ackMode: 'onArrival', concurrency: 1, maxInFlight: 4 } as const;
    const handle: Handle = async (id: number, context) => {
      seen.add(id, context);
      await mayEnd.promise;
    };
    const app = await t.app({ controllers: [listenerFor(subject, options, handle)] });
    await emitAll(await t.client(), subject, upTo(20));
    await eventually(() => expect(app.server.load()[0]?.waiting).toBe(19));
    const closed = app.server.close();
    mayEnd.open();
    await closed;
    expect(seen.data).toEqual(upTo(20));
  });

  it('calls an overridden close() before the drain, in a hybrid app too', async () => {
    const subject = fresh('orders');
    const [started, aborted] = [latch(), latch()];
    const steps: string[] = [];
    class AbortingServer extends ServerStan {
      override close() {
        aborted.open();
        return super.close();
      }
    }
    const handler = listenerFor(subject, { startAt: 'first' }, async () => {
      started.open();
      await aborted.promise;
      steps.push('handled');
    });
    const provider = { provide: 'database', useValue: { onModuleDestroy: () => steps.push('database closed') } };
    const module = moduleOf({ controllers: [handler], providers: [provider] });
    const app = await NestFactory.create(module, { logger: collectingLogger(), abortOnError: false });
    const { url: servers, clusterId, driver } = t.broker;
    app.connectMicroservice({
      strategy: new AbortingServer({
        servers,
        clusterId,
        driver,
        clientId: fresh('shop'),
        subscription: { durableName: false },
      }),
    });
    await app.startAllMicroservices();
    await (await t.client()).emitAsync(subject, 1);
    await started.wait();
    await app.close();
    expect(steps).toEqual(['handled', 'database closed']);
  });

  it.each<[string, () => Promise<void>]>([
    ['does nothing', async () => undefined],
    ['throws', () => Promise.reject(new Error('the pool has already ended'))],
  ])('closes the session if an overridden close() %s when it is called again', async (_name, closeAgain) => {
    class OnceClosingServer extends ServerStan {
      private isClosed = false;

      override close() {
        if (this.isClosed) return closeAgain();
        this.isClosed = true;
        return super.close();
      }
    }
    const module = moduleOf({ controllers: [listenerFor(fresh('orders'), {}, () => undefined)] });
    const app = await NestFactory.create(module, { logger: collectingLogger(), abortOnError: false });
    const { url: servers, clusterId, driver } = t.broker;
    const strategy = new OnceClosingServer({
      servers,
      clusterId,
      driver,
      clientId: fresh('shop'),
      subscription: { durableName: false },
    });
    const statuses: string[] = [];
    strategy.status.subscribe((status) => statuses.push(status));
    app.connectMicroservice({ strategy });
    await app.startAllMicroservices();
    await Promise.allSettled([app.close()]);
    expect(statuses.at(-1)).toBe('closed');
  });

  describe('in a queue group', () => {
    /** Starts an instance, lets it receive event 0, and stops it; a second instance stays. The hooks wait for the test. */
    async function stopOneOfTwo(
      extra: StanSubscriptionOptions,
      handle: Handle,
      onModuleDestroy = (): void => undefined,
    ) {
      const subject = fresh('orders');
      // Long, so that no event reaches the other instance because its ack wait has expired.
      const options = { ...durableQueue(fresh('orders')), ackWaitMs: 600_000, ackMode: 'afterHandler', ...extra };
      const [started, hooksMayEnd] = [latch(), latch()];
      const hooks = { onModuleDestroy, beforeApplicationShutdown: () => hooksMayEnd.promise };
      const stopping = await t.app({
        controllers: [
          listenerFor(subject, options, (id, context) => {
            started.open();
            return handle(id, context);
          }),
        ],
        providers: [{ provide: 'hooks', useValue: hooks }],
      });
      onTestFinished(() => hooksMayEnd.open());
      const client = await t.client();
      await client.emitAsync(subject, 0);
      await started.wait();
      const handled: number[] = [];
      const handleAndAck = (id: number, context: StanContext) => {
        handled.push(id);
        context.ack();
      };
      await t.app({ controllers: [listenerFor(subject, options, handleAndAck)] });
      const closed = stopping.close();
      const expectHandledByOther = async () => {
        await emitAll(client, subject, upTo(21).slice(1));
        await t.eventually(() => expect(handled.toSorted((a, b) => a - b)).toEqual(upTo(21).slice(1)));
      };
      const end = async () => {
        hooksMayEnd.open();
        await closed;
      };
      return { stopping, expectHandledByOther, end };
    }

    it('leaves new events to the other instances while its lifecycle hooks run', async () => {
      const group = await stopOneOfTwo({}, () => undefined);
      await group.expectHandledByOther();
      await group.end();
    });

    it('leaves once a lifecycle hook has acked its last event', async () => {
      let unacked: StanContext | undefined;
      const keep: Handle = (_id, context) => void (unacked = context);
      const group = await stopOneOfTwo({ ackMode: 'manual' }, keep, () => unacked?.ack());
      await group.expectHandledByOther();
      await group.end();
    });

    if (t.name.includes('jetstream')) {
      it('takes no new events while a handler is still running', async () => {
        const mayEnd = latch();
        const group = await stopOneOfTwo({}, () => mayEnd.promise);
        // Events sent before the server learns of the shutdown would wait for the handler.
        await group.stopping.server.unwrap<{ flush(): Promise<void> }>().flush();
        await group.expectHandledByOther();
        mayEnd.open();
        await group.end();
      });

      it('releases its waiting events, but not its running ones, while a handler is still running', async () => {
        const subject = fresh('orders');
        const options = { ...durableQueue(fresh('orders')), ackWaitMs: 600_000, concurrency: 2, maxInFlight: 64 };
        const mayEnd = latch();
        onTestFinished(() => mayEnd.open());
        const stopping = await t.app({ controllers: [listenerFor(subject, options, () => mayEnd.promise)] });
        await emitAll(await t.client(), subject, upTo(6));
        await eventually(() => stopping.server.load()[0]?.waiting === 4);
        const seen = new Recorder<number>();
        await t.app({ controllers: [listenerFor(subject, options, (id: number, context) => seen.add(id, context))] });
        const closed = stopping.close();
        await eventually(() => expect(seen.data).toEqual([2, 3, 4, 5]));
        expect(stopping.server.load()[0]?.running).toBe(2);
        mayEnd.open();
        await closed;
      });

      it.skipIf(natsServerMinor() < 11)('hands over singleActive while its lifecycle hooks run', async () => {
        const group = await stopOneOfTwo({ singleActive: true, concurrency: 1 }, () => undefined);
        await group.expectHandledByOther();
        await group.end();
      });
    }
  });

  describe('close', () => {
    it('is idempotent, also when called concurrently', async () => {
      const { app } = await t.app({ controllers: [listenerFor(fresh('orders'), {}, () => undefined)] });
      await Promise.all([app.close(), app.close()]);
      await app.close();
    });

    it('aborts a connection attempt to an unreachable broker', async () => {
      const nowhere = `nats://127.0.0.1:${await freePort()}`;
      let starting: Promise<unknown> | undefined;
      const app = await new Promise<{ close(): Promise<void> }>((resolve) => {
        starting = t.app({
          server: { servers: nowhere },
          controllers: [listenerFor(fresh('orders'), {}, () => undefined)],
          configure: resolve,
        });
      });
      const outcome = expect(starting).rejects.toMatchObject({ code: 'STAN_CLOSED' });
      await app.close();
      await outcome;
    });

    it('aborts a reconnect attempt', async () => {
      const subject = fresh('orders');
      const proxy = await startTcpProxy(() => t.broker.port);
      const app = await t.app({
        server: { servers: proxy.url, drainTimeoutMs: 300, connectTimeoutMs: 500 },
        controllers: [listenerFor(subject, durableQueue(fresh('orders')), () => undefined)],
      });
      // On a busy machine, the first connection takes several attempts.
      const firstAttempts = proxy.acceptedCount;
      proxy.refuse();
      await eventually(() => proxy.acceptedCount > firstAttempts, { what: 'an attempt to reconnect' });
      await app.close();
      // An attempt from before the close may still wait in the proxy's accept queue. One turn may skip the poll phase.
      await nextTurn();
      await nextTurn();
      const attempts = proxy.acceptedCount;
      await t.pass(500);
      expect(proxy.acceptedCount).toBe(attempts);
    });

    it('can be called from inside a handler', async () => {
      const subject = fresh('orders');
      const closed = latch();
      const app = await t.app({
        server: { drainTimeoutMs: 10_000 },
        controllers: [listenerFor(subject, durableQueue(fresh('orders')), () => void app.close().then(closed.open))],
      });
      await (await t.client()).emitAsync(subject, 1);
      await closed.wait({ what: 'close() to finish' });
      expect(await t.broker.facts.subscriptions(subject)).toMatchObject([{ is_offline: true, pending_count: 0 }]);
    });
  });

  it('allows a restart under the same names, which resumes from the same position', async () => {
    const subject = fresh('orders');
    const clientId = fresh('service');
    const group = durableQueue(fresh('orders'));
    const seen = new Recorder<number>();
    const client = await t.client();
    for (const id of upTo(5)) {
      const app = await t.app({
        server: { clientId },
        controllers: [listenerFor(subject, group, (value: number, context) => seen.add(value, context))],
      });
      await client.emitAsync(subject, id);
      await eventually(() => expect(seen.data).toEqual(upTo(id + 1)));
      await app.close();
    }
  });

  it('allows a closed client to connect again', async () => {
    const subject = fresh('orders');
    const client = await t.client();
    await client.emitAsync(subject, 1);
    await client.close();
    await client.connect();
    await client.emitAsync(subject, 2);
    expect(await t.broker.facts.storedCount(subject)).toBe(2);
  });
});
