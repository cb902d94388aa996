/** An exponential backoff curve. */
export interface BackoffCurve {
  /** The delay after the first attempt. */
  readonly delayMs: number;
  readonly maxDelayMs: number;
  /** The multiplier from one delay to the next. Default: 2. */
  readonly factor?: number;
  /** The random fraction of each delay, 0 to 1, so that clients do not all retry at once. */
  readonly jitter: number;
}

/** The delay after the given number of attempts, in milliseconds; at most `maxDelayMs`. */
export function backoffDelayMs(curve: BackoffCurve, attempts: number, random: () => number = Math.random): number {
  const { delayMs, maxDelayMs, factor = 2, jitter } = curve;
  // The power can overflow to Infinity, and Infinity * 0 is NaN.
  const full = delayMs === 0 ? 0 : Math.min(maxDelayMs, delayMs * factor ** (attempts - 1));
  return Math.round(full * (1 - jitter * random()));
}

/** Tracks the attempts of an operation that is retried until it succeeds. */
export class Backoff {
  private attempts = 0;

  constructor(
    private readonly curve: BackoffCurve,
    private readonly random: () => number = Math.random,
  ) {}

  nextDelayMs(): number {
    this.attempts += 1;
    return backoffDelayMs(this.curve, this.attempts, this.random);
  }

  reset(): void {
    this.attempts = 0;
  }
}
