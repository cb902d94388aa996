import { RpcException } from '@nestjs/microservices';

import { errorText, isError } from '../../core/errors/describe.js';
import { formatCount } from '../../core/util/format.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { StanContext } from '../stan-context.js';

/**
 * Logs the errors of one handler that an exception filter hides from the transport. A filter may do so on purpose and for
 * every event, so only the first few different errors are logged, and the 10th, 100th, 1000th … of all.
 */
export class FilterWarnings {
  private readonly messages = new WarningFilter(maxMessages);
  private count = 0;

  constructor(
    private readonly handlerName: string,
    private readonly warn: (text: string) => void,
  ) {}

  onSuccess(context: StanContext): void {
    if (context.filtered === undefined) return;
    this.report(
      context,
      'an exception filter swallowed the error, which counts as a success',
      errorText(context.filtered.error),
    );
  }

  onFailure(context: StanContext, error: unknown): void {
    if (context.filtered?.hasFilterFailed !== true) return;
    // The filter has converted the error on purpose, for example to a RetryLaterException.
    if (isError(error) && error instanceof RpcException) return;
    const message = errorText(context.filtered.error);
    // The failure is logged anyway, so a filter that only wraps the error hides nothing.
    if (!errorText(error).includes(message))
      this.report(context, 'an exception filter threw another error in place of this one', message);
  }

  private report(context: StanContext, outcome: string, message: string): void {
    this.count += 1;
    if (!this.messages.allows(message) && !Number.isInteger(Math.log10(this.count))) return;
    this.warn(
      `${this.handlerName}: event ${context.getSequence()} of "${context.getSubject()}" failed, and ${outcome}: ` +
        `${message} (${formatCount(this.count, 'hidden error')} so far); a filter for HTTP must rethrow the error if ` +
        "host.getType() is not 'http'",
    );
  }
}

const maxMessages = 5;
