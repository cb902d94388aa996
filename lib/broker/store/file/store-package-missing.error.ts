import { StanError } from '../../../core/errors/base.js';

/**
 * A file store of release 2.0.0 or earlier cannot be imported, because the package that reads it is not installed.
 * @publicApi
 */
export class StorePackageMissingError extends StanError {
  readonly code = 'STAN_BROKER_START_FAILED';

  constructor(
    /** The package to install. */
    readonly packageName: string,
    options?: ErrorOptions,
  ) {
    super(
      `the file store is from an earlier release, and importing it needs the package "${packageName}", which could not be loaded; ` +
        `run: npm install ${packageName}. Only this one-time import needs the package`,
      options,
    );
  }
}
