import { StanError } from '../../core/errors/base.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { InvalidOptionDetails } from '../../core/errors/options.js';
import type { OptionLocation } from '../../core/options/read-options.js';

/**
 * A store found state that it cannot trust, or that a newer release wrote, and refuses to serve it.
 * @publicApi
 */
export class StoreCorruptError extends StanError {
  readonly code = 'STAN_BROKER_STORE_CORRUPT';

  constructor(
    /** The directory or file of the store. */
    readonly location: string,
    /** A description of the damage. */
    readonly finding: string,
    options: StoreCorruptDetails = {},
  ) {
    const { advice = 'move it away or restore a copy', ...errorOptions } = options;
    super(`the store at ${location} cannot be opened: ${finding}; ${advice}`, errorOptions);
  }
}

/** Optional details of a {@link StoreCorruptError}. @publicApi */
export interface StoreCorruptDetails extends ErrorOptions {
  /** The remedy, if it is something other than moving the store aside or restoring a backup. */
  readonly advice?: string;
}

/**
 * The broker could not start: a port is taken, TLS material is wrong, or the store belongs to another cluster.
 * @publicApi
 */
export class BrokerStartError extends StanError {
  readonly code = 'STAN_BROKER_START_FAILED';
}

/**
 * A broker option has an invalid value or an unknown name.
 * @publicApi
 */
export class BrokerOptionError extends InvalidOptionError {
  constructor(option: string, received: unknown, expected: string, details: InvalidOptionDetails = {}) {
    super(option, expected, received, details);
  }
}

/** The location of a group of broker options, for error messages; without a path, the top level. */
export function brokerOptionPath(path?: string): OptionLocation {
  return {
    path,
    createError: ({ option, expected, received, details }) =>
      new BrokerOptionError(option, received, expected, details),
  };
}

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
