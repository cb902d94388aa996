/** Where the channels of a broker and their readers can be looked at. Looking changes nothing there, and makes no channel. */
export interface ChannelSource {
  /**
   * One channel, or `undefined` if there is none of this name. `onUnavailable` hears of subscriptions that are there, and not known
   * at the moment, since their servers are away. Without `onUnavailable` it rejects then.
   */
  channel(subject: string, onUnavailable?: (what: string) => void): Promise<ChannelInfo | undefined>;
  /**
   * All channels with their subscriptions; one made or deleted meanwhile may be missing or come twice. `onUnavailable` hears of
   * what is there, and not known at the moment, since its servers are away: `the stream "orders"`. Without `onUnavailable` the
   * iteration ends with an error then.
   */
  channels(onUnavailable?: (what: string) => void): AsyncIterable<ChannelInfo>;
  /**
   * Has the server send a service no events of a subject until then; without a time it goes on. Returns how many of its
   * subscriptions that concerns. Left out by a broker that cannot.
   */
  pauseService?(subject: string, service: string, until: Date | undefined): Promise<number>;
  /**
   * Removes the durables of a service on a subject, with their positions. Left out by a broker whose sessions do that.
   */
  removeService?(subject: string, service: string): Promise<number>;
}

/** One channel: of JetStream, a subject and the stream that holds it. */
export interface ChannelInfo {
  readonly subject: string;
  /** True if nothing can be read or published under this name: it stands for a mirror, or for a stream of many subjects. */
  readonly isView?: boolean;
  /** True if its stream has other subjects too: then it is unknown whose events its limits have dropped. */
  readonly isShared?: boolean;
  /** The stream that holds it, of JetStream. */
  readonly stream?: string;
  readonly events: number;
  readonly bytes: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** Everything that gets its events, also by a pattern. */
  readonly subscriptions: readonly SubscriptionFacts[];
  /** Known on JetStream, where each stream has its own; STAN tells them with the store. 0 for no limit. */
  readonly limits?: ChannelLimitInfo;
  /** How much it has grown in a day, so far; left out if it is too young, or the broker does not say. */
  readonly bytesPerDay?: number;
}

export interface ChannelLimitInfo {
  readonly maxEvents: number;
  readonly maxBytes: number;
  readonly maxAgeMs: number;
}

/**
 * How far one subscription is behind: a whole queue group, a durable, or a plain subscription. Unit of all counts: events.
 * @publicApi
 */
export interface SubscriptionLag {
  readonly subject: string;
  readonly queueGroup?: string;
  readonly durableName?: string;
  /** Outside of a queue group, where a subscription belongs to its client. */
  readonly clientId?: string;
  /**
   * Those that are subscribed now: 0 for a durable that is offline. JetStream does not count the members of a group: there
   * it is 1 as long as anybody reads.
   */
  readonly members: number;
  /** True for a durable without a subscriber. */
  readonly isOffline: boolean;
  /** Stored, and never sent to it. */
  readonly behind: number;
  /** Sent to it, and not acked: running, waiting or failed there. */
  readonly unacked: number;
  /** What is still to be handled: `behind + unacked`. */
  readonly total: number;
  /** Dropped by the channel's limits before they could be sent to it: those that follow `lastSent`. */
  readonly lost: number;
  /** The sequence up to which it was sent events; 0 if it has got none. `StanLag` always gives it. */
  readonly lastSent?: number;
}

/** A subscription with what only an operator asks for. */
export interface SubscriptionFacts extends SubscriptionLag {
  /** By what it reads the subject, and others with it; all counts are of the whole pattern then. */
  readonly pattern?: string;
  readonly lastSent: number;
  /** True if its position outlives its readers. */
  readonly isDurable: boolean;
  /** All up to this sequence is acked; only JetStream says it. */
  readonly handledUpTo?: number;
  /** The server sends nothing more until something is acked. */
  readonly isStalled: boolean;
  /** Each member that the server knows, offline ones too. */
  readonly readers: readonly SubscriberStats[];
  /** When it goes on, if it is paused on the server. */
  readonly pausedUntil?: string;
}

/** What `durableQueue('orders')` calls a service; without a group or a durable, the client is the service. */
export function getServiceName({ queueGroup, durableName, clientId }: LagOf): string {
  return queueGroup ?? durableName ?? clientId ?? '';
}

export interface SubscriberStats {
  readonly clientId: string;
  readonly inbox: string;
  readonly isOffline: boolean;
  readonly maxInFlight: number;
  readonly ackWaitMs: number;
  readonly lastSent: number;
  readonly unacked: number;
}

/**
 * Which subscription is meant. In a queue group all members together; a durable or a plain subscription belongs to a
 * client id, which may be left out if only one client has it.
 * @publicApi
 */
export interface LagOf {
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
  readonly clientId?: string | undefined;
}

/**
 * The subscription that is meant; if several clients have a durable of this name, the one with the largest lag. A service
 * may read the subject both by its name and by a pattern: then the name counts.
 */
export function findSubscription(channel: ChannelInfo, selector: LagOf): SubscriptionFacts | undefined {
  const matching = channel.subscriptions.filter((one) => matchesSelector(one, selector));
  const named = matching.filter(({ pattern }) => pattern === undefined);
  return (named.length > 0 ? named : matching).toSorted((one, other) => other.total - one.total)[0];
}

/** What a service reads under exactly this name, which can be paused and forgotten by it. */
export function ownSubscriptions(channel: ChannelInfo, service: string): SubscriptionFacts[] {
  return channel.subscriptions.filter((one) => one.pattern === undefined && getServiceName(one) === service);
}

/** The pattern by which a service reads a subject that it does not read by name; `undefined` if it has none. */
export function findServicePattern(channel: ChannelInfo, service: string): string | undefined {
  if (ownSubscriptions(channel, service).length > 0) return undefined;
  return channel.subscriptions.find((one) => getServiceName(one) === service)?.pattern;
}

function matchesSelector(one: SubscriptionLag, { queueGroup, durableName, clientId }: LagOf): boolean {
  if (one.queueGroup !== queueGroup || one.durableName !== durableName) return false;
  return queueGroup !== undefined || clientId === undefined || one.clientId === clientId;
}
