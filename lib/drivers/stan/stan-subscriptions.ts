import pLimit from 'p-limit';

import type { DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { StanError } from '../../core/errors/base.js';
import { NotConnectedError } from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import { inParallel, subscribeConcurrency } from '../../core/util/in-parallel.js';
import type { Reconnector } from '../shared/reconnector.js';
import { tooManySubscriptions } from './server-errors.js';
import { realServer } from './server-traits.js';
import { getErrorText } from './stan-error-mapping.js';
import type { StanSession } from './stan-session.js';
import { StanSubscription } from './stan-subscription.js';

/** The open subscriptions of a driver, which are restored in every new session. */
export class StanSubscriptions {
  private readonly open = new Set<StanSubscription>();
  private readonly limit = pLimit(subscribeConcurrency);
  private readonly flushQueue = pLimit(1);

  constructor(
    private readonly options: ResolvedConnectionOptions,
    private readonly reconnector: Reconnector,
    private readonly currentSession: () => StanSession | undefined,
  ) {}

  /** See `Driver.subscribe()`. */
  async add(
    request: DriverSubscriptionRequest,
    onMessage: (message: DriverMessage) => void,
    previous?: DriverSubscription,
  ): Promise<DriverSubscription> {
    const subscription = new StanSubscription(
      request,
      onMessage,
      this.options,
      (closed, problem) => {
        this.open.delete(closed);
        if (problem !== undefined) this.reconnector.emit({ type: 'warning', error: problem });
      },
      (flush) => this.scheduleFlush(flush),
    );
    if (previous instanceof StanSubscription) subscription.continueFrom(previous);
    this.open.add(subscription);
    let limitRetries = (this.currentSession()?.serverTraits ?? realServer).maxLimitRetries;
    const isFinal = (error: StanError): boolean => {
      if (!getErrorText(error.cause).includes(tooManySubscriptions)) return !error.retryable;
      limitRetries -= 1;
      return limitRetries < 0;
    };
    try {
      await this.attach(subscription, {
        isOver: () => subscription.isClosed(),
        isFinal,
        limitMs: this.options.reconnect.firstConnectTimeoutMs,
      });
    } catch (error) {
      this.open.delete(subscription);
      throw error;
    }
    return subscription;
  }

  /**
   * Resubscribes in a new session. Never rejects: each subscription is retried until it succeeds or the session ends.
   */
  async attachAll(session: StanSession): Promise<void> {
    await Promise.all([...this.open].map((subscription) => this.reattach(subscription, session)));
  }

  /** For a server restart that the session has survived. Never rejects. */
  async renewAll(session: StanSession): Promise<void> {
    const renew = async (subscription: StanSubscription): Promise<void> => {
      if (await subscription.detachIfUnflushed(session)) await this.reattach(subscription, session);
    };
    await Promise.all([...this.open].map(renew));
  }

  areAttachedTo(session: StanSession): boolean {
    return [...this.open].every((subscription) => subscription.isClosed() || subscription.isAttachedTo(session));
  }

  /**
   * Closes with limited concurrency, since thousands of simultaneous requests would time out. Subscriptions that are
   * still open after `connectTimeoutMs` end with the session, which takes a single request.
   */
  async closeAll(): Promise<void> {
    const { clock } = this.reconnector;
    const startedAtMs = clock.nowMs();
    await inParallel([...this.open], subscribeConcurrency, async (subscription) => {
      if (clock.nowMs() - startedAtMs < this.options.connectTimeoutMs) await subscription.closeWithSession();
    });
  }

  /** The server syncs its store for one flush at a time, so a service with many subscriptions does not wait for them. */
  private async scheduleFlush(flush: () => Promise<void>): Promise<void> {
    if (this.open.size < subscribeConcurrency) await flush();
    else void this.flushQueue(flush);
  }

  /** Retries any error until the session ends, since the subscription has worked before. */
  private async reattach(subscription: StanSubscription, session: StanSession): Promise<void> {
    const isOver = (): boolean => this.currentSession() !== session || subscription.isClosed();
    // Rejects only if the session has ended, which the driver reports, or if the subscription was closed.
    await this.attach(subscription, { isOver, isFinal: isOver }).catch(() => undefined);
  }

  /** Retries with backoff in the current session until it succeeds, an error is final, or `limitMs` has elapsed. */
  private async attach(subscription: StanSubscription, { isOver, isFinal, limitMs }: AttachAttempts): Promise<void> {
    const { subject } = subscription.request;
    const attachOnce = async (): Promise<void> => {
      await this.limit(async () => {
        if (isOver()) return;
        const session = await this.nextSession();
        // It may have been closed while it waited.
        if (!subscription.isClosed() && !subscription.isAttachedTo(session)) await subscription.attach(session);
      });
    };
    await this.reconnector.attach(subscription, subject, attachOnce, { isFinal, limitMs });
  }

  /** The current session once it is ready; rejects if there will be none. */
  private async nextSession(): Promise<StanSession> {
    await this.reconnector.untilUp('subscribe');
    const session = this.currentSession();
    if (session === undefined) throw new NotConnectedError('subscribe');
    return session;
  }
}

/** When to stop retrying a subscription. */
interface AttachAttempts {
  /** Whether the subscription is closed, or its session has ended. */
  readonly isOver: () => boolean;
  readonly isFinal: (error: StanError) => boolean;
  readonly limitMs?: number;
}
