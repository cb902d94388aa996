import pLimit from 'p-limit';

import { StanError } from '../../../core/errors/base.js';
import type { ResolvedConnectionOptions } from '../../../core/options/connection.js';
import { subscribeConcurrency } from '../../../core/util/in-parallel.js';
import { PeriodicTask } from '../../../core/util/periodic-task.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { toSubscribeError } from '../connection/jetstream-connection.js';
import type { JetStreamSubscription } from './jetstream-subscription.js';
import { heartbeatMs } from './pull-requests.js';

interface AttachedSubscriptionsHost {
  isUp(): boolean;
  onAttached(): void;
}

/** The subscriptions of a connection. Each is attached to its consumer at the start, and again after losing it. */
export class AttachedSubscriptions {
  /** Limits the concurrent API requests for subscribing. */
  readonly limit = pLimit(subscribeConcurrency);
  private readonly subscriptions = new Set<JetStreamSubscription>();
  private readonly attaching = new Map<JetStreamSubscription, Promise<void>>();
  /** One timer for all subscriptions, since waking the process costs more than a check. */
  private readonly livenessChecks: PeriodicTask;

  constructor(
    private readonly reconnector: Reconnector,
    private readonly options: ResolvedConnectionOptions,
    private readonly host: AttachedSubscriptionsHost,
  ) {
    this.livenessChecks = new PeriodicTask({
      clock: reconnector.clock,
      intervalMs: heartbeatMs,
      keepsProcessAlive: true,
      run: () => {
        for (const subscription of this.subscriptions) subscription.binding.checkLiveness();
      },
    });
  }

  get all(): ReadonlySet<JetStreamSubscription> {
    return this.subscriptions;
  }

  /** Resolves once the subscription is attached; closes it if that fails. */
  async begin(subscription: JetStreamSubscription): Promise<JetStreamSubscription> {
    this.subscriptions.add(subscription);
    this.livenessChecks.start();
    try {
      await this.attach(subscription, (error) => !error.retryable, this.options.reconnect.firstConnectTimeoutMs);
    } catch (error) {
      await subscription.close();
      throw error;
    } finally {
      this.reportIfConnected();
    }
    return subscription;
  }

  /** Call it after a reconnect. */
  attachAll(): void {
    for (const subscription of this.subscriptions) this.attachAgain(subscription);
    this.reportIfConnected();
  }

  /** No error is permanent here, since the subscription has worked before. */
  attachAgain(subscription: JetStreamSubscription): void {
    this.attach(subscription, () => subscription.isClosed())
      .catch((error: unknown) => {
        if (!subscription.isClosed() && !this.reconnector.stopped.aborted && error instanceof StanError)
          this.reconnector.emit({ type: 'warning', error });
      })
      .finally(() => this.reportIfConnected());
  }

  forget(subscription: JetStreamSubscription): void {
    this.subscriptions.delete(subscription);
    if (this.subscriptions.size === 0) this.livenessChecks.stop();
  }

  /** Runs at most once at a time per subscription. */
  private attach(
    subscription: JetStreamSubscription,
    isFinal: (error: StanError) => boolean,
    limitMs?: number,
  ): Promise<void> {
    const pending = this.attaching.get(subscription);
    if (pending !== undefined) return pending;
    const attached = this.reconnector
      .attach(subscription, subscription.subject, () => this.attachOnce(subscription), { isFinal, limitMs })
      .finally(() => this.attaching.delete(subscription));
    this.attaching.set(subscription, attached);
    return attached;
  }

  private async attachOnce(subscription: JetStreamSubscription): Promise<void> {
    while (!subscription.isClosed()) {
      await this.reconnector.untilUp('subscribe');
      try {
        await this.limit(() => subscription.attach());
        this.host.onAttached();
      } catch (error) {
        throw toSubscribeError(subscription.subject, this.options.connectTimeoutMs, error);
      }
      if (this.host.isUp()) return;
      // The connection was lost again, and the pull requests with it.
      subscription.detach();
    }
  }

  /** After a reconnect, the status becomes `connected` once the last subscription is attached. */
  private reportIfConnected(): void {
    if (!this.host.isUp() || this.reconnector.stopped.aborted) return;
    if ([...this.subscriptions].every((one) => one.isStopping() || one.isReading()))
      this.reconnector.setStatus('connected');
  }
}
