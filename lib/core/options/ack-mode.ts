import type { ResolvedSubscriptionOptions } from './subscription.js';

/** With `'onDelivery'` and a durable, an event is acked when its run starts, so that a backlog stays on the server. */
export function acksOnStart({ ackMode, durableName }: ResolvedSubscriptionOptions): boolean {
  return ackMode === 'onDelivery' && durableName !== undefined;
}

/** Without a durable the server would not keep a backlog for the next instance, so this one takes it all and drains it. */
export function acksOnArrival({ ackMode, durableName }: ResolvedSubscriptionOptions): boolean {
  return ackMode === 'onDelivery' && durableName === undefined;
}
