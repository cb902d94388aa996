// @module-tag slow
import { Controller, Module } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { MessagePattern, Payload, Transport } from '@nestjs/microservices';
import type { StanContext } from 'nestjs-stan';
import {
  ClientStan,
  durableQueue,
  NonRetriableException,
  ServerStan,
  STAN_TRANSPORT,
  StanEventPattern,
  StanModule,
  startService,
} from 'nestjs-stan';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { Registry } from 'prom-client';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import type { ServiceApp } from '../support/service-app.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually, quietFor } from '../support/wait.js';

contract('a forRoot() service', (t) => {
  it('publishes, and handles each event on one instance, including old events', async () => {
    const [service, subject] = [fresh('orders'), fresh('tickets')];
    await emitAll(await t.client(), subject, upTo(10));
    const seen = new Recorder();
    const controllers = [listenerFor(subject, {}, (data, context) => seen.add(data, context))];
    const one = await startServiceApp(t.broker, { options: { service }, controllers });
    await startServiceApp(t.broker, { options: { service }, controllers });
    await emitAll(one.client, subject, [10, 11, 12]);
    await eventually(() => seen.count === 13);
    expect(seen.data.toSorted((a, b) => Number(a) - Number(b))).toEqual(upTo(13));
    expect(one.server.load().find((load) => load.subject === subject)).toMatchObject({
      queueGroup: service,
      durableName: service,
    });
    expect(await one.health.check()).toMatchObject({
      stan: { status: 'up', server: 'connected', client: 'connected' },
    });
  });

  it("stores a permanently failed event in the service's dead letters", async () => {
    const [service, subject] = [fresh('orders'), fresh('tickets')];
    const deadLetters: unknown[] = [];
    const refuse = () => {
      throw new NonRetriableException('no such ticket');
    };
    @Controller()
    class DeadLetters {
      @StanEventPattern(`${service}:dead`)
      dead(@Payload() deadLetter: unknown) {
        deadLetters.push(deadLetter);
      }
    }
    const { client } = await startServiceApp(t.broker, {
      options: { service },
      controllers: [listenerFor(subject, {}, refuse), DeadLetters],
    });
    await client.emitAsync(subject, 1);
    await eventually(() => deadLetters.length === 1);
    expect(deadLetters).toMatchObject([{ subject, error: { message: 'no such ticket' } }]);
  });

  it('opens no second session if it only publishes', async () => {
    const { client, health, server } = await startServiceApp(t.broker, { options: { service: fresh('tickets') } });
    await client.emitAsync(fresh('tickets'), 1);
    expect(await health.check()).toEqual({ stan: { status: 'up', client: 'connected' } });
    expect(() => server.unwrap()).toThrow('not connected');
  });

  it('lists the handlers that receive no events if only HTTP is started', async () => {
    const controllers = [listenerFor(fresh('tickets'), {}, () => undefined)];
    const { health, log } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers,
      start: (app) => app.listen(0, '127.0.0.1'),
    });
    await eventually(() =>
      log.some(({ text }) => text.includes('Listener.handle will get no events; start the app with')),
    );
    expect(await health.check()).toMatchObject({
      stan: { status: 'down', problems: [expect.stringContaining('startService(app, port)')] },
    });
  });

  it('starts only once, also in an app that already serves HTTP', async () => {
    const subject = fresh('tickets');
    const seen = new Recorder();
    const controllers = [listenerFor(subject, {}, (data, context) => seen.add(data, context))];
    const { client } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers,
      start: async (app) => {
        await app.listen(0, '127.0.0.1');
        await Promise.all([startService(app, 0), startService(app, 0)]);
      },
    });
    await client.emitAsync(subject, 1);
    await eventually(() => seen.count === 1);
    expect((await t.broker.facts.subscriptions(subject)).filter((one) => one.is_durable)).toHaveLength(1);
  });

  it('rejects a pipe that is set too late for events, and applies one that is set in time', async () => {
    const subject = fresh('tickets');
    const seen = new Recorder();
    const controllers = [listenerFor(subject, {}, (data, context) => seen.add(data, context))];
    const pipe = { transform: (value: unknown) => (typeof value === 'number' ? value + 1 : value) };
    const { app, client } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers,
      start: async (starting) => {
        starting.useGlobalPipes(pipe);
        await startService(starting, 0, '127.0.0.1');
      },
    });
    expect(() => app.useGlobalPipes(pipe)).toThrow(/useGlobalPipes\(\) .* make this call before startService\(\)/);
    await client.emitAsync(subject, 1);
    await eventually(() => seen.count === 1);
    expect(seen.data).toEqual([2]);
  });

  it('does not connect a server again that the app has connected with deferInitialization', async () => {
    const subject = fresh('tickets');
    const seen = new Recorder();
    const { app, client } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers: [listenerFor(subject, {}, (data, context) => seen.add(data, context))],
      start: (starting) => {
        starting.connectMicroservice({ strategy: starting.get(ServerStan) }, { deferInitialization: true });
        return startService(starting, 0, '127.0.0.1');
      },
    });
    expect(app.getMicroservices()).toHaveLength(1);
    await client.emitAsync(subject, 1);
    await eventually(() => seen.count === 1);
  });

  it('explains the fix if a guard written for HTTP rejects its events', async () => {
    const subject = fresh('tickets');
    @Module({ providers: [{ provide: APP_GUARD, useValue: { canActivate: () => false } }] })
    class Guards {}
    const { client, log } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      imports: [Guards],
      controllers: [listenerFor(subject, {}, () => undefined)],
    });
    await client.emitAsync(subject, 1);
    await eventually(() =>
      log.some(({ text }) => text.includes("must return true if context.getType() is not 'http'")),
    );
  });

  it('fails to start if a manually connected server would also run each event', async () => {
    const { url: servers, clusterId, driver } = t.broker;
    const startBeside = async (group: string, transportId: symbol) => {
      await startServiceApp(t.broker, {
        options: { service: 'orders' },
        controllers: [listenerFor(fresh('tickets'), {}, () => undefined)],
        start: async (app) => {
          const options = { servers, clusterId, clientId: fresh('shop'), subscription: durableQueue(group) };
          const strategy = new ServerStan({ ...options, ...(driver && { driver }) });
          strategy.setTransportId(transportId);
          app.connectMicroservice({ strategy });
          await startService(app, 0, '127.0.0.1');
        },
      });
    };
    await expect(startBeside('shop', STAN_TRANSPORT)).rejects.toThrow('matches two ServerStan');
    await startBeside('orders', STAN_TRANSPORT);
    await startBeside('shop', Symbol('east'));
  });

  it('is shared by all modules that import it', async () => {
    const { url, clusterId, driver } = t.broker;
    const options = { service: fresh('orders'), clientId: fresh('orders') };
    @Module({ imports: [StanModule.forRoot({ servers: url, clusterId, ...(driver && { driver }), ...options })] })
    class Tickets {
      constructor(readonly events: ClientStan) {}
    }
    const controllers = [listenerFor(fresh('tickets'), {}, () => undefined)];
    const { app, client, health } = await startServiceApp(t.broker, { options, imports: [Tickets], controllers });
    expect(app.get(Tickets).events === client).toBe(true);
    await eventually(async () => (await health.check()).stan.status === 'up');
  });

  it('reports modules that give it different names', async () => {
    const { url, clusterId, driver } = t.broker;
    const mails = StanModule.forRoot({ service: 'mails', servers: url, clusterId, ...(driver && { driver }) });
    const { log } = await startServiceApp(t.broker, { options: { service: 'orders' }, imports: [mails] });
    expect(
      log.filter(({ text }) => text.includes('for "mails", too, but all its handlers run as "orders"')),
    ).toHaveLength(1);
  });

  it("that only publishes does not warn about another transport's handlers", async () => {
    @Controller()
    class Orders {
      @MessagePattern('get_order', Transport.TCP)
      get() {
        return 1;
      }
    }
    const { health } = await startServiceApp(t.broker, {
      options: { service: fresh('tickets') },
      controllers: [Orders],
      start: async (app) => {
        // Nest 10 replaces the number 0 with its default port, 3000.
        app.connectMicroservice({ transport: Transport.TCP, options: { host: '127.0.0.1', port: '0' } });
        await startService(app, 0, '127.0.0.1');
      },
    });
    await eventually(async () => expect(await health.check()).toEqual({ stan: { status: 'up', client: 'connected' } }));
  });

  it('exports metrics without further options', async () => {
    const registry = new Registry();
    const subject = fresh('tickets');
    const { client } = await startServiceApp(t.broker, {
      options: { service: fresh('orders') },
      controllers: [listenerFor(subject, {}, () => undefined)],
      imports: [StanMetricsModule.register({ registry })],
    });
    await client.emitAsync(subject, 1);
    await eventually(async () => /stan_handled_total{[^}]*outcome="acked"[^}]*} 1/.test(await registry.metrics()));
    expect(await registry.metrics()).toMatch(/stan_session_up{client="client"} 1/);
    expect(await registry.metrics()).not.toContain('stan_monitoring_up 0');
  });

  it('logs the number of old events on the first start only', async () => {
    const [service, subject] = [fresh('orders'), fresh('tickets')];
    await emitAll(await t.client(), subject, upTo(30));
    const seen = new Recorder();
    const controllers = [listenerFor(subject, {}, (data, context) => seen.add(data, context))];
    const first = await startServiceApp(t.broker, { options: { service }, controllers });
    // They are not counted in a stream that has other subjects.
    const expected = `"${service}" handles "${subject}" from the beginning: (30 events are stored, )?the oldest .*another name`;
    await eventually(() => first.log.some(({ level, text }) => level === 'log' && new RegExp(expected).test(text)));
    await eventually(() => seen.count === 30);
    await first.close();
    await emitAll(await t.client(), subject, [30]);
    const next = await startServiceApp(t.broker, { options: { service }, controllers });
    await eventually(() => seen.count === 31);
    await quietFor(200);
    expect(next.log.filter(({ text }) => text.includes('from the beginning'))).toEqual([]);
  });

  it('logs neither a warning nor a hint at a rename if the first events came during a restart', async () => {
    const [service, subject] = [fresh('orders'), fresh('tickets')];
    const controllers = [listenerFor(subject, {}, () => undefined)];
    await (await startServiceApp(t.broker, { options: { service }, controllers })).close();
    await emitAll(await t.client(), subject, upTo(2));
    await quietFor(5);
    const { log } = await startServiceApp(t.broker, { options: { service }, controllers });
    await eventually(() => log.some(({ text }) => text.includes('from the beginning')));
    expect(log.filter(({ level, text }) => level === 'warn' || text.includes('another name'))).toEqual([]);
  });

  it('warns about another service with the same name and different subjects', async () => {
    const service = fresh('orders');
    const [shared, own, other] = [fresh('tickets'), fresh('payments'), fresh('mails')];
    const start = (subjects: string[]) =>
      startServiceApp(t.broker, {
        options: { service },
        controllers: subjects.map((subject) => listenerFor(subject, {}, () => undefined)),
      });
    const apps = [await start([shared, own]), await start([shared, own])];
    expect(findNameClashWarnings(apps)).toEqual([]);
    apps.push(await start([shared, other]));
    await eventually(() => findNameClashWarnings(apps).length === 3);
    expect(findNameClashWarnings(apps)).toEqual([
      expect.stringContaining(`"${other}"`),
      expect.stringContaining(`"${other}"`),
      expect.stringContaining(`"${own}"`),
    ]);
  });

  it('warns about another service with the same name that handles the same subjects in another class', async () => {
    const [service, subject] = [fresh('orders'), fresh('tickets')];
    const start = (name: string) => {
      const controller = listenerFor(subject, {}, () => undefined);
      Object.defineProperty(controller, 'name', { value: name });
      return startServiceApp(t.broker, { options: { service }, controllers: [controller] });
    };
    const apps = [await start('Orders'), await start('Orders')];
    expect(findNameClashWarnings(apps)).toEqual([]);
    apps.push(await start('Mails'));
    await eventually(() => findNameClashWarnings(apps).length === 3);
    expect(findNameClashWarnings(apps)).toEqual([
      expect.stringContaining(`handles "${subject}" in Mails.`),
      expect.stringContaining(`handles "${subject}" in Mails.`),
      expect.stringContaining(`handles "${subject}" in Orders.`),
    ]);
  });
});

