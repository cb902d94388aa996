import { StoreSchemaError } from '../../../core/errors/stores-and-tools.js';
import { createDroppedError } from '../../../core/store/dropped-tables.js';
import type { StanSql } from '../transactions/adapter.js';
import type { Query } from '../transactions/background-sql.js';
import { DatabaseError, insufficientPrivilege } from '../database-error.js';
import {
  indexNames,
  markStatements,
  migrationLock,
  migrationStatements,
  newestMigration,
  quoted,
} from '../migrations.js';
import { getCells } from '../rows.js';

/** Creates or checks the event store's tables in one schema. */
export class Tables<Tx> {
  constructor(
    private readonly sql: StanSql<Tx>,
    private readonly schema: string,
  ) {}

  /** @throws StoreSchemaError if tables were dropped, this role may not create a missing table, or a newer release has changed the tables */
  async create(): Promise<void> {
    await this.sql.transaction((tx) => this.migrate(tx)).catch((error: unknown) => this.explain(error));
    await this.createMarks();
  }

  /** @throws StoreSchemaError if a table is missing, or a newer release has changed the tables */
  async check(): Promise<void> {
    await this.sql.transaction((tx) => this.assertMigrated(tx)).catch((error: unknown) => this.explain(error));
  }

  /** Returns the error for a table `versions` without the column `digest`. */
  async checkDigestColumn(): Promise<StoreSchemaError | undefined> {
    const lacksColumn = await this.sql.transaction((tx) => this.lacksDigestColumn(tx));
    if (!lacksColumn) return undefined;
    const problem =
      'lacks the column "digest" in its table "versions", without which an event that reuses a version would be skipped; ' +
      "run PostgresEventStore.migrationSql() as the table's owner. With migrate: 'auto', a long transaction such as a " +
      'backup may have locked the table, and the next start tries again';
    return new StoreSchemaError(this.schema, newestMigration, newestMigration, { problem });
  }

  /** Whether the table `parked` exists. */
  hasParked(query: Query): Promise<boolean> {
    return this.hasIndexes(query, ['parked_pkey']);
  }

  private async lacksDigestColumn(tx: Tx): Promise<boolean> {
    const found = await this.sql.query(
      tx,
      `SELECT 1 AS there
         FROM pg_catalog.pg_class AS t
         JOIN pg_catalog.pg_namespace AS n ON n.oid = t.relnamespace
        WHERE n.nspname = '${this.schema}' AND t.relname = 'versions'
          AND NOT EXISTS (SELECT 1 FROM pg_catalog.pg_attribute WHERE attrelid = t.oid AND attname = 'digest')`,
      [],
    );
    return found.length > 0;
  }

  private explain(error: unknown): never {
    const isDenied = error instanceof DatabaseError && error.code === insufficientPrivilege;
    throw isDenied ? new StoreSchemaError(this.schema, 1, 0, { cause: error }) : error;
  }

  /** Also restores dropped indexes. After a failure, the next start tries again. */
  private async createMarks(): Promise<void> {
    const isComplete = await this.sql.transaction(async (tx) => {
      const query: Query = (text, values) => this.sql.query(tx, text, values);
      return (await this.hasIndexes(query, indexNames)) && !(await this.lacksDigestColumn(tx));
    });
    if (isComplete) return;
    for (const statement of markStatements(this.schema)) {
      // One short transaction per statement, with a lock timeout, because older instances are using the tables.
      const isDone = this.sql.transaction(async (tx) => {
        const limits = `set_config('lock_timeout', '3s', true) AS locks, set_config('statement_timeout', '0', true) AS statements`;
        await this.sql.query(tx, `SELECT ${limits}`, []);
        await this.sql.query(tx, statement, []);
        return true;
      });
      if (!(await isDone.catch(() => false))) return;
    }
  }

  private async migrate(tx: Tx): Promise<void> {
    // Cast to text, because Prisma cannot read a column of type void.
    await this.sql.query(tx, `SELECT CAST(pg_advisory_xact_lock(${migrationLock}) AS text) AS locked`, []);
    await this.assertNotDropped(tx);
    // A role without DDL privileges can start if the tables are up to date.
    if ((await this.readMigration(tx)) >= newestMigration) return;
    for (const statement of migrationStatements(this.schema)) await this.sql.query(tx, statement, []);
  }

  private async assertNotDropped(tx: Tx): Promise<void> {
    const dropped = (await this.sql.query(tx, listDroppedTables, [this.schema])).flatMap(getCells).map(String);
    if (dropped.length > 0) throw createDroppedError(this.schema, dropped, 'run PostgresEventStore.migrationSql()');
  }

  private async assertMigrated(tx: Tx): Promise<void> {
    await this.assertNotDropped(tx);
    const found = await this.readMigration(tx);
    if (found < newestMigration) throw new StoreSchemaError(this.schema, found + 1, found);
  }

  /** @throws StoreSchemaError if a newer release has changed the tables */
  private async readMigration(tx: Tx): Promise<number> {
    const [table] = await this.sql.query(
      tx,
      // The information_schema hides tables that the role may not read.
      `SELECT 1 AS there FROM pg_catalog.pg_class AS t JOIN pg_catalog.pg_namespace AS n ON n.oid = t.relnamespace
        WHERE n.nspname = $1 AND t.relname = 'migrations'`,
      [this.schema],
    );
    if (table === undefined) return 0;
    const [row = {}] = await this.sql.query(
      tx,
      `SELECT max(number) AS newest FROM ${quoted(this.schema)}.migrations`,
      [],
    );
    const found = Number(getCells(row)[0] ?? 0);
    if (found > newestMigration) throw new StoreSchemaError(this.schema, 0, found);
    return found;
  }

  private async hasIndexes(query: Query, names: readonly string[]): Promise<boolean> {
    const found = await query(
      `SELECT 1 AS there FROM pg_catalog.pg_indexes WHERE schemaname = $1 AND indexname IN (${names.map((_, index) => `$${index + 2}`).join(', ')})`,
      [this.schema, ...names],
    );
    return found.length === names.length;
  }
}

/** Schema tools drop tables but not functions, so `mark_due` shows that the tables have existed. */
const listDroppedTables = `
  SELECT expected.name
    FROM (VALUES ('inbox'), ('parked'), ('versions')) AS expected (name)
    JOIN pg_catalog.pg_namespace AS n ON n.nspname = $1
   WHERE EXISTS (SELECT 1 FROM pg_catalog.pg_proc WHERE pronamespace = n.oid AND proname = 'mark_due')
     AND NOT EXISTS (SELECT 1 FROM pg_catalog.pg_class WHERE relnamespace = n.oid AND relname = expected.name)
   ORDER BY expected.name`;
