/**
 * Gives `work` a pg client that is bound to one transaction. A handler that forgets an `await` may query after the
 * transaction has ended, and that query must not run in the connection's next transaction.
 */
export async function withScopedClient<Client extends object, T>(
  client: Client,
  pool: unknown,
  work: (client: Client) => Promise<T>,
  send = (...args: unknown[]): unknown => (client as Queryable).query(...args),
): Promise<T> {
  let later: ((...query: unknown[]) => unknown) | undefined;
  const query = (...args: unknown[]): unknown => (later === undefined || isEnding(args[0]) ? send : later)(...args);
  // A handler may wrap `query`. The wrapper stays on the proxy: on the client it would call itself, and outlive the transaction.
  let exposed: unknown = query;
  const scoped = new Proxy(client, {
    get: (target, name) => (name === 'query' ? exposed : (Reflect.get(target, name) as unknown)),
    set: (target, name, value) => {
      if (name !== 'query') return Reflect.set(target, name, value);
      exposed = value;
      return true;
    },
    deleteProperty: (target, name) => {
      if (name !== 'query') return Reflect.deleteProperty(target, name);
      exposed = query;
      return true;
    },
  });
  try {
    const result = await work(scoped);
    later = (...args) => queryOnPool(pool, args);
    return result;
  } catch (error) {
    // The event will be retried, so a late write would take effect twice.
    later = () => Promise.reject(new Error(rolledBack, { cause: error }));
    throw error;
  }
}

interface Queryable {
  query(...args: unknown[]): unknown;
}

/** Libraries send COMMIT and ROLLBACK through the same client. */
function isEnding(statement: unknown): boolean {
  return /^(commit|rollback)$/i.test(getStatementText(statement));
}

/** @param statement - the first argument of pg's `query()` */
export function getStatementText(statement: unknown): string {
  const text = typeof statement === 'string' ? statement : (statement as { readonly text?: unknown } | undefined)?.text;
  return typeof text === 'string' ? text : '';
}

function queryOnPool(pool: unknown, args: unknown[]): unknown {
  process.emitWarning(lateStatement, { code: 'STAN_LATE_STATEMENT' });
  return (pool as Queryable).query(...args);
}

const rolledBack = 'the handler has failed before this statement, and its transaction was rolled back';
const lateStatement =
  'a handler used its transaction after it had returned, so the statement ran outside of it: await everything that a handler does';