function findNameClashWarnings(apps: readonly ServiceApp[]): string[] {
  return apps.flatMap(({ log }) =>
    log.map(({ text }) => text).filter((text) => text.startsWith('another program runs as')),
  );
}

contract(
  'a service on a server at its channel limit',
  (t) => {
    it('handles its events, and health reports the missing channels', async () => {
      const subject = fresh('tickets');
      const client = await t.client();
      await client.emitAsync(subject, 1);
      const seen = new Recorder();
      const refuse = (data: unknown, context: StanContext) => {
        seen.add(data, context);
        if (data === 2) throw new NonRetriableException('no such ticket');
      };
      const { app, health } = await startServiceApp(t.broker, {
        options: { service: 'orders' },
        controllers: [listenerFor(subject, {}, refuse)],
      });
      await client.emitAsync(subject, 2);
      await eventually(() => seen.count === 2);
      await eventually(() => app.get(ServerStan).problems().length === 3);
      expect((await health.check()).stan.status).toBe('degraded');
      expect(app.get(ServerStan).problems()).toEqual([
        expect.stringContaining('pauses from other instances are not received'),
        expect.stringContaining('dead letters cannot be replayed to their handlers'),
        expect.stringContaining('dead letters cannot be stored on "orders:dead", so their events stay'),
      ]);
    });
  },
  { maxChannels: 1, needs: ['stanWire'] },
);

contract(
  'a new service on a server that has room for exactly its subjects',
  (t) => {
    it('subscribes to all of them, and runs without its internal channels', async () => {
      const subjects = [fresh('tickets'), fresh('payments')];
      const seen = new Recorder();
      const controllers = subjects.map((subject) =>
        listenerFor(subject, {}, (data, context) => seen.add(data, context)),
      );
      const { app, client, log } = await startServiceApp(t.broker, { options: { service: 'orders' }, controllers });
      for (const subject of subjects) await client.emitAsync(subject, subject);
      await eventually(() => seen.count === 2);
      const missing = 'pauses from other instances are not received';
      expect(log.some(({ level, text }) => level === 'warn' && text.includes(missing))).toBe(true);
      expect(app.get(ServerStan).problems()).toContainEqual(expect.stringContaining(missing));
    });
  },
  { maxChannels: 2, needs: ['stanWire'] },
);
