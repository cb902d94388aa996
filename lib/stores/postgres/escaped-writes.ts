import { getStatementText } from './query-arguments.js';
import { transactionContext } from './transaction-context.js';
import type { OnEscape, WriteWatch } from './transaction-context.js';
import type { TransactionTracker } from './transaction-tracker.js';

/*
 * A write escapes if a running handler's async context sends it through a connection other than that of its transaction.
 * Postgres's command tag says whether a statement was a write. Nothing about the statement is changed.
 */

export async function watchWrites(
  tracker: TransactionTracker,
  handler: () => Promise<void>,
  onEscape: OnEscape,
): Promise<void> {
  const watch: WriteWatch = { tracker, onEscape };
  try {
    await transactionContext.run({ tracker, watch }, handler);
  } finally {
    watch.onEscape = undefined;
  }
}

/**
 * Calls a client's `query()`.
 * @param onEscape - set if the statement would be an escaped write
 */
export function sendWatched(args: unknown[], query: (args: unknown[]) => unknown, onEscape?: OnEscape): unknown {
  if (onEscape === undefined) return query(bindCallback(args));
  const check = (result: unknown): unknown => {
    // Several statements in one string have a result each.
    const results = [result].flat() as ({ readonly command?: string } | undefined)[];
    const command = results.map((one) => one?.command ?? '').find((tag) => writeTags.has(tag));
    if (command === undefined) return result;
    const table = tablePattern.exec(getStatementText(args[0]))?.[1];
    onEscape(table === undefined ? command : `${command} on ${table}`, table);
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

/** Takes only the table from the text, since MikroORM and hand-written SQL put values into it. */
const tablePattern = /^\s*(?:insert\s+into|update|delete\s+from|merge\s+into)\s+(?:only\s+)?([\w".]{1,130})/i;

const writeTags = new Set(['INSERT', 'UPDATE', 'DELETE', 'MERGE']);
