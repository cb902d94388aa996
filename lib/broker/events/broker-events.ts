import { attempt } from '../clock/clock.js';

/**
 * Dispatches broker events to listeners. Check {@link EventFeed.hasListeners} first to avoid building an unused event.
 */
export class EventFeed {
  private listeners: BrokerEventListener[] = [];

  /** `onFailure` receives errors thrown by listeners. */
  constructor(private readonly onFailure: (thrown: unknown) => void) {}

  get hasListeners(): boolean {
    return this.listeners.length > 0;
  }

  /** Returns a function that removes the listener. */
  listen(listener: BrokerEventListener): () => void {
    this.listeners = [...this.listeners, listener];
    return () => {
      this.listeners = this.listeners.filter((other) => other !== listener);
    };
  }

  emit(event: BrokerEvent): void {
    for (const listener of this.listeners) attempt(() => listener(event), this.onFailure);
  }
}

/** Identifies the subscription that an event refers to. @publicApi */
export interface BrokerSubscriptionInfo {
  readonly channel: string;
  readonly clientId: string;
  readonly subscriptionId: number;
  /** As the server names it: `group`, or `durable:group`; empty for none. */
  readonly queueGroup: string;
  /** Empty for none, and for a member of a durable queue group. */
  readonly durableName: string;
}

/**
 * Something that happened at the broker, in the order in which it happened.
 * @publicApi
 */
export type BrokerEvent =
  | { readonly type: 'clientConnected'; readonly clientId: string; readonly replaced: boolean }
  | { readonly type: 'clientRefused'; readonly clientId: string; readonly error: string }
  | {
      readonly type: 'clientClosed';
      readonly clientId: string;
      readonly reason: 'request' | 'heartbeat' | 'replaced' | 'fault';
    }
  | { readonly type: 'channelCreated'; readonly channel: string }
  | { readonly type: 'channelDeleted'; readonly channel: string }
  | {
      readonly type: 'published';
      readonly channel: string;
      readonly clientId: string;
      readonly sequence: number;
      readonly data: Uint8Array;
      /**
       * The reply field, which the server stores and forwards; nestjs-stan clients put headers there. Empty if unset.
       */
      readonly reply: string;
    }
  | { readonly type: 'publishRefused'; readonly channel: string; readonly clientId: string; readonly error: string }
  | ({ readonly type: 'subscribed'; readonly resumed: boolean } & BrokerSubscriptionInfo)
  | { readonly type: 'subscribeRefused'; readonly channel: string; readonly clientId: string; readonly error: string }
  | ({ readonly type: 'subscriptionClosed' | 'unsubscribed' } & BrokerSubscriptionInfo)
  | ({
      readonly type: 'delivered';
      readonly sequence: number;
      /** 0 for a first delivery. */
      readonly redeliveryCount: number;
    } & BrokerSubscriptionInfo)
  | ({ readonly type: 'acked'; readonly sequence: number } & BrokerSubscriptionInfo);

/** Receives each {@link BrokerEvent} of the embedded broker. @publicApi */
export type BrokerEventListener = (event: BrokerEvent) => void;
