/* pg's `query()` takes a text, a config or a custom query such as a cursor, and responds with a promise or a callback. */

/** @param statement - the first argument of `query()` */
export function getStatementText(statement: unknown): string {
  if (typeof statement === 'string') return statement;
  const text = isCustomQuery(statement) ? '' : (statement as { readonly text?: unknown } | undefined)?.text;
  return typeof text === 'string' ? text : '';
}

/**
 * Gives the outcome of `run` to the caller of `query()` in the form that its arguments ask for.
 * @param run - gets the arguments without the callback
 */
export function respondWith(args: unknown[], run: (args: unknown[]) => Promise<unknown>): unknown {
  const [first] = args;
  if (isCustomQuery(first)) {
    run(args).catch((error: unknown) => first.handleError(error));
    return first;
  }
  const callback = args.find((arg): arg is Callback => typeof arg === 'function');
  if (callback === undefined) return run(args);
  run(args.filter((arg) => arg !== callback)).then((result) => callback(null, result), callback);
  return undefined;
}

type Callback = (error: unknown, result?: unknown) => void;

function isCustomQuery(statement: unknown): statement is { handleError(error: unknown): void } {
  return typeof (statement as { readonly submit?: unknown } | undefined)?.submit === 'function';
}
