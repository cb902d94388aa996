import type { ShutdownHooks } from '../patches/shutdown-order.js';

/**
 * A server's part in the shutdown of its app:
 *
 * 1. The server's `close()` is called, but only drains: no new handler starts, and running ones finish. A subscription with
 *    no event left to ack is closed.
 * 2. The steps given to {@link afterDrain} run. Providers and the session are still available.
 * 3. Nest calls `onModuleDestroy()` and `beforeApplicationShutdown()`, which can still ack.
 * 4. The session closes, and the steps given to {@link afterClose} run.
 * 5. Nest closes HTTP, then calls `onApplicationShutdown()`, in which clients drain and close.
 *
 * Steps run only when the app shuts down, not when the server alone is closed. A step that fails is logged.
 */
export class AppShutdown implements ShutdownHooks {
  /** True once the app has begun to shut down. */
  hasBegun = false;
  private readonly afterDrainSteps: Step[] = [];
  private readonly afterCloseSteps: Step[] = [];
  private isCloseDeferred = false;
  /** Whether `close()` was called, or is about to be, ahead of the lifecycle hooks of this shutdown. */
  private hasDeferredClose = false;

  constructor(private readonly server: StoppableServer) {}

  /** For work that handlers feed and that needs the app's providers, such as an outbox relay. */
  afterDrain(step: Step): void {
    this.afterDrainSteps.push(step);
  }

  afterClose(step: Step): void {
    this.afterCloseSteps.push(step);
  }

  async beforeLifecycleHooks(): Promise<void> {
    this.hasBegun = true;
    if (!this.hasDeferredClose) {
      // A subclass may override `close()` to end its handlers.
      this.deferNextClose();
      await this.run([() => this.server.close()]);
    }
    this.isCloseDeferred = false;
    await this.server.drain();
    await this.run(this.afterDrainSteps);
  }

  async afterLifecycleHooks(): Promise<void> {
    this.isCloseDeferred = false;
    this.hasDeferredClose = false;
    // An override of `close()` may ignore or reject a second call, although its first call has only drained.
    await this.run([() => this.server.close(), () => this.server.closeSession(), ...this.afterCloseSteps]);
  }

  deferNextClose(): void {
    this.isCloseDeferred = true;
    this.hasDeferredClose = true;
  }

  /**
   * Whether the server's `close()` must only drain, and leave the session open for the app's shutdown hooks. This is true
   * for the first call after {@link deferNextClose}, and false for later calls.
   */
  takeDeferredClose(): boolean {
    const { isCloseDeferred } = this;
    this.isCloseDeferred = false;
    return isCloseDeferred;
  }

  private async run(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      try {
        await step();
      } catch (error) {
        this.server.onFailure(error);
      }
    }
  }
}

/** Must be idempotent: an app can be closed more than once. */
type Step = () => void | Promise<void>;

interface StoppableServer {
  drain(): Promise<void>;
  close(): Promise<void>;
  /** Closes the session without calling an override of `close()`. Idempotent. */
  closeSession(): Promise<void>;
  onFailure(error: unknown): void;
}
