import type { CoreMessage, CoreNats, HeaderList } from '../../core/driver/core-nats.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { isDoneWithin, realTimeOf } from '../../core/util/clock.js';
import type { ClockTimer } from '../../core/util/clock.js';
import type { Reconnector } from './reconnector.js';

/** The part of `Driver.core` that both drivers share: it keeps subscriptions alive, and drains them. */
export class CoreClient implements CoreNats {
  readonly hasHeaders: boolean;
  readonly inboxPrefix: string;
  readonly isUp: () => boolean;
  /** The subjects of recent requests. A permissions violation names only the subject. */
  readonly requested = new Set<string>();
  private readonly listeners = new Set<Listener>();

  constructor(
    private readonly transport: CoreTransport,
    private readonly reconnector: Reconnector,
    private readonly timeoutMs: number,
  ) {
    this.hasHeaders = transport.hasHeaders;
    this.inboxPrefix = transport.inboxPrefix;
    this.isUp = transport.isUp;
    reconnector.stopped.addEventListener('abort', () => {
      for (const { retry } of this.listeners) retry?.cancel();
      this.listeners.clear();
    });
  }

  /** Whether any subscription receives requests, as opposed to replies. */
  get isResponder(): boolean {
    return [...this.listeners].some(({ queue }) => queue !== undefined);
  }

  async listen(...[subject, queue, onMessage]: Parameters<CoreNats['listen']>): Promise<() => Promise<void>> {
    await this.reconnector.untilUp('subscribe');
    const listener: Listener = { subject, queue, onMessage, onRefused: () => this.retryLater(listener) };
    this.listeners.add(listener);
    await this.subscribe(listener);
    return () => this.drain(listener);
  }

  publish(subject: string, text: string, headers: HeaderList, replyTo?: string): void {
    if (this.requested.size >= maxRequested) this.requested.clear();
    if (replyTo !== undefined) this.requested.add(subject);
    if (this.isUp()) this.transport.publish(subject, text, headers, replyTo);
  }

  /** Call it when a new client has replaced the previous one. A client that reconnects resubscribes by itself. */
  resubscribe(): void {
    for (const listener of this.listeners) void this.subscribe(listener);
  }

  /** Takes a permissions violation for a subscription. Returns false if the subject is not subscribed here. */
  onRefused(subject: string): boolean {
    const refused = [...this.listeners].filter((listener) => listener.subject === subject);
    for (const listener of refused) this.retryLater(listener);
    return refused.length > 0;
  }

  private async subscribe(listener: Listener): Promise<void> {
    listener.retry?.cancel();
    delete listener.retry;
    listener.subscription?.unsubscribe();
    listener.subscription = this.transport.subscribe(listener);
    // A refusal arrives before the response to the flush.
    await this.waitForServer(this.transport.flush());
    if (!('retry' in listener)) this.reconnector.problems.clear(listener);
  }

  /** The server does not report that a permission has been granted, so the subscription is repeated until it holds. */
  private retryLater(listener: Listener): void {
    if (!this.listeners.has(listener)) return;
    const { subject, queue } = listener;
    const reason = `this user may not subscribe to it, so no ${queue === undefined ? 'replies' : 'requests'} arrive`;
    const advice = `add "${subject}" to its permissions to subscribe`;
    const about = `permission for "${subject}"`;
    // The subject of replies is random.
    const scope = { kind: 'permission', subject: queue === undefined ? undefined : subject } as const;
    this.reconnector.report(listener, scope, new SubscribeFailedError(subject, reason, { advice, about }));
    listener.retry?.cancel();
    listener.retry = realTimeOf(this.reconnector.clock).startTimer(retryDelayMs, () =>
      this.isUp() ? void this.subscribe(listener) : this.retryLater(listener),
    );
    listener.retry.unref();
  }

  private async drain(listener: Listener): Promise<void> {
    const { subscription, retry } = listener;
    this.listeners.delete(listener);
    this.reconnector.problems.clear(listener);
    retry?.cancel();
    if (subscription !== undefined && this.isUp()) await this.waitForServer(subscription.drain());
    subscription?.unsubscribe();
  }

  /** Also ends with the connection, since STAN's client then drops its callbacks. Never rejects. */
  private async waitForServer(response: Promise<unknown>): Promise<void> {
    let stopListening = (): void => undefined;
    const lost = new Promise<void>((resolve) => {
      stopListening = this.reconnector.on((event) => {
        if (event.type === 'status' && event.status !== 'connected') resolve();
      });
    });
    await isDoneWithin(this.timeoutMs, Promise.race([response, lost]), realTimeOf(this.reconnector.clock));
    stopListening();
  }
}

const retryDelayMs = 2_000;
const maxRequested = 1_000;

/** The public methods of a driver's current NATS client. */
export interface CoreTransport extends Pick<CoreNats, 'hasHeaders' | 'inboxPrefix' | 'isUp' | 'publish'> {
  /** `undefined` if there is no open client. */
  subscribe(listener: Listener): CoreSubscription | undefined;
  flush(): Promise<unknown>;
}

interface CoreSubscription {
  drain(): Promise<unknown>;
  /** Idempotent, and allowed after the client has closed. */
  unsubscribe(): void;
}

interface Listener {
  readonly subject: string;
  readonly queue: string | undefined;
  readonly onMessage: (message: CoreMessage) => void;
  readonly onRefused: () => void;
  subscription?: CoreSubscription | undefined;
  /** Set while the server refuses the subscription. */
  retry?: ClockTimer;
}
