import type { Database } from './databases.js';

/** What a handler throws on purpose. */
export class HandlerFailure extends Error {}

export interface HabitRun {
  readonly db: Database;
  readonly tx: unknown;
  /** Starts work that the handler does not await, and records its error. */
  readonly forget: (work: Promise<unknown>) => void;
  /** Resolves when the event has been handled, after all retries. */
  readonly ended: Promise<void>;
  /** Writes the row "b": with `save()` of an entity that was loaded before the first run, if the habit has `usesEntity`. */
  readonly writeB: () => Promise<unknown>;
}

export interface Habit {
  /** The first run, after it has written the row "a". A retry writes "a" and "b", and nothing else. */
  readonly run: (run: HabitRun) => Promise<unknown>;
  readonly usesEntity?: true;
  /** What stands between the handler and the transport. */
  readonly enhancer?: 'replacingFilter' | 'swallowingFilter' | 'replacingInterceptor';
}

const fail = (): never => {
  throw new HandlerFailure('the handler fails');
};

/** Ways to write a handler whose effect should be the rows "a" and "b", once each. */
export const habits = {
  'parallel branches': {
    run: ({ db, tx, forget }) => {
      const keepWriting = async () => {
        for (let count = 0; count < 50; count += 1) await db.write(tx, 'c');
      };
      const branches = [keepWriting(), keepWriting()];
      for (const branch of branches) forget(branch);
      return Promise.all([...branches, db.select(tx).then(fail)]);
    },
  },
  'forgotten await': { run: async ({ forget, writeB }) => forget(writeB()) },
  'forgotten await that fails': {
    run: async ({ db, tx, writeB, forget }) => {
      await writeB();
      // It fails between the store's last statement and the COMMIT.
      const failing = db.select(tx).then(() => db.fail(tx));
      forget(failing.catch(() => undefined));
      await new Promise((resolve) => setImmediate(resolve));
    },
  },
  'caught error': { run: ({ db, tx, writeB }) => writeB().then(() => db.fail(tx).catch(() => undefined)) },
  'own rollback, throw': { run: ({ db, tx }) => db.rollBack(tx).then(fail) },
  'own rollback, return': { run: ({ db, tx }) => db.rollBack(tx) },
  'own rollback, write': { run: ({ db, tx, writeB }) => db.rollBack(tx).then(writeB) },
  'own commit, return': { run: ({ db, tx, writeB }) => writeB().then(() => db.commit(tx)) },
  'own commit, throw': { run: ({ db, tx }) => db.commit(tx).then(fail) },
  'nested transaction that fails': {
    run: async ({ db, tx, writeB }) => {
      await db.nest(tx, (inner) => db.write(inner, 'c').then(fail)).catch(() => undefined);
      await writeB();
    },
  },
  'nested transaction, throw': { run: ({ db, tx }) => db.nest(tx, (inner) => db.write(inner, 'c')).then(fail) },
  'timer after a success': { run: async ({ forget, ended, writeB }) => forget(ended.then(writeB)) },
  'timer after a failure': {
    run: async ({ forget, ended, writeB }) => {
      forget(ended.then(writeB));
      fail();
    },
  },
  'entity loaded earlier': { usesEntity: true, run: ({ db, tx, writeB }) => writeB().then(() => db.conflict(tx)) },
  'conflict behind a filter': { enhancer: 'replacingFilter', run: ({ db, tx }) => db.conflict(tx) },
  'conflict behind an interceptor': { enhancer: 'replacingInterceptor', run: ({ db, tx }) => db.conflict(tx) },
  'conflict that a filter swallows': { enhancer: 'swallowingFilter', run: ({ db, tx }) => db.conflict(tx) },
  'error that a filter swallows': { enhancer: 'swallowingFilter', run: async () => fail() },
} satisfies Record<string, Habit>;
