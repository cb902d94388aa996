import { StanError } from '../../../core/errors/base.js';

/**
 * Another broker that is alive has this store open: a store serves one broker at a time.
 * @publicApi
 */
export class StoreLockedError extends StanError {
  readonly code = 'STAN_BROKER_START_FAILED';
  /** The other broker may exit. */
  override readonly retryable = true;

  constructor(
    readonly directory: string,
    options?: ErrorOptions,
  ) {
    super(
      `the store in "${directory}" is in use by another broker; stop that broker or give this one a directory of its own`,
      options,
    );
  }
}
