import { Expect, ExpectGiven, ExpectWholeNumber } from './rules.js';

const rateExpected = 'a number from 0.1 to 1000';
const keyExpected = 'a function (data) => string | number | undefined';

const isRate = (value: unknown): boolean => typeof value === 'number' && value >= 0.1 && value <= 1_000;

/**
 * A rate limit that all instances of a handler share, counted by JetStream.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class RateLimitOptions {
  /**
   * How many runs start per second, evenly spaced.
   * Unit: 0.1 to 1000.
   */
  @ExpectGiven(rateExpected)
  @Expect(rateExpected, isRate)
  declare readonly perSecond: number;
}

/**
 * The limits of each key, such as a customer.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class PerKeyOptions {
  /**
   * Returns an event's limit key from the decoded payload or the contract's result: 1 to 200 characters or an integer.
   * With `null` or `undefined`, the event is not limited.
   */
  @ExpectGiven(keyExpected)
  @Expect(keyExpected, (value) => typeof value === 'function')
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- so that `(event) => event.customerId` compiles
  declare readonly key: (data: any) => string | number | bigint | null | undefined;
  /**
   * How many events of one limit key run at once in each instance.
   * Unit: count, from 1.
   * @defaultValue no limit
   */
  @ExpectWholeNumber({ min: 1 })
  readonly concurrency?: number;
  /**
   * How many runs of one limit key start per second, in all instances together.
   * Unit: 0.1 to 1000.
   * @defaultValue no limit
   */
  @Expect(rateExpected, isRate)
  readonly perSecond?: number;
}
