import type { StanSubscriptionOptions } from '../../core/options/subscription.js';

/** What `StanModule.forRoot()` says of the handlers of its app. */
export interface NamedService {
  readonly service?: string | undefined;
  readonly subscription?: StanSubscriptionOptions | undefined;
}

/** `StanModule.forRoot()` provides a {@link NamedService} under it, which documents read without starting the app. */
export const namedServiceToken = Symbol.for('nestjs-stan.namedService');
