import { StoreSchemaError } from '../../../core/errors/stores-and-tools.js';
import { createDroppedError } from '../../../core/store/dropped-tables.js';
import type { Query } from '../transactions/background-sql.js';
import { DatabaseError, insufficientPrivilege } from '../database-error.js';
import { quoted, schemaStatement } from '../migrations.js';
import { outboxStatements } from '../outbox-tables.js';
import { getCells } from '../rows.js';

/**
 * Creates or checks everything that the outbox needs in its schema. The objects are found by name and have no migration number,
 * because earlier releases refuse to start on a schema with a migration that they do not know.
 * @throws StoreSchemaError (STAN_STORE_SCHEMA)
 */
export async function prepareOutboxSchema(query: Query, schema: string, mayCreate: boolean): Promise<void> {
  const fail = (problem: string, cause?: unknown): StoreSchemaError =>
    new StoreSchemaError(schema, 1, 1, { problem, ...(cause !== undefined && { cause }) });
  const list = async (): Promise<Set<unknown>> =>
    new Set((await query(listObjects, [schema])).map((row) => getCells(row)[0]));

  let found = await list();
  if (found.has('table outbox') && !found.has('column refusals'))
    throw fail('has a table "outbox" that nestjs-stan did not create; rename it, or give the store its own schema');
  const missing = requiredObjects.filter((name) => !found.has(name));
  if (missing.length > 0) {
    const lacks = `lacks the ${found.has('table outbox') ? missing.join(' and the ') : 'tables'} of the outbox`;
    const runMigration = 'run PostgresEventStore.migrationSql({ outbox: true })';
    // Schema tools drop tables but not functions.
    if (!found.has('table outbox') && found.has('function outbox_add'))
      throw createDroppedError(schema, ['outbox'], runMigration);
    if (!mayCreate) throw fail(`${lacks}; ${runMigration} or set migrate: 'auto'`);
    try {
      for (const statement of [schemaStatement(schema), ...outboxStatements(schema)]) await query(statement, []);
    } catch (error) {
      if (!(error instanceof DatabaseError) || error.code !== insufficientPrivilege) throw error;
      const grant = 'grant this role SELECT, INSERT, UPDATE and DELETE on its tables';
      throw fail(`${lacks} (${error.message}); ${runMigration} as its owner, and ${grant}`, error);
    }
    found = await list();
  }

  const name = quoted(schema);
  if (found.has('disabled outbox_number'))
    throw fail(
      `has a disabled trigger on the outbox, so events would lose their order; run ALTER TABLE ${name}.outbox ENABLE TRIGGER outbox_number`,
    );
  // Postgres checks the right to execute a trigger's function only when the trigger is created.
  if (found.has('forbidden outbox_add'))
    throw fail(
      `has a function outbox_add that this role may not execute; run GRANT EXECUTE ON FUNCTION ${name}.outbox_add TO <role>`,
    );
}

/** Without its other indexes the outbox works, only slower. */
const requiredObjects = [
  'table outbox',
  'table outbox_relays',
  'index outbox_delayed',
  'function outbox_add',
  'function outbox_number',
  'trigger outbox_number',
];

const listObjects = `
  WITH space AS (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = $1),
       relations AS (SELECT oid, relname, relkind FROM pg_catalog.pg_class
                      WHERE relnamespace = (SELECT oid FROM space) AND relname IN ('outbox', 'outbox_relays', 'outbox_delayed')),
       events AS (SELECT oid FROM relations WHERE relname = 'outbox'),
       functions AS (SELECT oid, proname FROM pg_catalog.pg_proc
                      WHERE pronamespace = (SELECT oid FROM space) AND proname IN ('outbox_add', 'outbox_number')),
       triggers AS (SELECT tgname, tgenabled FROM pg_catalog.pg_trigger WHERE tgrelid = (SELECT oid FROM events))
  SELECT concat(CASE WHEN relkind IN ('i', 'I') THEN 'index ' ELSE 'table ' END, relname) AS name FROM relations
  UNION ALL SELECT concat('column ', attname) FROM pg_catalog.pg_attribute WHERE attrelid = (SELECT oid FROM events)
  UNION ALL SELECT concat('function ', proname) FROM functions
  UNION ALL SELECT concat('forbidden ', proname) FROM functions WHERE NOT has_function_privilege(oid, 'EXECUTE')
  UNION ALL SELECT concat('trigger ', tgname) FROM triggers
  UNION ALL SELECT concat('disabled ', tgname) FROM triggers WHERE tgenabled IN ('D', 'R')`;
