import { toDatabaseError } from './database-error.js';
import { withScopedClient } from './scoped-client.js';

/**
 * Begins a transaction on a pg client, and runs `work` in it. With pg's option `pipeline`, `work` starts before the reply to BEGIN.
 * A statement that follows a failed BEGIN would autocommit, so only one with the condition {@link hasBegun} is sent that early.
 */
export async function beginTransaction<Client extends PipelineClient, T>(
  client: Client,
  pool: unknown,
  work: (client: Client) => Promise<T>,
): Promise<T> {
  if (client.pipeline !== true) {
    await client.query(begin);
    return withScopedClient(client, pool, work);
  }
  let state: 'beginning' | 'holdingBack' | 'begun' = 'beginning';
  // Two queries, because pg-native pipelines only single statements.
  const replies = [client.query(begin), client.query(`SET LOCAL ${marker} = 'on'`)];
  const begun = Promise.all(replies).then(() => void (state = 'begun'));
  begun.catch(() => undefined);
  const query = (args: unknown[]): unknown => (client.query as (...args: unknown[]) => unknown)(...args);
  const send = (...args: unknown[]): unknown => {
    if (state === 'begun') return query(args);
    const [statement] = args;
    if (state === 'beginning' && typeof statement === 'string' && statement.includes(hasBegun))
      return Promise.all([begun, query(args)]).then(([, result]) => result);
    state = 'holdingBack';
    const callback = args.find((arg) => typeof arg === 'function') as ((error: unknown) => void) | undefined;
    return begun.then(() => query(args), callback);
  };
  const run = async (scoped: Client): Promise<T> => {
    pipelined.add(scoped);
    try {
      return await work(scoped);
    } finally {
      // Statements that were held back must precede the COMMIT or ROLLBACK.
      await begun.catch((error: unknown) => Promise.reject(toDatabaseError(error, begin)));
    }
  };
  return withScopedClient(client, pool, run, send);
}

/** Whether a statement in `tx` may use {@link hasBegun}. */
export function isPipelined(tx: unknown): boolean {
  return pipelined.has(tx as object);
}

const pipelined = new WeakSet<object>();

const begin = 'BEGIN ISOLATION LEVEL READ COMMITTED';

const marker = 'nestjs_stan.begun';

/** An SQL condition that holds only inside a pipelined transaction. */
export const hasBegun = `current_setting('${marker}', true) = 'on'`;

interface PipelineClient {
  readonly pipeline?: unknown;
  query(text: string): Promise<unknown>;
}
