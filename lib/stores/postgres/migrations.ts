/** The statements of each migration, numbered from 1. A released migration never changes. */
const migrations: readonly ((schema: string) => readonly string[])[] = [
  (schema) => [
    `CREATE TABLE IF NOT EXISTS ${schema}.inbox (
       consumer text NOT NULL, message_id text NOT NULL, handled_at bigint NOT NULL,
       PRIMARY KEY (consumer, message_id))`,
    // Versions are updated in place, and the fillfactor leaves room for HOT updates.
    `CREATE TABLE IF NOT EXISTS ${schema}.versions (
       consumer text NOT NULL, stream text NOT NULL, key text NOT NULL,
       version bigint NOT NULL, parked_to bigint NOT NULL DEFAULT -1,
       PRIMARY KEY (consumer, stream, key)) WITH (fillfactor = 70)`,
    `CREATE TABLE IF NOT EXISTS ${schema}.parked (
       consumer text NOT NULL, stream text NOT NULL, key text NOT NULL, version bigint NOT NULL,
       handler text NOT NULL, channel text NOT NULL, sequence bigint NOT NULL, stored_at bigint NOT NULL,
       headers text NOT NULL, payload bytea NOT NULL, parked_at bigint NOT NULL,
       attempts int NOT NULL DEFAULT 0, not_before bigint NOT NULL DEFAULT 0, last_error text,
       PRIMARY KEY (consumer, stream, key, version))`,
  ],
];

/** The migration that this version of the package needs. */
export const newestMigration = migrations.length;

/** The index on the `due` marks. It is created after them, so its presence means that they are complete. */
const marksIndex = 'parked_due';

/** The secondary indexes. Without them the store works, only slower. */
export const indexNames: readonly string[] = ['inbox_handled_at', 'parked_early', marksIndex];

/**
 * Statements that create missing indexes, the `digest` of an entity's events, and a `due` mark on parked events whose
 * predecessor has been applied, so that the sweep reads only those. They have no migration number: stored schemas have number 1
 * with and without them. A handler with `version` needs both columns; `digest` comes last, so the start checks only that.
 */
export function markStatements(schema: string): string[] {
  const name = quoted(schema);
  const unless = (found: string, statement: string): string =>
    `IF NOT EXISTS (SELECT 1 FROM pg_catalog.${found}) THEN ${statement}; END IF`;
  const column = `pg_attribute WHERE attrelid = CAST('${name}.parked' AS regclass) AND attname = 'due'`;
  const trigger = `pg_trigger WHERE tgrelid = CAST('${name}.versions' AS regclass) AND tgname = 'mark_due'`;
  const indexed = (index: string): string => `pg_indexes WHERE schemaname = '${schema}' AND indexname = '${index}'`;
  // Even if the index exists, CREATE INDEX waits for running handlers and blocks new ones.
  const createIndex = (index: string, on: string): string =>
    unless(indexed(index), `CREATE INDEX IF NOT EXISTS ${index} ON ${name}.${on}`);
  return [
    createIndex('inbox_handled_at', 'inbox (handled_at)'),
    // All rows are marked until the trigger exists. A spurious mark costs one read, but a missing mark would strand an
    // event.
    unless(column, `ALTER TABLE ${name}.parked ADD COLUMN due boolean NOT NULL DEFAULT true`),
    unless(
      trigger,
      `CREATE OR REPLACE FUNCTION ${name}.mark_due() RETURNS trigger LANGUAGE plpgsql AS $mark$ BEGIN
         UPDATE ${name}.parked SET due = true WHERE consumer = NEW.consumer AND stream = NEW.stream AND key = NEW.key
            AND version <= NEW.version + 1 AND NOT due; RETURN NULL; END $mark$`,
    ),
    unless(
      trigger,
      `CREATE TRIGGER mark_due AFTER INSERT OR UPDATE OF version ON ${name}.versions
         FOR EACH ROW WHEN (NEW.parked_to > NEW.version) EXECUTE FUNCTION ${name}.mark_due()`,
    ),
    unless(indexed(marksIndex), `ALTER TABLE ${name}.parked ALTER COLUMN due SET DEFAULT false`),
    // Does not wait for handlers: a locked row keeps its mark.
    unless(
      indexed(marksIndex),
      `UPDATE ${name}.parked AS p SET due = false FROM (
         SELECT e.consumer, e.stream, e.key, e.version FROM ${name}.parked AS e
           JOIN ${name}.versions AS v ON v.consumer = e.consumer AND v.stream = e.stream AND v.key = e.key
          WHERE e.due AND e.version > v.version + 1 FOR UPDATE SKIP LOCKED) AS early
        WHERE p.consumer = early.consumer AND p.stream = early.stream AND p.key = early.key AND p.version = early.version`,
    ),
    createIndex('parked_early', 'parked (consumer, parked_at) INCLUDE (stream, key, version) WHERE NOT due'),
    createIndex(marksIndex, 'parked (consumer, not_before) INCLUDE (stream, parked_at) WHERE due'),
    unless(
      `pg_attribute WHERE attrelid = CAST('${name}.versions' AS regclass) AND attname = 'digest'`,
      `ALTER TABLE ${name}.versions ADD COLUMN digest text`,
    ),
  ].map(locked);
}

/** The advisory lock for DDL. IF NOT EXISTS alone fails when two sessions create the same object concurrently. */
export const migrationLock = 7_266_736_178;

/**
 * All statements from an empty database to the newest migration. Each is idempotent, and safe to run alone or
 * concurrently. No inner line ends with a semicolon, because some migration tools split statements there.
 */
export function migrationStatements(schema: string): string[] {
  const name = quoted(schema);
  return [
    schemaStatement(schema),
    locked(
      `CREATE TABLE IF NOT EXISTS ${name}.migrations (number int PRIMARY KEY, applied_at timestamptz NOT NULL DEFAULT now())`,
    ),
    ...migrations.flatMap((statements, index) => [
      ...statements(name).map(locked),
      `INSERT INTO ${name}.migrations (number) VALUES (${index + 1}) ON CONFLICT DO NOTHING`,
    ]),
    ...markStatements(schema),
  ];
}

/** CREATE SCHEMA IF NOT EXISTS requires the CREATE privilege even if the schema exists. */
export function schemaStatement(schema: string): string {
  return locked(
    `IF NOT EXISTS (SELECT 1 FROM pg_catalog.pg_namespace WHERE nspname = '${schema}') THEN CREATE SCHEMA ${quoted(schema)}; END IF`,
  );
}

/** Runs a PL/pgSQL statement under the migration lock. A line that ends with a semicolon is joined with the next. */
export function locked(statement: string): string {
  return `DO $$ BEGIN PERFORM pg_advisory_xact_lock(${migrationLock}); ${statement.replace(/;\n\s*/g, '; ')}; END $$`;
}

/** The schema name may be a reserved word, such as "user". */
export function quoted(schema: string): string {
  return `"${schema}"`;
}
