/** Statements of one migration each, in order; the number of a migration is its place, from 1. Never changed once released. */
const migrations: readonly ((schema: string) => readonly string[])[] = [
  (schema) => [
    `CREATE TABLE IF NOT EXISTS ${schema}.inbox (
       consumer text NOT NULL, message_id text NOT NULL, handled_at bigint NOT NULL,
       PRIMARY KEY (consumer, message_id))`,
    // Versions are updated in place: room on each page keeps an update from touching the index.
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

/** An index of the marks. It is made last: where it is, the marks can be relied on. */
export const marksIndex = 'parked_due';

/** The indexes beside the primary keys. Without them the store works, only slower. */
export const indexNames: readonly string[] = ['inbox_handled_at', 'parked_early', marksIndex];

/**
 * Statements that make what is missing of the indexes, and mark parked events whose predecessor has counted, so that a look for
 * them reads no others. They have no number, since every release works on tables with and without them: the database itself sets
 * the marks at each change of a version.
 */
export function markStatements(schema: string): string[] {
  const name = quoted(schema);
  const unless = (found: string, statement: string): string =>
    `IF NOT EXISTS (SELECT 1 FROM pg_catalog.${found}) THEN ${statement}; END IF`;
  const column = `pg_attribute WHERE attrelid = CAST('${name}.parked' AS regclass) AND attname = 'due'`;
  const trigger = `pg_trigger WHERE tgrelid = CAST('${name}.versions' AS regclass) AND tgname = 'mark_due'`;
  const indexed = (index: string): string => `pg_indexes WHERE schemaname = '${schema}' AND indexname = '${index}'`;
  // By itself CREATE INDEX waits for all running handlers, and new ones for it, also if the index is there.
  const createIndex = (index: string, on: string): string =>
    unless(indexed(index), `CREATE INDEX IF NOT EXISTS ${index} ON ${name}.${on}`);
  return [
    createIndex('inbox_handled_at', 'inbox (handled_at)'),
    // All are marked until the trigger is there: one mark too many costs a look, one too few an event.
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
    // Waits for no handler: what one has locked keeps its mark.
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
  ].map(locked);
}

/** The lock for making tables: Postgres' IF NOT EXISTS fails if two sessions make them at the same time. */
export const migrationLock = 7_266_736_178;

/**
 * All statements that lead from nothing to the newest migration. Each can be run again, by itself, and by several processes at
 * the same time. Some tools take a semicolon at the end of a line for the end of a statement, so no line within one has it.
 */
export function migrationStatements(schema: string): string[] {
  const name = quoted(schema);
  return [
    // CREATE SCHEMA IF NOT EXISTS asks for the right to create schemas even if there is nothing to create.
    locked(
      `IF NOT EXISTS (SELECT 1 FROM pg_catalog.pg_namespace WHERE nspname = '${schema}') THEN CREATE SCHEMA ${name}; END IF`,
    ),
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

export function locked(statement: string): string {
  return `DO $$ BEGIN PERFORM pg_advisory_xact_lock(${migrationLock}); ${statement}; END $$`;
}

/** A schema may be called as SQL calls something of its own, such as "user". */
export function quoted(schema: string): string {
  return `"${schema}"`;
}
