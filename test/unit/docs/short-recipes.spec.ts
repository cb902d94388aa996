// @module-tag slow
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { EntityManager, MikroORM } from '@mikro-orm/core';
import { Controller } from '@nestjs/common';
import { MessagePattern } from '@nestjs/microservices';
import { describe, expect, it, vi } from 'vitest';
import { ClientStan, StanModule } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { createService, importCode, root, startModule } from './examples.js';

const page = readFileSync(join(root, 'docs/start/recipes.md'), 'utf8');
const readCode = (heading) => /```ts\n(.*?)```/s.exec(page.split(`## ${heading}\n`)[1])[1];
const start = (controller, options) =>
  startModule(
    createService({ imports: [StanModule.forRoot({ service: 'orders', ...options })], controllers: [controller] }),
  );

describe('docs/start/recipes.md', () => {
  async function receiveCloudEvents(envelopes) {
    const { deserializer } = await importCode(readCode('CloudEvents'));
    const handled = [];
    const listener = listenerFor('order.placed', { inbox: { id: 'header' } }, (data) => void handled.push(data));
    const harness = await start(listener, { deserializer, store: new MemoryEventStore() });
    for (const [index, envelope] of envelopes.entries()) {
      await harness.get(ClientStan).emitAsync('order.placed', { type: 'order.placed', data: index, ...envelope });
      await harness.acked('order.placed', undefined, { times: index + 1 });
    }
    return { handled, deadLetters: harness.facts('emitted', 'orders:dead').length };
  }

  it('skips a CloudEvent only if both its source and its id are repeated', async () => {
    const envelopes = ['/shop', '/app', '/shop'].map((source) => ({ source, id: '1' }));
    expect(await receiveCloudEvents(envelopes)).toEqual({ handled: [0, 1], deadLetters: 0 });
  });

  it('dead-letters a CloudEvent without an id', async () => {
    expect(await receiveCloudEvents([{ source: '/shop' }])).toEqual({ handled: [], deadLetters: 1 });
  });

  it('encrypts an event, but neither a request nor its reply', async () => {
    const keys = `const keys = [Buffer.from('${randomBytes(32).toString('hex')}', 'hex')];`;
    const { serializer, deserializer } = await importCode(readCode('Encrypted payloads').replace(/^declare .*/m, keys));
    const [serialize, deserialize] = [vi.spyOn(serializer, 'serialize'), vi.spyOn(deserializer, 'deserialize')];
    @Controller()
    class Cards {
      @MessagePattern('card.get')
      get() {
        return 'secret';
      }
    }
    const harness = await start(Cards, { serializer, deserializer, answerRequests: true });
    const client = harness.get(ClientStan);
    expect(await client.sendAsync('card.get', 'secret')).toBe('secret');
    expect([serialize.mock.calls, deserialize.mock.calls]).toEqual([[], []]);

    await client.emitAsync('card.saved', 'secret');
    expect(serialize.mock.results[0].value.includes('secret')).toBe(false);
  });
});

describe('the MikroORM recipe', () => {
  const postgres = usePostgres();

  async function startOrders(code = readCode('MikroORM')) {
    const database = postgres.schema();
    await postgres.pool.query(`CREATE DATABASE ${database}`);
    vi.stubEnv('DATABASE_URL', Object.assign(new URL(postgres.url), { pathname: database }).href);
    cleanUpAfterTest(() => void vi.unstubAllEnvs());
    const { config, OrdersModule } = await importCode(code);
    const orm = await MikroORM.init(config);
    cleanUpAfterTest(() => orm.close());
    await orm.schema.update();
    // The providers of MikroOrmModule.forRoot().
    const providers = [
      { provide: MikroORM, useValue: orm },
      { provide: EntityManager, useValue: orm.em },
    ];
    // eslint-disable-next-line @typescript-eslint/no-extraneous-class -- the class of a dynamic module
    const ormModule = { module: class OrmModule {}, global: true, providers, exports: providers };
    return { orm, harness: await startModule(createService({ imports: [ormModule, OrdersModule] })) };
  }

  it("books a duplicate payment once, also if the app's schema is updated in between", async () => {
    const { orm, harness } = await startOrders();
    const pay = () => harness.emit('payment.received', { id: '17', amount: 20 }, { id: 'payment-1' });
    await harness.emit('order.placed', { id: '17' });
    await harness.acked('order.placed');
    await pay();
    await harness.emitted('payment.booked');

    await orm.schema.update();
    await harness.advance('3m');
    await pay();
    await harness.acked('payment.received', undefined, { times: 2 });
    expect(await orm.em.getConnection().execute('TABLE orders')).toEqual([{ id: '17', paid: 20 }]);
  });

  it('needs its @CreateRequestContext() and its ignoreSchema', async () => {
    const { orm, harness } = await startOrders(
      readCode('MikroORM').replaceAll(/^ +(@CreateRequestContext|schemaGenerator).*/gm, ''),
    );
    await harness.emit('order.placed', { id: '17' });
    expect((await harness.failed('order.placed')).error.message).toMatch(/global EntityManager/);
    expect(await orm.schema.getUpdateSchemaSQL()).toMatch(/drop table .*nestjs_stan/);
  });
});
