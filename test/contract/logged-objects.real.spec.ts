// @module-tag slow
import { inspect } from 'node:util';
import { Controller } from '@nestjs/common';
import { Ctx, MessagePattern } from '@nestjs/microservices';
import { MongoClient } from 'mongodb';
import { StanBatch, StanLag, StanMonitoring, StanOutbox } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { MemoryEventStore } from 'nestjs-stan/testing';
import pg from 'pg';
import { Registry } from 'prom-client';
import { describe, expect, it } from 'vitest';
import { openTelemetry } from '../../lib/telemetry/opentelemetry/index.js';
import { StanMetrics, StanMetricsModule } from '../../lib/telemetry/prometheus/index.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor } from '../support/contract.js';
import { findRealServer, startRealServer } from '../support/real-server.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

const secret = 'S3CR3T';

describe.each(['stan', 'jetstream'] as const)('a service on %s with a password', (kind) => {
  it.skipIf(!findRealServer(kind))('hands out no object that shows it when logged', async () => {
    const real = await startRealServer({ kind, args: ['--user', 'app', '--pass', secret] });
    const [url, monitoringUrl] = [real.url, real.monitoringUrl].map((one) => one.replace('//', `//app:${secret}@`));
    const driver = kind === 'jetstream' ? jetstream() : undefined;
    const leaks: string[] = [];
    let handled = 0;

    const batch = new StanBatch(async () => void leaks.push(...findLeaks({ batch })));
    const onEvent = async (data, context) => {
      const added = batch.add(data, context);
      leaks.push(...findLeaks({ batch }));
      await added;
      leaks.push(...findLeaks({ context, args: context.getArgs(), message: context.getMessage() }));
      handled += 1;
    };
    @Controller()
    class Quotes {
      @MessagePattern('quote')
      quote(@Ctx() requestContext) {
        return findLeaks({ requestContext });
      }
    }
    const [telemetry, registry] = [openTelemetry(), new Registry()];
    // Like a custom store, or the open transaction of a database, it leads to a password.
    const store = Object.assign(new MemoryEventStore(), { url });
    const { app, server, client, health } = await startServiceApp(
      { url, clusterId: real.clusterId, driver },
      {
        options: { service: 'pay', answerRequests: true, telemetry, store, outbox: true },
        controllers: [listenerFor('charge', {}, onEvent), Quotes],
        imports: [StanMetricsModule.register({ registry })],
      },
    );
    const emitted = client.emit('charge', 1);
    const receipt = await client.emitAsync('charge', 'x'.repeat(200_000));
    await eventually(() => handled === 2);
    leaks.push(...(await client.sendAsync('quote', {})));

    const admin = new StanAdmin({ servers: url, clusterId: real.clusterId, driver, monitoring: monitoringUrl });
    cleanUpAfterTest(() => admin.close());
    await admin.overview();
    const { deadLetters, retries, schedules, running, delayed, parked, outbox: adminOutbox } = admin;
    const monitoring = new StanMonitoring({ url: monitoringUrl });
    const objects = {
      server,
      client,
      health,
      driver,
      telemetry,
      registry,
      emitted,
      receipt,
      monitoring,
      admin,
      deadLetters,
      retries,
      schedules,
      running,
      delayed,
      parked,
      adminOutbox,
      statuses: [server.status, client.status],
      subscriptions: server.subscriptions(),
      outbox: app.get(StanOutbox),
      lags: [app.get(StanLag), new StanLag({ monitoring })],
      metrics: app.get(StanMetrics),
    };
    expect([...leaks, ...findLeaks(objects)]).toEqual([]);
    expect(inspect(client)).toMatch(/^ClientStan \{\s+clientId: 'pay/);
  });
});

it('shows no password of a database or of the embedded broker', async () => {
  const pool = new pg.Pool({ connectionString: `postgres://app:${secret}@127.0.0.1/orders` });
  cleanUpAfterTest(() => pool.end());
  const broker = await StanBroker.start({ port: 0, auth: { token: secret } });
  cleanUpAfterTest(() => broker.close());
  const [sql, mongo] = [fromPg(pool), fromMongo(new MongoClient(`mongodb://app:${secret}@127.0.0.1/orders`))];
  const stores = { postgres: new PostgresEventStore(sql), mongodb: new MongoEventStore(mongo) };
  expect(findLeaks({ sql, mongo, ...stores, broker, faults: broker.faults })).toEqual([]);
});

function findLeaks(objects: Record<string, unknown>): string[] {
  return Object.entries(objects).flatMap(([name, value]) =>
    Object.entries({ inspect: inspect(value, { depth: 8 }), JSON: stringify(value) })
      .filter(([, text]) => text.includes(secret))
      .map(([how]) => `${name} (${how})`),
  );
}

/** Like a logger, it leaves out cycles. */
function stringify(root: unknown): string {
  const seen = new Set();
  return JSON.stringify([root], (_name, value) => {
    if (Object(value) !== value) return typeof value === 'bigint' ? String(value) : value;
    return seen.size < seen.add(value).size ? value : undefined;
  });
}
