/** An error of the database itself, with the code that it gives. */
export class DatabaseError extends Error {
  override readonly name = 'DatabaseError';

  constructor(
    message: string,
    /** Of SQL, or of the system if there was no connection. */
    readonly code: string | undefined,
  ) {
    super(message);
  }
}

/**
 * What the database says of a statement of the store that has failed. The libraries add the statement with its values to the
 * message, and those are customers' data.
 */
export function toDatabaseError(error: unknown, statement: string): DatabaseError {
  const wrapped = withWrapped(error);
  const innermost = wrapped.flatMap(({ message, originalMessage }) => [message, originalMessage].filter(isText)).at(-1);
  const code = wrapped.flatMap((one) => [one.code, one.originalCode].filter(isText)).at(-1);
  return new DatabaseError(withoutStatement(innermost ?? String(error), statement), code);
}

/** What Postgres answers in a transaction in which a statement has failed. */
export const failedTransaction = '25P02';

/** `serialization_failure` and `deadlock_detected`; P2034 is what Prisma makes of both. */
const conflictCodes: readonly unknown[] = ['40001', '40P01', 'P2034'];

/** Whether an error only says that the transaction lost against another one. */
export function isConflict(error: unknown): boolean {
  return withWrapped(error).some(
    ({ code, originalCode }) => conflictCodes.includes(code) || conflictCodes.includes(originalCode),
  );
}

interface Wrapped {
  readonly code?: unknown;
  readonly originalCode?: unknown;
  readonly message?: unknown;
  readonly originalMessage?: unknown;
}

/** Where the libraries keep the database's own error. */
const wrappers = ['cause', 'driverError', 'originalError', 'meta', 'driverAdapterError'] as const;

/** How deep errors are wrapped at most. */
const maxDepth = 5;

/** An error and what it wraps, the outermost first. */
function withWrapped(error: unknown, depth = 0): Wrapped[] {
  if (typeof error !== 'object' || error === null || depth > maxDepth) return [];
  return [error, ...wrappers.flatMap((name) => withWrapped(Reflect.get(error, name), depth + 1))];
}

/** Knex puts the statement and a dash before the message, and MikroORM a line behind it that may show the whole row. */
function withoutStatement(text: string, statement: string): string {
  const [message = text] = text.split('\n - detail: ');
  const [beginning = ''] = statement.trim().split('$');
  return message.trimStart().startsWith(beginning) ? message.slice(message.lastIndexOf(' - ') + 3) : message;
}

const isText = (value: unknown): value is string => typeof value === 'string' && value !== '';
