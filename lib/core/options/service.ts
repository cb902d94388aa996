import type { StanSubscriptionOptions } from './subscription.js';

/** The longest that fits into a client id with the name of a pod, and into a channel's name with what follows it. */
const maxNameLength = 64;

export const serviceNameExpected = `letters, digits, "_" and "-", 1 to ${maxNameLength} of them`;

export function isServiceName(value: unknown): value is string {
  return typeof value === 'string' && /^[a-zA-Z0-9_-]+$/.test(value) && value.length <= maxNameLength;
}

/** The channel on which a service keeps its pauses, where `nestjs-stan pause` looks for it. */
export function getControlSubject(service: string): string {
  return `${service}:control`;
}

/** Where the events go that a service has given up. */
export function getDeadLetterSubject(service: string): string {
  return `${service}:dead`;
}

/**
 * What a handler gets from the name of its service; nothing without one. A default gives way if the handler cannot have it,
 * while the same option set by hand would be refused.
 */
export function serviceDefaults(
  { service, subscription }: ServerOfService,
  subject: string,
  { ackMode = subscription.ackMode }: Pick<StanSubscriptionOptions, 'ackMode'>,
): StanSubscriptionOptions {
  if (service === undefined) return {};
  const queue = { queueGroup: service, durableName: service, startAt: 'first' } as const;
  // With acks on delivery the server has forgotten an event before it fails.
  if (ackMode === 'onDelivery') return queue;
  const deadLetters = getDeadLetterSubject(service);
  // A handler of dead letters would get its own dead letters again.
  if (subject === deadLetters) return { ...queue, retry: {} };
  return { ...queue, retry: {}, maxDeliveries: 10, sparesOutages: true, deadLetter: { subject: deadLetters } };
}

interface ServerOfService {
  readonly service: string | undefined;
  /** What was set by hand for all handlers. */
  readonly subscription: StanSubscriptionOptions;
}
