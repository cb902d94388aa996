import { ignoreRejection } from '../../core/errors/describe.js';
import { isPromise } from '../../core/payload/codec.js';

/** Nest's hooks around each run; see `Server.setOnProcessingStartHook()`. They may be async. */
export interface ProcessingHooks {
  readonly transportId: symbol;
  readonly start: (transportId: symbol, context: unknown, done: () => Promise<void>) => unknown;
  readonly end: ((transportId: symbol, context: unknown) => unknown) | undefined;
  readonly onFailure: (what: string, error: unknown) => void;
}

/**
 * The handler runs exactly once, even if the start hook fails before it has called `done`. A start hook may call `done`
 * at any time and need not return its promise. Only the handler decides whether the run has failed.
 */
export function runBetweenHooks(
  { transportId, start, end, onFailure }: ProcessingHooks,
  context: unknown,
  callHandler: () => Promise<void> | undefined,
): Promise<void> {
  const callHook = (name: 'start' | 'end', hook: () => unknown, afterFailure?: () => unknown): void => {
    const fail = (error: unknown): void => {
      ignoreRejection(error);
      onFailure(`the processing ${name} hook`, error);
      afterFailure?.();
    };
    try {
      // Typed as void, yet an async hook returns a promise.
      const returned = hook();
      if (isPromise(returned)) returned.then(undefined, fail);
    } catch (error) {
      fail(error);
    }
  };
  return new Promise((resolve, reject) => {
    let outcome: Promise<void> | undefined;
    const runAndEnd = (): Promise<void> =>
      (callHandler() ?? Promise.resolve()).finally(() => callHook('end', () => end?.(transportId, context)));
    // As with Nest's own transports, a hook need not handle the failure of the run.
    const done = (): Promise<void> => (outcome ??= runAndEnd().then(resolve, reject));
    callHook('start', () => start(transportId, context, done), done);
  });
}
