import { HandlerSkippedError } from '../../core/errors/delivery.js';
import { notRun, recordValue, takePendingError } from '../patches/pending-error.js';
import { untilComplete } from '../until-complete.js';
import type { StanContext } from '../stan-context.js';

/**
 * Waits until the work of a run is done: what its call has returned, and its pending `StanBatch.add()` calls. Returns
 * undefined if there is nothing to wait for. Rejects if the work fails, or if a filter or an interceptor has replaced an
 * error, or the call of the method, with a value.
 */
export function untilHandled(context: StanContext, result: unknown): Promise<void> | undefined {
  if (result !== undefined) return untilResultHandled(context, result);
  // Hot path: most methods return nothing, which needs no closure.
  recordValue(context);
  return finish(context);
}

function untilResultHandled(context: StanContext, result: unknown): Promise<void> | undefined {
  const work = untilComplete(result, () => recordValue(context));
  return work === undefined ? finish(context) : work.then(() => finish(context));
}

function finish(context: StanContext): Promise<void> | undefined {
  const pending = takePendingError(context);
  if (pending?.isReplacedByValue !== true) return context.batchRun?.whenAdded();
  // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- what the handler threw, unchanged
  return Promise.reject(pending.error === notRun ? new HandlerSkippedError() : pending.error);
}
