import { formatShellCommand } from '../../core/errors/shell-command.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, ConsumerDetails, SubscriptionDetails } from '../../core/reports/channel-info.js';

/** The names by which `forget` selects a durable, the most familiar first. */
export function listDurableNames({ durableName, clientId, consumer }: SubscriptionDetails): string[] {
  return [durableName, clientId, consumer?.name].filter((name) => name !== undefined);
}

/** The other durables that the group has on this channel, as after a change of `durableName`. */
export function listSiblings(durable: SubscriptionDetails, { subscriptions }: ChannelInfo): SubscriptionDetails[] {
  return subscriptions.filter(
    (one) =>
      one !== durable && one.isDurable && one.pattern === undefined && getServiceName(one) === getServiceName(durable),
  );
}

/** A name that selects only this durable. Another program's consumer has none if it is named like a sibling. */
export function findUniqueName(durable: SubscriptionDetails, channel: ChannelInfo): string | undefined {
  const taken = listSiblings(durable, channel).flatMap(listDurableNames);
  return listDurableNames(durable).find((name) => !taken.includes(name));
}

/** The command for a consumer that `forget` leaves alone. */
export function removeConsumerCommand({ stream, name }: ConsumerDetails): string {
  return formatShellCommand('nats consumer rm', [stream, name]);
}
