import { Expect, ExpectDurationMs, ExpectOneOf } from '../../core/options/rules.js';

/** @publicApi */
export const migrateModes = ['auto', 'check', 'off'] as const;
/** @publicApi */
export type MigrateMode = (typeof migrateModes)[number];

/**
 * The options of `PostgresEventStore`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class PostgresEventStoreOptions {
  /**
   * The schema of its tables.
   * Limits: letters, digits, `_` and `-`, at most 63, the first a letter or `_`, and not `pg_` in front, which Postgres reserves.
   * Capitals count: `Shop` is not `shop`.
   * @defaultValue 'nestjs_stan'
   */
  @Expect(
    'a name of letters, digits, "_" and "-", at most 63, the first a letter or "_", and not "pg_" in front',
    isSchemaName,
  )
  readonly schema?: string = 'nestjs_stan';
  /**
   * What happens to the tables at start: `'auto'` makes what is missing, `'check'` refuses to start if something is,
   * `'off'` does not look.
   * @defaultValue 'auto'
   */
  @ExpectOneOf(migrateModes)
  readonly migrate?: MigrateMode = 'auto';
  /**
   * How long ids of handled events are kept; an event that comes again later counts again.
   * Unit: milliseconds, 1 to 9007199254740991. Keep it above the longest time an event can stay in its channel.
   * @defaultValue 2592000000
   */
  @ExpectDurationMs({ min: 1, max: Number.MAX_SAFE_INTEGER })
  readonly retentionMs?: number = 2_592_000_000;
  /**
   * How often each process looks for parked events that wait for a retry, or for a process that died.
   * Unit: milliseconds, 10 to 2147483647.
   * @defaultValue 1000
   */
  @ExpectDurationMs({ min: 10 })
  readonly sweepMs?: number = 1_000;
}

export class MigrationSqlOptions extends PostgresEventStoreOptions {
  @Expect('true or false', (value) => typeof value === 'boolean')
  readonly outbox?: boolean;
}

/** Goes into statements between quotes, so it must be a plain name. */
export function isSchemaName(value: unknown): value is string {
  return typeof value === 'string' && /^(?!pg_)[a-z_][\w-]{0,62}$/i.test(value);
}
