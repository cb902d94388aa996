/** An error from the database, without the wrapping of the app's library. */
export class DatabaseError extends Error {
  override readonly name = 'DatabaseError';

  constructor(
    message: string,
    /** The SQLSTATE, or a system error code if there was no connection. */
    readonly code: string | undefined,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/**
 * Extracts the database's own message and code. Libraries add the statement and its values to the message, which may
 * contain customer data.
 */
export function toDatabaseError(error: unknown, statement: string): DatabaseError {
  const wrapped = withWrapped(error);
  const innermost = wrapped.flatMap(({ message, originalMessage }) => [message, originalMessage].filter(isText)).at(-1);
  // Prisma drops this code of the socket, and its own P2010 looks like the SQLSTATE of a live connection.
  const code = wrapped.some(({ kind }) => kind === 'ConnectionClosed')
    ? 'ECONNRESET'
    : wrapped.flatMap((one) => [one.code, one.originalCode].filter(isText)).at(-1);
  return new DatabaseError(withoutStatement(innermost ?? String(error), statement), code);
}

/** `in_failed_sql_transaction` */
export const failedTransaction = '25P02';

/** `read_only_sql_transaction` */
export const readOnlyTransaction = '25006';

export const serializationFailure = '40001';

/** A serialization failure and `deadlock_detected`. Prisma reports both as P2034. */
const conflictCodes: readonly unknown[] = [serializationFailure, '40P01', 'P2034'];

/** Whether the error is a serialization failure or a deadlock. */
export function isConflict(error: unknown): boolean {
  return withWrapped(error).some(
    ({ code, originalCode }) => conflictCodes.includes(code) || conflictCodes.includes(originalCode),
  );
}

interface Wrapped {
  readonly code?: unknown;
  readonly originalCode?: unknown;
  readonly kind?: unknown;
  readonly message?: unknown;
  readonly originalMessage?: unknown;
}

/** The properties in which the libraries keep the original error. */
const wrappers = ['cause', 'driverError', 'originalError', 'meta', 'driverAdapterError'] as const;

const maxDepth = 5;

/** Returns an error and the errors that it wraps, outermost first. */
function withWrapped(error: unknown, depth = 0): Wrapped[] {
  if (typeof error !== 'object' || error === null || depth > maxDepth) return [];
  return [error, ...wrappers.flatMap((name) => withWrapped(Reflect.get(error, name), depth + 1))];
}

/**
 * Knex prefixes the message with the statement and a dash. MikroORM appends a detail line that may contain the whole
 * row.
 */
function withoutStatement(text: string, statement: string): string {
  const [message = text] = text.split('\n - detail: ');
  const [beginning = ''] = statement.trim().split('$');
  return message.trimStart().startsWith(beginning) ? message.slice(message.lastIndexOf(' - ') + 3) : message;
}

const isText = (value: unknown): value is string => typeof value === 'string' && value !== '';

/** The SQLSTATE for a missing privilege. */
export const insufficientPrivilege = '42501';
