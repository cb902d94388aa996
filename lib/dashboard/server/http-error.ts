import { isBrokerFailure } from '../../admin/shared/failures.js';
import { StanError } from '../../core/errors/base.js';
import { InvalidOptionError } from '../../core/errors/options.js';

/** A request that the dashboard rejects. It becomes the response `{ code, message }`. */
export class HttpError extends Error {
  override readonly name = 'HttpError';

  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

const statusByCode: Readonly<Record<string, number>> = {
  STAN_INVALID_OPTION: 400,
  STAN_INVALID_SUBJECT: 400,
  STAN_NOT_FOUND: 404,
  STAN_LOCKED: 409,
  STAN_REJECTED: 409,
};

/** Returns `undefined` for an unexpected error, whose text may hold anything and must not reach the client. */
export function toHttpError(error: unknown): HttpError | undefined {
  if (error instanceof HttpError) return error;
  if (isBrokerFailure(error)) return new HttpError(503, 'STAN_UNAVAILABLE', error.message);
  if (!(error instanceof StanError)) return undefined;
  // The parameters of a route have the names of the method's arguments.
  if (error instanceof InvalidOptionError && error.owner?.startsWith('StanAdmin.') === true) {
    const { option, expected, received } = error;
    return new HttpError(400, 'STAN_INVALID_PARAMETER', `parameter "${option}": expected ${expected}, got ${received}`);
  }
  const status = statusByCode[error.code] ?? 503;
  return new HttpError(status, status === 400 ? 'STAN_INVALID_PARAMETER' : error.code, error.message);
}
