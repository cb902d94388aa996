import type { BrokerSubscriptionInfo } from '../../events/broker-events.js';
import type { Subscription } from '../state/subscription.js';

export function describeSubscription(subscription: Subscription): BrokerSubscriptionInfo {
  return {
    channel: subscription.channel,
    clientId: subscription.ownerId,
    subscriptionId: subscription.id,
    queueGroup: subscription.queueGroup,
    durableName: subscription.durableName,
  };
}
