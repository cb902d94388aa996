import { Expect, ExpectDurationMs } from '../../core/options/rules.js';
import { isNameList } from '../../core/store/refusals.js';

/**
 * The options of `MongoEventStore`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class MongoEventStoreOptions {
  /**
   * The prefix of the collection names: `nestjs_stan.inbox`, `nestjs_stan.versions` …
   * Limits: at most 100 letters, digits, `_`, `-` and `.`, starting with a letter or `_`. MongoDB reserves `system.`.
   * @defaultValue 'nestjs_stan'
   */
  @Expect(
    'a name of letters, digits, "_", "-" and ".", at most 100, the first a letter or "_", and not "system." in front',
    isPrefix,
  )
  readonly prefix?: string = 'nestjs_stan';
  /**
   * How long this service keeps the ids of handled events. A duplicate that arrives later is applied again.
   * Unit: milliseconds, 1 to 9007199254740991. Keep it above the retention of the channels and the dead letters.
   * @defaultValue no limit
   */
  @ExpectDurationMs({ min: 1, max: Number.MAX_SAFE_INTEGER })
  declare readonly retentionMs?: number;
  /**
   * How often each process polls for parked and outbox events that are due, or that a crashed process left behind.
   * Unit: milliseconds, 10 to 2147483647.
   * @defaultValue 1000
   */
  @ExpectDurationMs({ min: 10 })
  readonly sweepMs?: number = 1_000;
  /**
   * How long a transaction is retried after write conflicts. Each retry runs its handler again.
   * Unit: milliseconds, 0 to 2147483647. Keep it below the ack wait.
   * @defaultValue 20000
   */
  @ExpectDurationMs({ min: 0 })
  readonly lockWaitMs?: number = 20_000;
  /**
   * Collections that handlers with `inbox` or `version` may write without their session, such as those of a logger, a cache or
   * GridFS. A retry repeats these writes.
   * @defaultValue []
   */
  @Expect('an array of names', isNameList)
  readonly outsideTables?: readonly string[] = [];
}

export function isPrefix(value: unknown): value is string {
  return typeof value === 'string' && /^(?!system\.)[a-z_][\w.-]{0,99}$/i.test(value);
}
