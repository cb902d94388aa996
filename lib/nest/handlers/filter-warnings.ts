import { describeError, errorText } from '../../core/errors/describe.js';
import { formatCount } from '../../core/util/format.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { StanContext } from '../stan-context.js';

/**
 * Logs the errors of one handler that a filter for HTTP hides by accident: it returns no observable, or crashes with a TypeError.
 * Any other result is deliberate, and may keep a secret out of the log. Only the first few different errors are logged,
 * and the 10th, 100th, 1000th … of all.
 */
export class FilterWarnings {
  private readonly messages = new WarningFilter(maxMessages);
  private count = 0;

  constructor(
    private readonly handlerName: string,
    private readonly warn: (text: string) => void,
  ) {}

  onSuccess(context: StanContext): void {
    if (context.filtered?.hasObservable === false)
      this.report(context, 'an exception filter swallowed the error, which counts as a success');
  }

  onFailure(context: StanContext, error: unknown): void {
    if (context.filtered?.hasFilterFailed !== true) return;
    const { name, message } = describeError(error);
    // The failure is logged anyway, so a filter that only wraps the error hides nothing.
    if (name === 'TypeError' && !message.includes(errorText(context.filtered.error)))
      this.report(context, 'an exception filter threw another error in place of this one');
  }

  private report(context: StanContext, outcome: string): void {
    const { error, isCatchAll = false, hasNoResult = false, hasFilterFailed = false } = context.filtered ?? {};
    // A filter for one type of error, or one that returns a value, may exist to hide the text.
    const message = isCatchAll && (hasNoResult || hasFilterFailed) ? errorText(error) : describeError(error).name;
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
