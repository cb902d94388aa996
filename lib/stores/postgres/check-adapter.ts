import { UnsafeAdapterError } from '../../core/errors/stores-and-tools.js';
import { withStoreTimeout } from '../../core/store/store-timeout.js';
import type { StanSql } from './transactions/adapter.js';
import { getCells } from './rows.js';
import { withoutQueueing } from './transactions/spare-connection.js';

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
    const [[id, version], [laterId]] = await probe();
    // A stub of an adapter returns no rows.
    if (version === undefined) return {};
    if (id !== laterId) return toFindings(new UnsafeAdapterError('noTransaction'));
    const [[nextId]] = await probe();
    // Both ran inside a transaction of the app, as in a test that is rolled back. Concurrent savepoints could abort it.
    if (nextId === id) return {};
    const [[[oneId]], [[otherId]]] = await Promise.all([probe(), probe()]);
    if (oneId !== otherId) return {};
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

const sharedPglite =
  "the event store's transactions share the one connection of PGlite, so concurrent ones end each other: handle one event " +
  'at a time, and do not use this set-up in production';

const probeStatement = "SELECT concat_ws('/', txid_current(), version()) AS probe";
