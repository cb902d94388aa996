import { findWrite } from './find-write.js';
import { getStatementText } from './query-arguments.js';
import { transactionContext } from './transaction-context.js';
import type { WriteWatch } from './write-watch.js';

/**
 * Calls a client's `query()`, and reports a write that was not refused but shows in Postgres's command tag.
 * @param watch - set if a running handler sends the statement outside of its transaction
 */
export function sendWatched(args: unknown[], query: (args: unknown[]) => unknown, watch?: WriteWatch): unknown {
  if (watch === undefined) return query(bindCallback(args));
  const check = (result: unknown): unknown => {
    // Several statements in one string have a result each.
    const results = [result].flat() as ({ readonly command?: string } | undefined)[];
    const command = results.map((one) => one?.command ?? '').find((tag) => writeTags.has(tag));
    if (command === undefined) return result;
    const table = findWrite(getStatementText(args[0]))?.table;
    watch.onEscape(table === undefined ? command : `${command} on ${table}`, table);
    return result;
  };
  const sent = query(bindCallback(args, check));
  return sent instanceof Promise ? sent.then(check) : sent;
}

/**
 * pg calls a callback in the async context of whoever released or opened the connection, which may be an unrelated handler.
 * This gives the callback its caller's `transactionContext`, and leaves all other contexts as they are.
 */
export function bindCallback(args: unknown[], onResult?: (result: unknown) => void): unknown[] {
  const callback = args.at(-1);
  if (typeof callback !== 'function') return args;
  const scope = transactionContext.getStore();
  return args.with(-1, function (this: unknown, ...outcome: unknown[]): unknown {
    onResult?.(outcome[1]);
    return transactionContext.run(scope, () => callback.apply(this, outcome) as unknown);
  });
}

const writeTags = new Set(['INSERT', 'UPDATE', 'DELETE', 'MERGE']);
