import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { ClientStan, NonRetriableException, StanModule, startService } from 'nestjs-stan';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { describe, expect, it } from 'vitest';
import { startSystem } from '../../faults/permissions/fixture.js';
import { missingChromium, shows, withSkipReason } from '../../support/chromium.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { call } from '../../support/dashboard.js';
import { useBrowser } from '../../support/dashboard-page.js';
import { describeWithMongo, useMongo } from '../../support/mongodb/use-mongodb.js';
import { eventually } from '../../support/wait.js';

const patient = { timeoutMs: 60_000 };

describe.skipIf(missingChromium)(withSkipReason('the mounted dashboard in Chromium'), () => {
  describeWithMongo("with the app's MongoDB store and its login to the broker", () => {
    const mongo = useMongo();
    const open = useBrowser();

    it.each([
      ['Express', 'stan', () => new ExpressAdapter()],
      ['Fastify', 'jetstream', () => new FastifyAdapter()],
    ] as const)('on %s and %s, repairs a dead letter and skips a missing version', async (_, kind, createAdapter) => {
      const { server } = await startSystem(kind, {});
      const handled: unknown[] = [];
      const handle = (event: { total: unknown }) => {
        if (typeof event.total !== 'number') throw new NonRetriableException('the total is no number');
        handled.push(event.total);
      };
      const version = { stream: 'order', key: (event) => event.id, version: (event) => event.version };
      const store = new MongoEventStore(fromMongo(mongo.client, mongo.database()));
      const broker = kind === 'stan' ? { clusterId: server.clusterId } : { driver: jetstream() };
      const connection = { user: 'server', pass: 'secret' };
      const admin = kind === 'stan' ? { monitoring: server.monitoringUrl } : {};
      @Module({
        imports: [
          StanModule.forRoot({ service: 'shop', servers: server.url, ...broker, connection, store }),
          StanDashboardModule.forRoot({ auth: 'none', readOnly: false, redact: ['email'], admin }),
        ],
        controllers: [listenerFor('order.changed', { version }, handle)],
      })
      class AppModule {}
      const app = await NestFactory.create(AppModule, createAdapter(), { logger: false, abortOnError: false });
      cleanUpAfterTest(() => app.close());
      await startService(app, 0, '127.0.0.1');
      const url = `${await app.getUrl()}/stan`;
      await app.get(ClientStan).emitAsync('order.changed', { id: 'a', version: 0, total: '1,5' });
      await app.get(ClientStan).emitAsync('order.changed', { id: 'b', version: 1, total: 2 });
      for (const path of ['parked', 'dead-letters?service=shop'])
        await eventually(async () => (await call({ url }, `api/${path}`)).body.items?.length === 1, patient);

      const page = await open(`${url}#/dead-letters?service=shop`);
      await page.getByRole('button', { name: 'Edit and replay…' }).click();
      await page.getByRole('textbox', { name: 'Payload' }).fill('{ "id": "a", "version": 0, "total": 1.5 }');
      await page.getByRole('button', { name: 'Replay edited' }).click();
      await shows(page.locator('.notice'), /1 handled/);
      await page.getByRole('link', { name: 'Waiting' }).click();
      await page.getByRole('button', { name: 'Skip order b' }).click();
      await page.getByRole('button', { name: 'Skip', exact: true }).click();
      await eventually(() => expect(handled).toEqual([1.5, 2]), patient);
    });
  });
});
