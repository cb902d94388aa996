import { StanError } from './base.js';

/**
 * - `STAN_NOT_FOUND`: there is no such service, subject or entry.
 * - `STAN_LOCKED`: another process is changing the same dead letters.
 * - `STAN_REJECTED`: the request is ambiguous, or the state of the system does not allow it.
 * - `STAN_UNAVAILABLE`: a stream or store cannot be reached, or an action stopped halfway.
 * @publicApi
 */
export type AdminErrorCode = 'STAN_NOT_FOUND' | 'STAN_LOCKED' | 'STAN_REJECTED' | 'STAN_UNAVAILABLE';

/**
 * An operation of `StanAdmin` failed.
 * @publicApi
 */
export class AdminError extends StanError {
  override readonly retryable: boolean;
  /** The message for the command line, which has flags instead of parameters. */
  readonly commandMessage: string;

  constructor(
    readonly code: AdminErrorCode,
    message: string,
    { commandMessage = message, ...options }: ErrorOptions & { readonly commandMessage?: string } = {},
  ) {
    super(message, options);
    this.retryable = code === 'STAN_LOCKED' || code === 'STAN_UNAVAILABLE';
    this.commandMessage = commandMessage;
  }
}
