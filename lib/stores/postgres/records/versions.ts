import { digestSeparator, latestDigests } from '../../../core/store/digest-history.js';
import type { Advance, EntityVersion, VersionedEntity } from '../../../core/store/event-store.js';
import { migrationLock } from '../migrations.js';
import { hasBegun } from '../transactions/pipelining.js';
import { getCells } from '../rows.js';
import { nameStatement } from '../statement-names.js';
import type { StoreSql } from '../transactions/store-sql.js';
import { transactionInfoColumn } from '../transactions/transaction-info.js';
import type { Statement } from '../statement-names.js';

/** The table `versions`: the last version of each entity that a consumer has applied. */
export class PostgresVersions<Tx> {
  constructor(private readonly sql: StoreSql<Tx>) {}

  async advance(tx: Tx, entity: VersionedEntity): Promise<Advance> {
    const { version, first, mode, unknownKey } = entity;
    // RETURNING reads the row after acquiring its lock, so it sees a park that committed in the meantime.
    const values = [...toEntityValues(entity), entity.digest ?? null];
    const statement = this.advanceStatement(entity, this.sql.isBeginning(tx) ? hasBegun : 'true');
    const [advanced] = await this.sql.query(tx, nameStatement(statement), values);
    if (advanced !== undefined) {
      this.sql.undoLog.add(tx, advanced, this.stepBack(entity));
      return Number(getCells(advanced)[0]) > version ? 'nextAndParked' : 'next';
    }
    if (mode === 'latest') return 'stale';
    const [stored] = await this.sql.query(
      tx,
      `SELECT version FROM ${this.sql.schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3`,
      toEntityValues(entity).slice(0, 3),
    );
    if (stored !== undefined) return Number(getCells(stored)[0]) >= version ? 'stale' : 'early';
    const begins = unknownKey === 'any' && version > first && (await this.tryCreateEntity(tx, entity, version));
    if (begins)
      await this.sql.query(
        tx,
        `UPDATE ${this.sql.schema}.versions SET digest = $5 WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
        values,
      );
    return begins ? 'next' : 'early';
  }

  async readDigest(tx: Tx, entity: EntityVersion): Promise<string | undefined> {
    const [row = {}] = await this.sql.query(
      tx,
      `SELECT digest FROM ${this.sql.schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3`,
      toEntityValues(entity).slice(0, 3),
    );
    const [digest] = getCells(row);
    return typeof digest === 'string' ? digest : undefined;
  }

  async skip(tx: Tx, { consumer, stream, key, version }: EntityVersion): Promise<void> {
    const { schema } = this.sql;
    const values = [consumer, stream, key, version];
    await this.sql.query(
      tx,
      `INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version) VALUES ($1, $2, $3, $4)
         ON CONFLICT (consumer, stream, key) DO UPDATE SET version = GREATEST(stored.version, EXCLUDED.version)`,
      values,
    );
    await this.sql.query(
      tx,
      `DELETE FROM ${schema}.parked WHERE consumer = $1 AND stream = $2 AND key = $3 AND version <= $4`,
      values,
    );
  }

  /** @param condition - unless it holds, the statement neither locks nor writes */
  private advanceStatement({ version, first, mode }: VersionedEntity, condition: string): string {
    const { schema } = this.sql;
    if (mode === 'latest') {
      return `INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version, digest)
                SELECT ${entityPlaceholders}, CAST($4 AS bigint), CAST($5 AS text) WHERE ${condition}
                ON CONFLICT (consumer, stream, key) DO UPDATE SET version = EXCLUDED.version, digest = ${extendedDigests}
                 WHERE stored.version < EXCLUDED.version RETURNING parked_to, ${transactionInfoColumn}`;
    }
    // An early event finds no row, so it does not wait for the transaction of its predecessor.
    if (version > first) {
      return `UPDATE ${schema}.versions AS stored SET version = $4, digest = ${extendedDigests}
               WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = CAST($4 AS bigint) - 1 AND ${condition}
               RETURNING parked_to, ${transactionInfoColumn}`;
    }
    return `WITH beginning AS MATERIALIZED (SELECT pg_advisory_xact_lock(${this.entityLockKey()}) WHERE ${condition})
            INSERT INTO ${schema}.versions AS stored (consumer, stream, key, version, digest)
              SELECT ${entityPlaceholders}, CAST($4 AS bigint), CAST($5 AS text) FROM beginning
              ON CONFLICT (consumer, stream, key) DO UPDATE SET version = EXCLUDED.version, digest = ${extendedDigests}
               WHERE stored.version + 1 = EXCLUDED.version RETURNING parked_to, ${transactionInfoColumn}`;
  }

  /** Inserts an entity's row without waiting. Returns false if it exists, or if another transaction is inserting it. */
  async tryCreateEntity(tx: Tx, entity: EntityVersion, version: number): Promise<boolean> {
    const { schema } = this.sql;
    const [created] = await this.sql.query(
      tx,
      // DO NOTHING alone would wait for a transaction that has updated the existing row.
      `INSERT INTO ${schema}.versions (consumer, stream, key, version)
         SELECT ${entityPlaceholders}, CAST($4 AS bigint)
          WHERE NOT EXISTS (SELECT 1 FROM ${schema}.versions WHERE consumer = $1 AND stream = $2 AND key = $3)
            AND pg_try_advisory_xact_lock(${this.entityLockKey()})
         ON CONFLICT DO NOTHING RETURNING ${transactionInfoColumn}`,
      toEntityValues({ ...entity, version }),
    );
    if (created === undefined) return false;
    this.sql.undoLog.add(tx, created, this.stepBack({ ...entity, version }));
    return true;
  }

  /** The statement that undoes a recorded version. */
  private stepBack(entity: EntityVersion): Statement {
    return [
      `UPDATE ${this.sql.schema}.versions SET version = version - 1
        WHERE consumer = $1 AND stream = $2 AND key = $3 AND version = $4`,
      toEntityValues(entity),
    ];
  }

  /** The key of an advisory lock that stands in for an entity's row, which cannot be locked before it exists. */
  private entityLockKey(): string {
    const name = `jsonb_build_array('${this.sql.schemaName}', ${entityPlaceholders})`;
    return `hashtextextended(CAST(${name} AS text), ${migrationLock})`;
  }
}

/** `prependDigest()` for the digest `$5`. */
const extendedDigests = `(
  SELECT NULLIF(array_to_string(list[1:${latestDigests}] || list[GREATEST(${latestDigests + 1}, cardinality(list))], '${digestSeparator}'), '')
    FROM array_prepend(CAST($5 AS text), string_to_array(stored.digest, '${digestSeparator}')) AS list)`;

/** Explicit casts, since Postgres cannot always infer the parameter types. */
const entityPlaceholders = 'CAST($1 AS text), CAST($2 AS text), CAST($3 AS text)';

export function toEntityValues({ consumer, stream, key, version }: EntityVersion): unknown[] {
  return [consumer, stream, key, version];
}
