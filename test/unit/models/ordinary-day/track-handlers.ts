import { methodsWithPatterns } from '../../../../lib/nest/patches/pattern-tracking.js';

/**
 * Returns a function that forgets the handlers declared since this call. The library keeps every decorated method, and a
 * simulation's handlers refer to their whole day, so a thousand days would take gigabytes.
 */
export function trackHandlers(): () => void {
  const methods = methodsWithPatterns as Set<object>;
  const countBefore = methods.size;
  return () => {
    for (const method of [...methods].slice(countBefore)) methods.delete(method);
  };
}
