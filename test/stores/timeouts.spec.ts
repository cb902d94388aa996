import { durableQueue } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import type { Contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { listMongoDatabases, listPostgresDatabases } from '../support/habits/databases.js';
import type { Database } from '../support/habits/databases.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { eventually, latch } from '../support/wait.js';

contract('a timeout in a transaction', (t) => {
  describe('on Postgres', () => declareTests(t, listPostgresDatabases(usePostgres())));
  describeWithMongo('on MongoDB', () => declareTests(t, listMongoDatabases(useMongo())));
});

function declareTests(t: Contract, databases: Record<string, () => Promise<Database>>): void {
  for (const [adapter, open] of Object.entries(databases))
    it(`rolls back while the handler keeps running, and fails its later writes, with ${adapter}`, async () => {
      const db = await open();
      const [subject, service, released] = [fresh('export'), fresh('exports'), latch()];
      let first: StanContext | undefined;
      let lateWrite: unknown;
      const handle = async (_data, context: StanContext) => {
        const tx = context.getTransaction();
        if (first !== undefined) return db.write(tx, 'retry');
        first = context;
        await Promise.allSettled([db.write(tx, 'early').then(() => db.block(tx)), released.promise]);
        lateWrite = await db.write(tx, 'late').catch((error: unknown) => error);
        context.ack();
      };
      const failures: unknown[] = [];
      const options = { timeoutMs: 300, ackWaitMs: 1_000, inbox: { id: 'header', consumer: service } } as const;
      await t.app({
        controllers: [listenerFor(subject, options, handle)],
        server: { store: db.store, subscription: durableQueue(service) },
        onServer: (server) => server.on('handlerError', ({ error }) => void failures.push(error)),
      });
      await (await t.client()).emitAsync(subject, {}, { id: 'one' });
      await eventually(() => first !== undefined);

      // The run's transaction locks the id until it is rolled back.
      const undo = new Error('undo');
      const recordId = async (tx) => {
        expect(await db.store.recordInbox(tx, service, 'one', Date.now())).toBe(true);
        throw undo;
      };
      await eventually(() => expect(db.store.transaction(recordId)).rejects.toBe(undo));
      expect(failures).toEqual([]);

      released.open();
      await eventually(() => failures.length > 0);
      expect([failures, lateWrite]).toMatchObject([[{ code: 'STAN_HANDLER_TIMEOUT' }], expect.any(Error)]);
      const rows: string[] = [];
      await t.eventually(async () => rows.push(...(await db.take())) > 0);
      expect(rows).toEqual(['retry']);
    });
}
