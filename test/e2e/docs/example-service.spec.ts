// @module-tag slow
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { NestFactory } from '@nestjs/core';
import { DataSource } from 'typeorm';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { StanHealthIndicator, startService } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import { findViolations } from '../infra/kubernetes-schema.js';
import { getContainer, statefulSet } from '../infra/manifests.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { root, writePageFiles } from './page-files.js';

const page = await readFile(join(root, 'docs/start/example-service.md'), 'utf8');
const manifest = parse(/```yaml\n(.*?)```/s.exec(page)[1]);
const folder = await writePageFiles('example-service', page);
const jetStreamPage = page.replace("// broker: 'jetstream',", "broker: 'jetstream',");
const jetStreamFolder = await writePageFiles('example-service-jetstream', jetStreamPage);

describe('docs/start/example-service.md', () => {
  const postgres = usePostgres();
  beforeAll(() => {
    vi.stubEnv('DATABASE_URL', postgres.url);
    vi.stubEnv('TEST_DATABASE_URL', postgres.url);
  });
  afterAll(() => void vi.unstubAllEnvs());

  describe('its own test', async () => {
    await import(join(folder, 'orders.spec.ts'));
  });

  it('shows how to run its test on JetStream', () => expect(jetStreamPage).not.toBe(page));

  describe('its own test, on JetStream', async () => {
    await import(join(jetStreamFolder, 'orders.spec.ts'));
  });

  it('runs on JetStream: it is healthy, a payment cancels the expiry, and a late payment is refused', async () => {
    const { AppModule } = await import(join(folder, 'app.module.ts'));
    let url;
    let health;
    const harness = await StanTestHarness.start({
      broker: 'jetstream',
      timeoutMs: 30_000,
      app: async () => {
        const app = await NestFactory.create(AppModule, { logger: false });
        await startService(app, 0, '127.0.0.1');
        url = await app.getUrl();
        health = app.get(StanHealthIndicator);
        return app;
      },
    });
    cleanUpAfterTest(() => harness.close());
    const createOrder = async () => {
      const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"price":20}' };
      return (await (await fetch(`${url}/orders`, request)).json()).id;
    };
    const [paid, unpaid] = [await createOrder(), await createOrder()];
    await harness.emitted('order:created', ({ id }) => id === paid);
    expect(await health.check('stan')).toMatchObject({ stan: { status: 'up' } });

    await harness.emit('payment:received', { orderId: paid, amount: 20, paidAt: new Date() }, { id: paid });
    await harness.acked('payment:received');
    await harness.advance('15m');
    await harness.acked('order:expired', ({ id }) => id === unpaid);

    expect(harness.facts('emitted', 'order:expired').map(({ data }) => data.id)).toEqual([unpaid]);

    const paidAt = new Date(Date.now() + 3_600_000);
    await harness.emit('payment:received', { orderId: unpaid, amount: 20, paidAt }, { id: unpaid });
    expect((await harness.emitted('payment:refused')).data).toEqual({ orderId: unpaid, amount: 20 });
    expect((await harness.emitted('payment:refused')).headers.get('id')).toMatch(/^[\da-f-]{14}8[\da-f-]{21}$/);
  });

  it.for([
    { early: [1], late: [], paid: 1, expired: true },
    { early: [], late: [1], paid: 1, expired: true },
    { early: [15, 5], late: [], paid: 20, expired: false },
    { early: [15], late: [5], paid: 20, expired: false },
    { early: [20, -20], late: [], paid: 20, expired: false },
  ])(
    'an order of 20 has expired: $expired if timely payments of $early arrive before its expiry and $late after it',
    async ({ early, late, ...expected }) => {
      const { AppModule } = await import(join(folder, 'app.module.ts'));
      const { Order, OrdersController } = await import(join(folder, 'orders.controller.ts'));
      const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 30_000 });
      cleanUpAfterTest(() => harness.close());
      const { id } = await harness.get(OrdersController).create(20);
      const paidAt = new Date();
      const pay = async (amount) => {
        await harness.emit('payment:received', { orderId: id, amount, paidAt }, { id: `${id}/${amount}` });
        await harness.acked('payment:received', (payment) => payment.amount === amount);
      };
      for (const amount of early) await pay(amount);
      await harness.advance('16m');
      await harness.settle();
      for (const amount of late) await pay(amount);

      expect(await harness.get(DataSource).manager.findOneBy(Order, { id })).toMatchObject(expected);
    },
  );

  it('shows how to copy the tarball into the image if, and only if, the README installs from one', async () => {
    const { name } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
    const readme = await readFile(join(root, 'README.md'), 'utf8');
    expect(page).toContain('COPY package*.json ./\nRUN npm ci\n');
    expect(page.includes(`COPY package*.json ${name}-*.tgz ./`)).toBe(readme.includes(`npm i ./${name}-*.tgz`));
  });

  it('has a manifest that fits the schema of Kubernetes', () => {
    expect(findViolations([manifest])).toEqual([]);
  });

  it('has a manifest with the security contexts of the sample', () => {
    const { securityContext, containers } = manifest.spec.template.spec;
    expect(securityContext).toEqual(statefulSet('orders').spec.template.spec.securityContext);
    expect(containers[0].securityContext).toEqual(getContainer('orders').securityContext);
  });

  it('has pods with the label that the migration waits for, as the sample does', async () => {
    const guide = await readFile(join(root, 'docs/stan/migrating-to-jetstream.md'), 'utf8');
    const [, key, value] = /^kubectl wait .* -l (\S+)=(\S+)/m.exec(guide);
    for (const { spec } of [manifest, statefulSet('orders')]) expect(spec.template.metadata.labels[key]).toBe(value);
  });
});
