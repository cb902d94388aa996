import { hasBrand, setBrand } from './base.js';

/**
 * An error that a contract of requests declares for a subject. A handler throws the result of the contract's `error()`,
 * and a caller recognizes it with the contract's `isError()`.
 * @publicApi
 */
export class DeclaredError<
  Subject extends string = string,
  Code extends string = string,
  Data = unknown,
> extends Error {
  static {
    setBrand(this, 'DeclaredError');
  }

  override readonly name: string = 'DeclaredError';

  /** The message leaves out `data`, since it may end up in a log. @internal */
  constructor(
    readonly subject: Subject,
    readonly code: Code,
    readonly data: Data,
  ) {
    super(`the request to "${subject}" was rejected with ${code}`);
  }
}

/** Also true for the error of another copy of this package, which a shared contract may use. */
export function isDeclaredError(error: unknown): error is DeclaredError {
  return hasBrand(error, 'DeclaredError');
}
