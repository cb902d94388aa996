import { StoreReadOnlyError } from '../../../core/errors/stores-and-tools.js';
import { storeTimeoutMs } from '../../../core/store/store-timeout.js';
import type { SqlRow, StanSql } from './adapter.js';
import { toDatabaseError } from '../database-error.js';
import { findPoolGetter } from './pools.js';
import type { ConnectionPool, PoolGetter } from './pools.js';
import { getCells } from '../rows.js';
import { withoutQueueing } from './spare-connection.js';

/** Runs one statement. */
export type Query = (text: string, values: readonly unknown[]) => Promise<readonly SqlRow[]>;

/**
 * Runs the store's own short transactions, such as the rounds of the outbox relay, ahead of waiting handlers. Where the adapter's
 * pool is known they use it directly, because the libraries have no way to close a connection that has gone silent.
 */
export class BackgroundSql<Tx> {
  /** The {@link databaseIdentity} of the store's database, as of the last transaction. */
  database: string | undefined;
  /** Such as 170002 for Postgres 17.2, as of the last transaction. */
  serverVersion = 0;

  constructor(private readonly sql: StanSql<Tx>) {}

  get poolGetter(): PoolGetter {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- they are only keys
    return findPoolGetter(this.sql.transaction, this.sql.query) ?? (() => undefined);
  }

  /** Runs statements that each commit by themselves. Does nothing if the pool is not known: an adapter has only transactions. */
  autocommit<T>(work: (query: Query) => Promise<T>, signal: AbortSignal): Promise<T | undefined> {
    const pool = this.poolGetter();
    if (pool === undefined) return Promise.resolve(undefined);
    return withoutQueueing(() => runOnPool(pool, signal, (send) => work(guard(send, signal))));
  }

  /** @throws StoreReadOnlyError (STAN_STORE_READ_ONLY) if `mustBeWritable` is set */
  transaction<T>(work: (query: Query) => Promise<T>, options: BackgroundOptions = {}): Promise<T> {
    const pool = this.poolGetter();
    const signal = options.signal ?? new AbortController().signal;
    const run = async (send: Query): Promise<T> => {
      const query = guard(send, signal);
      // The server needs a limit too: it does not notice a closed connection while the statement waits for a lock.
      const settings = Object.entries({ statement_timeout: String(storeTimeoutMs), ...options.settings });
      const columns = settings.map(([name, value]) => `set_config('${name}', '${value}', true) AS ${name}`);
      const [row = {}] = await query(
        `SELECT current_setting('transaction_read_only') AS mode, ${databaseIdentity} AS database,
                current_setting('server_version_num') AS version, ${columns.join(', ')}`,
        [],
      );
      const [readOnly, database, version] = getCells(row);
      this.database = typeof database === 'string' ? database : undefined;
      this.serverVersion = Number(version);
      if (options.mustBeWritable === true && readOnly === 'on') {
        // Makes the pool drop the connection. A new one may reach the new primary, or a database that is writable again.
        if (pool === undefined) await query(endOwnSession, []).catch(ignore);
        throw new StoreReadOnlyError();
      }
      return work(query);
    };
    // This also leaves the context of a handler that has woken the relay, whose writes are not the handler's.
    if (pool !== undefined) return withoutQueueing(() => runOnPool(pool, signal, (send) => transact(send, run)));
    const runInAdapter = async (tx: Tx): Promise<T> => {
      const send: Query = (text, values) => this.sql.query(tx, text, values);
      await guard(send, signal)(setReadCommitted, []);
      return run(send);
    };
    return withoutQueueing(() => this.sql.transaction(runInAdapter));
  }
}

/** The server's start time in hex, a space and the database's name, since two servers may have databases of one name. */
export const databaseIdentity =
  "concat(encode(timestamptz_send(pg_postmaster_start_time()), 'hex'), ' ', current_database())";

/** A column that precedes `pg_terminate_backend()`: after `SET role`, a user may not end even its own sessions. */
export const asLoginRole = "set_config('role', 'none', true) AS role";

export const setReadCommitted = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED';

export const endOwnSession = `SELECT ${asLoginRole}, pg_terminate_backend(pg_backend_pid()) AS ended`;

interface BackgroundOptions {
  /** Closes the connection, or else stops using it. */
  readonly signal?: AbortSignal | undefined;
  readonly mustBeWritable?: boolean;
  /** Settings of Postgres for this transaction. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** Converts the errors of `send`, and sends nothing once the signal is aborted. */
function guard(send: Query, signal: AbortSignal): Query {
  return (text, values) => {
    signal.throwIfAborted();
    return send(text, values).catch((error: unknown) => {
      throw toDatabaseError(error, text);
    });
  };
}

async function transact<T>(send: Query, work: (query: Query) => Promise<T>): Promise<T> {
  await send('BEGIN ISOLATION LEVEL READ COMMITTED', []);
  const result = await work(send);
  await send('COMMIT', []);
  return result;
}

/** Any failure closes the connection, which also rolls the transaction back. */
async function runOnPool<T>(pool: ConnectionPool, signal: AbortSignal, work: (query: Query) => Promise<T>): Promise<T> {
  const connection = await pool.connect(signal);
  const { client } = connection;
  if (signal.aborted) {
    connection.release();
    throw signal.reason;
  }
  let isReleased = false;
  const release = (error?: Error): void => {
    if (!isReleased) connection.release(error);
    isReleased = true;
  };
  const abort = (): void => release(new Error('the transaction has timed out'));
  signal.addEventListener('abort', abort);
  // Without a listener, the process would crash if Postgres closed the connection between two statements.
  client.on?.('error', ignore);
  try {
    const result = await work(async (text, values) => (await client.query(text, [...values])).rows);
    client.removeListener?.('error', ignore);
    release();
    return result;
  } catch (error) {
    release(new Error('the transaction has failed', { cause: error }));
    throw error;
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

function ignore(): void {
  // The next statement fails, or the connection is already being discarded.
}
