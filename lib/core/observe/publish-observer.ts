import type { PublishReceipt } from '../options/publish.js';
import type { PublishAttributes } from '../options/server-and-client.js';
import { systemClock } from '../util/clock.js';
import { publishChannel } from './telemetry.js';
import type { SafeTelemetry } from './telemetry.js';

/** Reports publishes to the diagnostics channel, to the telemetry of the options and to listeners. */
export class PublishObserver {
  constructor(private readonly setup: PublishObserverSetup) {}

  /** Whether publishes are observed. If not, nothing is allocated for it. */
  isOn(): boolean {
    return this.setup.telemetry !== undefined || publishChannel.hasSubscribers || this.setup.hasListeners();
  }

  /** Adds the current trace to the headers of an event that is published later. */
  inject(headers: Map<string, string>): void {
    this.setup.telemetry?.inject(headers);
  }

  /**
   * Calls `send` once, immediately, after telemetry may have added headers. `send` calls back once with the outcome,
   * which is passed to `done`.
   */
  observe(attributes: PublishAttributes, send: (done: ObservedPublishDone) => void, done: ObservedPublishDone): void {
    const startedAt = systemClock.nowMs();
    const run = (): Promise<PublishReceipt | undefined> =>
      new Promise((resolve, reject) => {
        send((error, receipt) => {
          this.report(attributes, systemClock.nowMs() - startedAt, { error, receipt });
          // Telemetry first, so that the span has ended when the publisher's `await` returns.
          if (error === undefined) resolve(receipt);
          else reject(error);
          done(error, receipt);
        });
      });
    const { telemetry } = this.setup;
    publishChannel.start.runStores(attributes, () => {
      if (telemetry === undefined) run().catch(() => undefined);
      else telemetry.publish(attributes, run);
    });
    publishChannel.end.publish(attributes);
  }

  private report(
    attributes: PublishAttributes,
    tookMs: number,
    { error, receipt }: { error: Error | undefined; receipt: PublishReceipt | undefined },
  ): void {
    if (receipt !== undefined) attributes.receipt = receipt;
    if (error !== undefined) {
      attributes.error = error;
      publishChannel.error.publish(attributes);
    }
    publishChannel.asyncStart.publish(attributes);
    publishChannel.asyncEnd.publish(attributes);
    if (!this.setup.hasListeners()) return;
    const { subject, bytes, headers } = attributes;
    const outcome = { ...(receipt !== undefined && { receipt }), ...(error !== undefined && { error }) };
    this.setup.emit({ type: 'publishSettled', subject, bytes, tookMs, headers, ...outcome });
  }
}

/**
 * A publish has finished, with either a receipt or an error.
 * @publicApi
 */
export interface PublishSettledEvent {
  readonly type: 'publishSettled';
  readonly subject: string;
  /** The payload size; undefined if the event failed before it was encoded. */
  readonly bytes: number | undefined;
  /** From `emit()` to the outcome. */
  readonly tookMs: number;
  readonly headers: ReadonlyMap<string, string>;
  readonly receipt?: PublishReceipt;
  readonly error?: unknown;
}

type ObservedPublishDone = (error: Error | undefined, receipt: PublishReceipt | undefined) => void;

interface PublishObserverSetup {
  readonly telemetry: SafeTelemetry | undefined;
  /** Whether there are listeners to `publishSettled`. */
  readonly hasListeners: () => boolean;
  readonly emit: (event: PublishSettledEvent) => void;
}
