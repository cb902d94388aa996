// @module-tag starts-first
import { UseFilters, UseInterceptors } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { StanBatch, durableQueue } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { catchError, EMPTY, throwError } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import type { Contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { listMongoDatabases, listPostgresDatabases } from '../support/habits/databases.js';
import type { Database } from '../support/habits/databases.js';
import { habits, HandlerFailure } from '../support/habits/habits.js';
import type { Habit } from '../support/habits/habits.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { latch } from '../support/wait.js';

/*
 * Every habit on every adapter, in each kind of transaction. A cell is
 * - `exact`: the rows are right, if need be after a retry;
 * - `loud`: they are wrong, and an error that the handler did not throw itself says so;
 * - `silent`: neither. That is allowed only for a pitfall that the guide names.
 */

type Mode = 'inbox' | 'version' | 'batch' | 'transaction';
const modes: Mode[] = ['inbox', 'version', 'batch', 'transaction'];

interface Exception {
  readonly habit: keyof typeof habits;
  readonly adapters: RegExp;
  readonly mode?: Mode;
  readonly outcome: 'loud' | 'silent';
  readonly rows: string;
  /** The outcome depends on a race or on the library's version. */
  readonly mayBeExact?: true;
}

const exact = { outcome: 'exact', rows: 'a,b' };
const prismaAlone = { adapters: /Prisma without pool/, mode: 'transaction', outcome: 'silent' } as const;

/** The cells that are not exact. The last match counts. */
const exceptions: Exception[] = [
  { habit: 'forgotten await', adapters: /mongo/, outcome: 'loud', rows: 'a', mayBeExact: true },
  { habit: 'forgotten await that fails', ...prismaAlone, rows: '', mayBeExact: true },
  { habit: 'own rollback, write', adapters: /Prisma without pool/, outcome: 'loud', rows: 'a,b,b' },
  { habit: 'own rollback, write', adapters: /MikroORM/, mode: 'transaction', outcome: 'loud', rows: 'a,b,b' },
  { habit: 'own rollback, return', ...prismaAlone, rows: '' },
  { habit: 'own rollback, write', ...prismaAlone, rows: 'b' },
  { habit: 'own commit, return', adapters: /TypeORM/, mode: 'transaction', outcome: 'loud', rows: 'a,a,b,b' },
  // MikroORM 7.
  {
    habit: 'own commit, return',
    adapters: /MikroORM/,
    mode: 'transaction',
    outcome: 'loud',
    rows: 'a,a,b,b',
    mayBeExact: true,
  },
  { habit: 'own commit, throw', adapters: /./, outcome: 'loud', rows: 'a,a,b' },
  { habit: 'own commit, throw', adapters: /./, mode: 'transaction', outcome: 'silent', rows: 'a,a,b' },
  { habit: 'nested transaction, throw', adapters: /mongoose/, mode: 'transaction', outcome: 'silent', rows: 'a,b,c' },
  {
    habit: 'timer after a success',
    adapters: /^(TypeORM|Kysely|Knex|Prisma|MikroORM|mongo)/,
    outcome: 'loud',
    rows: 'a',
  },
  {
    habit: 'timer after a failure',
    adapters: /TransactionHost over TypeORM/,
    mode: 'transaction',
    outcome: 'silent',
    rows: 'a,b,b',
  },
  { habit: 'entity loaded earlier', adapters: /MikroORM|implicit/, outcome: 'silent', rows: 'a,old' },
  { habit: 'entity loaded earlier', adapters: /MikroORM/, mode: 'transaction', outcome: 'loud', rows: 'a,old' },
  { habit: 'error that a filter swallows', adapters: /./, outcome: 'silent', rows: 'a' },
];

contract('the habits of handlers', (t) => {
  describe('on Postgres', () => declareTests(t, listPostgresDatabases(usePostgres())));
  describeWithMongo('on MongoDB', () => declareTests(t, listMongoDatabases(useMongo())));
});

function declareTests(t: Contract, databases: Record<string, () => Promise<Database>>): void {
  for (const [adapter, open] of Object.entries(databases)) {
    it(`are exact, loud or a documented pitfall with ${adapter}`, async () => {
      const db = await open();
      const handle = await startService(t, db);
      const unexpected: string[] = [];
      for (const [name, habit] of Object.entries<Habit>(habits)) {
        for (const mode of modes) {
          if (habit.usesEntity && db.loadEntity === undefined) continue;
          // Nest's enhancers surround neither a batch's write nor the callback of `transaction()`.
          if (habit.enhancer && (mode === 'batch' || mode === 'transaction')) continue;
          const { outcome, rows, details } = await runCell(db, habit, (cell) => handle(mode, cell));
          const exception = exceptions.findLast(
            (row) => row.habit === name && row.adapters.test(adapter) && (row.mode ?? mode) === mode,
          );
          const expected = exception === undefined || (exception.mayBeExact && outcome === 'exact') ? exact : exception;
          if (outcome !== expected.outcome || rows !== expected.rows)
            unexpected.push(
              `${name}, ${mode}: expected ${expected.outcome} with rows ${expected.rows}, got ${outcome} with ${details}`,
            );
        }
      }
      expect(unexpected).toEqual([]);
    });
  }
}

/** One event. */
interface Cell {
  readonly habit: Habit;
  readonly work: (tx: unknown) => Promise<unknown>;
  /** The reported failures. */
  readonly errors: unknown[];
}

async function runCell(db: Database, habit: Habit, handle: (cell: Cell) => Promise<void>) {
  const save = habit.usesEntity ? await db.loadEntity!('b') : (tx: unknown) => db.write(tx, 'b');
  const [errors, forgotten, ended] = [[] as unknown[], [] as Promise<unknown>[], latch()];
  const forget = (work: Promise<unknown>) => void forgotten.push(work.catch((error: unknown) => errors.push(error)));
  let runs = 0;
  const work = async (tx: unknown) => {
    const isFirst = (runs += 1) === 1;
    await db.write(tx, 'a');
    return isFirst ? habit.run({ db, tx, forget, ended: ended.promise, writeB: () => save(tx) }) : save(tx);
  };
  await handle({ habit, work, errors });
  ended.open();
  await Promise.all(forgotten);
  const rows = (await db.take()).join();
  const details = `rows ${rows} after ${runs} runs, errors: ${errors.join('; ').replace(/\s+/g, ' ')}`;
  // A conflict must not use up an attempt.
  if (rows === 'a,b') return { outcome: habit.enhancer && errors.length > 0 ? 'counted' : 'exact', rows, details };
  return { outcome: errors.some((error) => !(error instanceof HandlerFailure)) ? 'loud' : 'silent', rows, details };
}

/** Resolves with a function that handles one event at a time, with one retry. */
async function startService(t: Contract, { store }: Database) {
  let current: Cell;
  let onDone: () => void;
  const batch = new StanBatch((_items, tx) => current.work(tx), { inbox: { id: 'header' } });
  const replace = (error: Error) => throwError(() => new RpcException(error.message));
  const filter = {
    catch: (error: Error) => {
      if (current.habit.enhancer === 'swallowingFilter') return EMPTY;
      return current.habit.enhancer === 'replacingFilter' ? replace(error) : throwError(() => error);
    },
  };
  const interceptor = {
    intercept: (_context, next) =>
      current.habit.enhancer === 'replacingInterceptor' ? next.handle().pipe(catchError(replace)) : next.handle(),
  };
  const enhancers = [UseFilters(filter), UseInterceptors(interceptor)];
  const inTransaction = (_data: never, context: StanContext) => current.work(context.getTransaction());
  const version = { stream: 'cell', key: ({ id }) => id, version: () => 0 };
  const prefix = fresh('habit');
  const { server } = await t.app({
    controllers: [
      listenerFor(`${prefix}.inbox`, { inbox: { id: 'header' } }, inTransaction, enhancers),
      listenerFor(`${prefix}.version`, { version }, inTransaction, enhancers),
      listenerFor(`${prefix}.batch`, {}, (data, context) => batch.add(data, context)),
    ],
    server: { store, subscription: { ...durableQueue(prefix), retry: { attempts: 2, delayMs: 0 } } },
  });
  server.on('handled', () => onDone());
  server.on('deliverySkipped', () => onDone());
  server.on('handlerError', ({ error }) => current.errors.push(error));
  const client = await t.client();
  return async (mode: Mode, cell: Cell): Promise<void> => {
    current = cell;
    if (mode === 'transaction') {
      const run = () => store.transaction(cell.work);
      await run().catch((error: unknown) => (cell.errors.push(error), run()));
      return;
    }
    const [done, id] = [latch(), fresh('cell')];
    onDone = () => done.open();
    await client.emitAsync(`${prefix}.${mode}`, { id }, { id });
    await done.wait();
  };
}
