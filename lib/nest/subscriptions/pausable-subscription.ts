import type { Clock } from '../../core/clock.js';
import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { ExtraWindow } from './extra-window.js';

/**
 * A subscription that can be paused: running handlers finish and ack, then it is closed, and later it resumes where it
 * stopped. The server keeps the position of a durable; the pipeline keeps any other.
 */
export class PausableSubscription {
  private open: DriverSubscription | undefined;
  private hasBeenOpen = false;
  /** The target state; undefined before the first call of `setPaused()`. */
  private isPaused: boolean | undefined;
  private change: Promise<void> = Promise.resolve();
  private isEnding = false;
  private failure: unknown;
  private readonly extraWindow: ExtraWindow;
  private readonly accept = (message: DriverMessage): void => this.take(message);
  private take = (message: DriverMessage): void => {
    this.take = (later) => this.pipeline.accept(later);
    this.onFirst?.(message);
    this.take(message);
  };

  private readonly driver: Driver;

  constructor(
    { driver, clock }: { readonly driver: Driver; readonly clock: Clock },
    private readonly request: DriverSubscriptionRequest,
    protected readonly pipeline: DeliveryPipeline,
    /** Called with the first event that arrives. */
    private readonly onFirst?: (message: DriverMessage) => void,
  ) {
    this.driver = driver;
    this.extraWindow = new ExtraWindow({ driver, clock }, request, this.accept, () => pipeline.isStalled(1));
  }

  get state(): SubscriptionState {
    const { open, pipeline } = this;
    if (this.isPaused === true || this.failure !== undefined) return open === undefined ? 'paused' : 'pausing';
    if (open?.isPausedOnServer !== true) return 'running';
    // Events that arrived before the pause are still handled.
    return pipeline.runningCount() + pipeline.waitingCount() > 0 ? 'pausing' : 'paused';
  }

  /** The error with which resubscribing after a pause failed, if it did. */
  get resumeError(): unknown {
    return this.failure;
  }

  /**
   * Resolves once the state is reached; changes are applied in order. Rejects if the server rejects the subscription,
   * and the next call retries.
   */
  setPaused(isPaused: boolean): Promise<void> {
    if (isPaused !== this.isPaused || this.failure !== undefined) {
      this.isPaused = isPaused;
      this.change = this.change.catch(() => undefined).then(() => (isPaused ? this.stop() : this.start()));
    }
    return this.change;
  }

  /** Whether failed events fill the whole window. */
  isStalled(): boolean {
    return this.pipeline.isStalled(this.extraWindow.size);
  }

  /** Makes the server send untried events although the window is full of failed ones. */
  widen(): void {
    if (this.open === undefined || this.isPaused === true || this.isEnding) return;
    if (this.extraWindow.mayWiden() && this.isStalled()) this.extraWindow.widen();
  }

  /** Resolves once none of its handlers is running. */
  whenIdle(): Promise<void> {
    return this.pipeline.whenIdle();
  }

  /** Prevents a queued resume from subscribing again during shutdown. */
  end(): void {
    this.isEnding = true;
  }

  private async start(): Promise<void> {
    if (this.isPaused === true || this.isEnding || this.open !== undefined) return;
    this.failure = undefined;
    const startAt = this.hasBeenOpen ? this.pipeline.resumeAt(false) : this.request.startAt;
    this.pipeline.resume();
    try {
      this.open = await this.driver.subscribe({ ...this.request, startAt }, this.accept);
    } catch (error) {
      this.failure = error;
      throw error;
    }
    this.hasBeenOpen = true;
  }

  private async stop(): Promise<void> {
    this.failure = undefined;
    this.pipeline.pause();
    await this.pipeline.whenIdle();
    await this.extraWindow.close();
    await this.open?.close();
    this.open = undefined;
  }
}

/**
 * `pausing`: handlers that had started are still running.
 * @publicApi
 */
export type SubscriptionState = 'running' | 'pausing' | 'paused';
