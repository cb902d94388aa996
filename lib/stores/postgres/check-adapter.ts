import { UnsafeAdapterError } from '../../core/errors/stores-and-tools.js';
import { withStoreTimeout } from '../../core/store/store-timeout.js';
import type { StanSql } from './adapters/adapter.js';
import { getCells } from './rows.js';
import { withoutQueueing } from './spare-connection.js';

export interface AdapterFindings {
  /** Events would be lost. */
  readonly error?: UnsafeAdapterError;
  readonly warning?: string | undefined;
}

/**
 * Runs two transactions in turn and two at once, and finds what is unsafe about them, whichever library runs them. They do not
 * wait for each other, so a pool of one passes. Never rejects: an unreachable database is reported elsewhere.
 */
export async function checkAdapter<Tx>(sql: StanSql<Tx>): Promise<AdapterFindings> {
  const read = async (tx: Tx): Promise<string[]> => {
    const [row = {}] = await sql.query(tx, probeStatement, []);
    return String(getCells(row)[0]).split('/');
  };
  const probe = () => withoutQueueing(() => sql.transaction(async (tx) => [await read(tx), await read(tx)] as const));
  const check = async (): Promise<AdapterFindings> => {
    const [[id, level, defaultLevel, version = ''], [laterId]] = await probe();
    // A stub of an adapter returns no rows.
    if (level === undefined || defaultLevel === undefined) return {};
    if (id !== laterId) return toFindings(new UnsafeAdapterError('noTransaction'));
    const [[nextId]] = await probe();
    // Both ran inside a transaction of the app, as in a test that is rolled back. Concurrent savepoints could abort it.
    if (nextId === id) return {};
    const [[[oneId]], [[otherId]]] = await Promise.all([probe(), probe()]);
    if (oneId !== otherId)
      return { warning: checkIsolation(level, sql.configuredIsolation?.toLowerCase() ?? defaultLevel) };
    // PGlite, which tests use, cannot have a second connection.
    return /emscripten/i.test(version)
      ? { warning: sharedPglite }
      : toFindings(new UnsafeAdapterError('sharedConnection'));
  };
  return withStoreTimeout(check).catch(() => ({}));
}

/** A test suite may use one connection on purpose, and begin each test's transaction only after the start. */
function toFindings(error: UnsafeAdapterError): AdapterFindings {
  if (process.env['NODE_ENV'] !== 'test') return { error };
  return { warning: `without NODE_ENV=test, the start would fail with ${error.code}: ${error.message}` };
}

function checkIsolation(actual: string, wanted: string): string | undefined {
  if (strictLevels.includes(actual))
    return (
      `the event store's transactions run at the isolation level ${actual.toUpperCase()}, but its records need READ COMMITTED: ` +
      'make that the level of its adapter or TransactionHost'
    );
  if (!strictLevels.includes(wanted)) return undefined;
  return (
    `the app's isolation level is ${wanted.toUpperCase()}, but handlers with inbox or version, batches and store.transaction() ` +
    'run at READ COMMITTED, where concurrent updates can overwrite each other: read a row with SELECT … FOR UPDATE before ' +
    'you change it, or change it in one statement'
  );
}

const sharedPglite =
  "the event store's transactions share the one connection of PGlite, so concurrent ones end each other: handle one event " +
  'at a time, and do not use this set-up in production';

const strictLevels = ['repeatable read', 'serializable'];

const probeStatement = `SELECT concat_ws('/',
  txid_current(),
  current_setting('transaction_isolation'),
  current_setting('default_transaction_isolation'),
  version()
) AS probe`;
