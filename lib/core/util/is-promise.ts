/** Whether a value is a thenable. Parsed JSON never is, since JSON has no functions. */
export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}
