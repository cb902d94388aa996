import type { AbortCause, Run } from '../../core/delivery/run.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/** Warns, once per cause, that a handler has ignored an abort and returned, which counts as a success. */
export function createLateReturnWarning(
  { name }: SubscribableHandler,
  warn: (text: string) => void,
): (run: Run) => void {
  const warnings = new WarningFilter();
  return ({ message: { subject, sequence }, abortedBy = 'shutdown' }) => {
    if (!warnings.allows(abortedBy)) return;
    warn(
      `${name}: event ${sequence} of "${subject}" counts as handled, although ${causes[abortedBy]}; it could not be ` +
        'stopped, since it does not use context.signal',
    );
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
