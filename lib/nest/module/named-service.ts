import type { StanSubscriptionOptions } from '../../core/options/subscription.js';

/** The options of `StanModule.forRoot()` that determine the defaults of handlers. */
export interface NamedService {
  readonly service?: string | undefined;
  readonly subscription?: StanSubscriptionOptions | undefined;
}

/** The token of the {@link NamedService}, which the AsyncAPI generator reads without starting the app. */
export const namedServiceToken = Symbol.for('nestjs-stan.namedService');
