import { StanError } from '../../core/errors/base.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { InvalidOptionDetails } from '../../core/errors/options.js';
import type { OptionLocation } from '../../core/options/rules.js';

/**
 * A store found state that it cannot trust, or that a newer release wrote, and refuses to serve it.
 * @publicApi
 */
export class StoreCorruptError extends StanError {
  readonly code = 'STAN_BROKER_STORE_CORRUPT';

  constructor(
    /** The directory or file that holds the state. */
    readonly location: string,
    /** What was found wrong. */
    readonly finding: string,
    options: StoreCorruptDetails = {},
  ) {
    const { advice = 'move it away or restore a copy', ...errorOptions } = options;
    super(`the store at ${location} cannot be opened: ${finding}; ${advice}`, errorOptions);
  }
}

/** What else a {@link StoreCorruptError} may say. @publicApi */
export interface StoreCorruptDetails extends ErrorOptions {
  /** What to do about it, if moving the store away or restoring a copy is not the answer. */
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
 * An option of the broker has a value that it cannot work with, or a name that it does not know.
 * @publicApi
 */
export class BrokerOptionError extends InvalidOptionError {
  constructor(option: string, received: unknown, expected: string, details: InvalidOptionDetails = {}) {
    super(option, expected, received, details);
  }
}

/** The place of a group of the broker's options, for errors; without a path the outermost. */
export function brokerOptionPath(path?: string): OptionLocation {
  return {
    path,
    createError: ({ option, expected, received, details }) =>
      new BrokerOptionError(option, received, expected, details),
  };
}

/** What was thrown, as an error. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
