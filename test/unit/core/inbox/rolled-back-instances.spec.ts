import mongoose from 'mongoose';
import pg from 'pg';
import { expect, it } from 'vitest';
import { findRollback, InstanceSnapshot } from '../../../../lib/core/inbox/rolled-back-instances.js';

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
