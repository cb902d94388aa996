import type { AbortCause, Run } from '../../core/delivery/run.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/** Warns, once per cause, that a handler has returned after its signal aborted, and that this counts as a success. */
export function createLateReturnWarning(
  { name, options }: SubscribableHandler,
  warn: (text: string) => void,
): (run: Run) => void {
  const warnings = new WarningFilter();
  return ({ message: { subject, sequence }, abortedBy = 'shutdown', isSignalRead }) => {
    // A handler that acks by itself, or was acked on arrival, loses nothing by returning early.
    if ((isSignalRead && options.ackMode !== 'afterHandler') || !warnings.allows(abortedBy)) return;
    const advice = isSignalRead
      ? 'if it has stopped early, the rest of its work is lost: call signal.throwIfAborted(), or set timeoutMs'
      : 'it could not be stopped, since it does not use context.signal';
    warn(`${name}: event ${sequence} of "${subject}" counts as handled, although ${causes[abortedBy]}; ${advice}`);
  };
}

/** Warns once that an interceptor has ended a run. A global `timeout()` is usually meant for HTTP routes. */
export function createInterceptorWarning(
  { name }: SubscribableHandler,
  warn: (text: string) => void,
): (run: Run) => void {
  const warnings = new WarningFilter();
  return ({ message: { subject, sequence } }) => {
    if (!warnings.allows()) return;
    warn(
      `${name}: an interceptor has failed event ${sequence} of "${subject}" while the method was running, so its signal is ` +
        "aborted; if that is a timeout meant for routes, skip it unless context.getType() is 'http'",
    );
  };
}

const causes: Readonly<Record<AbortCause, string>> = {
  timeout: 'it has exceeded timeoutMs',
  operator: 'an operator has dead-lettered it',
  shutdown: 'the shutdown has aborted it',
};
