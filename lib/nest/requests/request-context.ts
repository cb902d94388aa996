import { NatsContext } from '@nestjs/microservices';

import type { CoreHeaders } from '../../core/driver/core-nats.js';
import { toHeaderMap } from './request-headers.js';

/**
 * The subject and headers of a handler's request. Injected by `@Ctx()`.
 * @publicApi
 */
export class StanRequestContext extends NatsContext {
  /** The first value of a header, or `undefined`. The name is case-insensitive. */
  getHeader(name: string): string | undefined {
    return toHeaderMap(this.getHeaders() as CoreHeaders | undefined).get(name.toLowerCase());
  }
}

/** Not a field of the context, since apps log it. */
const exceptionsByContext = new WeakMap<StanRequestContext, Set<unknown>>();

/** Records an exception that Nest passes to the filters, whose result may hide it. */
export function recordException(context: StanRequestContext, exception: unknown): void {
  exceptionsByContext.set(context, (exceptionsByContext.get(context) ?? new Set()).add(exception));
}

/** Returns the exceptions that were recorded since the last call, oldest first. */
export function takeExceptions(context: StanRequestContext): unknown[] {
  const exceptions = exceptionsByContext.get(context);
  if (exceptions === undefined) return [];
  exceptionsByContext.delete(context);
  return [...exceptions];
}
