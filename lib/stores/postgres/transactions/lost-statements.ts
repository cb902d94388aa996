import { DatabaseError, toDatabaseError } from '../database-error.js';
import { statementNames } from '../statement-names.js';

/**
 * Like `toDatabaseError()`, for a statement that the option `prepare` may have named. pg remembers what it has prepared on a
 * connection, so a client whose statement is gone would fail forever. It is closed when it is released: its transaction still
 * needs the ROLLBACK.
 */
export function toStatementError(error: unknown, text: string, client: unknown): DatabaseError {
  const converted = toDatabaseError(error, text);
  const { code, message } = converted;
  const name = statementNames.get(text);
  // The app's driver may have prepared the statement under a name of its own.
  if (name === undefined || !message.includes(name) || (code !== unknownStatement && code !== duplicateStatement))
    return converted;
  if (code === unknownStatement) clients.add(Object(client) as object);
  return Object.assign(new DatabaseError(message + advice, code), { hasAdvice: true });
}

export function hasLostStatement(client: object): boolean {
  return clients.has(client);
}

const clients = new WeakSet<object>();

/** `invalid_sql_statement_name` */
const unknownStatement = '26000';

/** `duplicate_prepared_statement`: behind a pooler, another client has prepared it on the same server connection. */
const duplicateStatement = '42P05';

const advice =
  '; the option prepare needs connections that keep their statements, so turn it off if the app sends DISCARD ALL, or if ' +
  'PgBouncer is older than 1.21 or lacks max_prepared_statements';
