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
  const callback = args.find((arg): arg is Callback => typeof arg === 'function');
  if (isCustomQuery(first)) {
    // As pg does. Otherwise `pool.query(new Query(…))` would never settle.
    if (callback !== undefined) first.callback ??= callback;
    run(args).catch((error: unknown) => first.handleError(error));
    return first;
  }
  if (callback === undefined) return run(args);
  run(args.filter((arg) => arg !== callback)).then((result) => callback(null, result), callback);
  return undefined;
}

/** Also reads the text of a custom query: a `Query`, a cursor, or the cursor of a stream. */
export function getAnyStatementText(statement: unknown): string {
  const { text, cursor } = Object(statement) as { readonly text?: unknown; readonly cursor?: { text?: unknown } };
  return [statement, text, cursor?.text].find((one) => typeof one === 'string') ?? '';
}

export function hasCallback(args: unknown[]): boolean {
  return typeof args.at(-1) === 'function' && !isCustomQuery(args[0]);
}

type Callback = (error: unknown, result?: unknown) => void;

function isCustomQuery(statement: unknown): statement is { callback?: Callback; handleError(error: unknown): void } {
  return typeof (statement as { readonly submit?: unknown } | undefined)?.submit === 'function';
}
