import type { PublishReceipt } from '../../core/options/publish.js';
import type { EmitOutcome } from '../../core/publishing/publisher.js';

/** Settles the promise of `emitAsync()`. Thousands may be pending, so it holds no closure and no `reject`. */
export class PromisedOutcome implements EmitOutcome {
  constructor(private readonly resolve: (receipt: PublishReceipt | Promise<never>) => void) {}

  settle(error: Error | undefined, receipt: PublishReceipt | undefined): void {
    // The cast is safe, since callers pass either an error or a receipt.
    // `resolve(Promise.reject(error))` has the same effect as `reject(error)`.
    this.resolve(error === undefined ? (receipt as PublishReceipt) : Promise.reject(error));
  }
}
