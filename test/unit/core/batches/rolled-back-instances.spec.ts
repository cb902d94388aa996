import mongoose from 'mongoose';
import pg from 'pg';
import { expect, it } from 'vitest';
import { findRollback, InstanceSnapshot, watchItem } from '../../../../lib/core/batches/rolled-back-instances.js';

class Tenant {
  constructor(readonly pool: pg.Pool) {}
}

it.each<[string, (pool: pg.Pool) => object]>([
  ['plain data', (pool) => ({ pool })],
  ['a class instance', (pool) => new Tenant(pool)],
])('keeps accepting a pool inside %s after it has changed during a failed write', async (_name, createTenant) => {
  const pool = new pg.Pool();
  const tenant = createTenant(pool);
  const snapshot = new InstanceSnapshot();
  snapshot.add([{ tenant, row: 1 }]);
  // Changes the pool's properties, as a failed query does, but needs no connection.
  await pool.end();
  snapshot.markRolledBack(new Error('planned failure'));
  expect(findRollback({ tenant, row: 2 })).toBeUndefined();
});

it('keeps accepting a shared instance inside an item after it has changed during a failed write', () => {
  const tenant = new (class {
    requestCount = 0;
  })();
  const snapshot = new InstanceSnapshot();
  snapshot.add([{ tenant, row: 1 }]);
  tenant.requestCount += 1;
  snapshot.markRolledBack(new Error('planned failure'));
  expect(findRollback({ tenant, row: 2 })).toBeUndefined();
});

it('rejects a mongoose document that a failed write has marked as saved', () => {
  const document = new (mongoose.model('RolledBack', new mongoose.Schema({})))();
  const snapshot = new InstanceSnapshot();
  snapshot.add([{ document }]);
  document.isNew = false;
  const cause = new Error('planned failure');
  snapshot.markRolledBack(cause);
  expect(findRollback(document)).toEqual({ cause });
});

class Payment {
  readonly lines: { id?: number }[] = [{}];
  constructor(readonly payer: unknown = 'ada') {}
}

it.each<[string, unknown]>([
  ['a DTO', new Payment()],
  ['an ObjectId inside plain data', { id: new mongoose.Types.ObjectId() }],
  [
    'a DTO with a URL and a decimal',
    new Payment([new URL('https://example.com'), mongoose.Types.Decimal128.fromString('1.5')]),
  ],
])('lets an unchanged item be written again: %s', (_name, item) => {
  expect(watchItem(item)()).toBe(false);
});

it('reports an item as spoiled if a write has changed an instance deep inside it', () => {
  const payment = new Payment();
  const isSpoiled = watchItem({ order: new Payment(payment) });
  payment.lines[0].id = 7;
  expect(isSpoiled()).toBe(true);
});

it.each<[string, unknown]>([
  ['a mongoose document inside a DTO', new Payment(new (mongoose.model('Watched', new mongoose.Schema({})))())],
  ['a proxy', new Payment(new Proxy({}, {}))],
  ['a function', { save: () => undefined }],
  ['a getter', Object.defineProperty({}, 'id', { get: () => 1 })],
  ['a very large instance', new Payment(Array.from({ length: 20_000 }, () => ({})))],
])('reports an item as spoiled if its state cannot be compared: %s', (_name, item) => {
  expect(watchItem(item)()).toBe(true);
});
