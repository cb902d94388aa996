/**
 * A fact that a test waited for did not occur. The message ends with the timeline. It is a failed test expectation, so
 * it does not extend `StanError`.
 * @publicApi
 */
export class FactMissingError extends Error {
  override readonly name = 'FactMissingError';

  constructor(
    /** A description of the expected fact. */
    readonly expectation: string,
    readonly timeoutMs: number,
    /** What happened instead, one line per entry. */
    readonly timeline: string,
  ) {
    super(`${expectation} did not happen within ${timeoutMs} ms. What happened:\n${timeline}`);
  }
}
