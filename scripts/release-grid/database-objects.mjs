import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import pg from 'pg';

export const databaseCell = 'postgres / objects';

/**
 * Compares what two built checkouts create in an empty Postgres database. Even an optional new object can break a
 * down-migration, `DROP ROLE` or a restore, so every difference counts.
 * @param {string} baseline
 * @param {string} candidate
 * @returns {Promise<{ what: string, from: string, to: string }[]>}
 */
export async function compareDatabaseObjects(baseline, candidate) {
  const { EmbeddedPostgres } = await importBuilt(candidate, 'sample-app/database/embedded-postgres.js');
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-objects-'));
  // Under root, Postgres runs as another user.
  chmodSync(folder, 0o755);
  let postgres;
  try {
    postgres = await EmbeddedPostgres.start({ folder: join(folder, 'data'), port: 0 });
    const before = await listCreatedObjects(baseline, postgres.url);
    const after = await listCreatedObjects(candidate, postgres.url);
    return [...new Set([...before.keys(), ...after.keys()])]
      .map((what) => ({ what, from: before.get(what) ?? 'missing', to: after.get(what) ?? 'missing' }))
      .filter(({ from, to }) => from !== to);
  } finally {
    await postgres?.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * @param {string} checkout
 * @param {string} connectionString
 * @returns {Promise<Map<string, string>>} the definition of each object, for both ways to create it
 */
async function listCreatedObjects(checkout, connectionString) {
  const { fromPg, PostgresEventStore } = await importBuilt(checkout, 'lib/stores/postgres/index.js');
  const pool = new pg.Pool({ connectionString, statement_timeout: 60_000 });
  const objects = new Map();
  const recordAndDrop = async (source) => {
    const { rows } = await pool.query(listObjects);
    for (const { name, definition } of rows) objects.set(`${name} of ${source}`, definition);
    await pool.query('DROP SCHEMA nestjs_stan CASCADE');
  };
  try {
    const store = new PostgresEventStore(fromPg(pool));
    await store.prepare();
    await store.openOutbox('orders', () => undefined).prepare();
    await recordAndDrop("migrate: 'auto'");
    await pool.query(PostgresEventStore.migrationSql({ outbox: true }));
    await recordAndDrop('migrationSql()');
    return objects;
  } finally {
    await pool.end();
  }
}

/**
 * @param {string} checkout
 * @param {string} path - below `dist/`
 */
function importBuilt(checkout, path) {
  return import(pathToFileURL(join(checkout, 'dist', path)).href);
}

/** Ids below 16384 belong to Postgres itself. The names of TOAST tables contain ids, which differ between runs. */
const listObjects = String.raw`
  SELECT type || ' ' || identity AS name, COALESCE(definition, 'exists') AS definition
    FROM (
      SELECT tableoid, oid, 0, CAST(nspacl AS text) FROM pg_namespace
      UNION ALL SELECT tableoid, oid, 0, NULL FROM pg_type
      UNION ALL SELECT tableoid, oid, 0, COALESCE(pg_get_indexdef(oid), CAST(reloptions AS text)) FROM pg_class
      UNION ALL SELECT CAST('pg_class' AS regclass), attrelid, attnum, format_type(atttypid, atttypmod)
                  FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped
      UNION ALL SELECT tableoid, oid, 0, pg_get_expr(adbin, adrelid) FROM pg_attrdef
      UNION ALL SELECT tableoid, oid, 0, pg_get_constraintdef(oid) FROM pg_constraint
      UNION ALL SELECT tableoid, oid, 0, pg_get_triggerdef(oid) FROM pg_trigger
      UNION ALL SELECT tableoid, oid, 0, 'md5 ' || md5(regexp_replace(pg_get_functiondef(oid), '\s', '', 'g')) FROM pg_proc
    ) AS objects (catalog, id, part, definition), pg_identify_object(catalog, id, part)
   WHERE id >= 16384 AND schema IS DISTINCT FROM 'pg_toast'
   ORDER BY name`;
