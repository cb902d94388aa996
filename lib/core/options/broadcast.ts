import type { ResolvedConnectionOptions } from './connection.js';
import type { StanSubscriptionOptions } from './subscription.js';

/**
 * Options for a handler that runs in every instance, as for caches and WebSockets: no queue group, no durable, and only
 * events that are published while the instance is running. It turns off a server's default `inbox`, `version` and
 * `singleActive`, which let only one instance handle an event, and `backoffMs`, which needs a durable.
 * @publicApi
 */
export function broadcast(): BroadcastOptions {
  return Object.freeze({
    queueGroup: false,
    durableName: false,
    startAt: 'new',
    inbox: false,
    version: false,
    singleActive: false,
    backoffMs: false,
  });
}

/**
 * The subscription options that {@link broadcast} sets.
 * @publicApi
 */
export interface BroadcastOptions {
  readonly queueGroup: false;
  readonly durableName: false;
  readonly startAt: 'new';
  readonly inbox: false;
  readonly version: false;
  readonly singleActive: false;
  /** Optional, so that code which builds this type itself still compiles. */
  readonly backoffMs?: false;
}

/**
 * Makes `queueGroup: false` alone mean `broadcast()`. An inherited durable without a group would belong to the client
 * id, so it is kept only if the user has fixed that id.
 * @param defaults - the service's defaults with the option `subscription` applied
 */
export function withImpliedBroadcast(
  defaults: StanSubscriptionOptions,
  handler: StanSubscriptionOptions,
  server: { readonly subscription: StanSubscriptionOptions; readonly connection: ResolvedConnectionOptions },
): StanSubscriptionOptions {
  const { queueGroup, durableName, startAt = 'new' } = handler.queueGroup === undefined ? server.subscription : handler;
  const inheritsDurable =
    typeof defaults.durableName === 'string' && (handler.durableName ?? durableName) === undefined;
  const hasFixedId = !server.connection.clientIdIsGenerated && server.connection.clientIdSource !== 'pod';
  return queueGroup === false && inheritsDurable && !hasFixedId
    ? { ...defaults, durableName: false, backoffMs: false, startAt }
    : defaults;
}
