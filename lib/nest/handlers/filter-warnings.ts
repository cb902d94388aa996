import { describeError, errorText } from '../../core/errors/describe.js';
import { formatCount } from '../../core/util/format.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { StanContext } from '../stan-context.js';

/**
 * Logs the errors of one handler that a filter for HTTP hides by crashing with a TypeError. Any other error of a filter is
 * deliberate, and may keep a secret out of the log. Only the first few different errors are logged, and the 10th, 100th,
 * 1000th … of all.
 */
export class FilterWarnings {
  private readonly messages = new WarningFilter(maxMessages);
  private count = 0;

  constructor(
    private readonly handlerName: string,
    private readonly warn: (text: string) => void,
  ) {}

  onFailure(context: StanContext, thrown: unknown): void {
    if (context.filtered?.hasFilterFailed !== true) return;
    const { error, isCatchAll } = context.filtered;
    const replacement = describeError(thrown);
    // The failure is logged anyway, so a filter that only wraps the error hides nothing.
    if (replacement.name !== 'TypeError' || replacement.message.includes(errorText(error))) return;
    // A filter for one type of error may exist to hide the text.
    const message = isCatchAll ? errorText(error) : describeError(error).name;
    this.count += 1;
    if (!this.messages.allows(message) && !Number.isInteger(Math.log10(this.count))) return;
    this.warn(
      `${this.handlerName}: event ${context.getSequence()} of "${context.getSubject()}" failed, and an exception filter ` +
        `threw another error in place of this one: ${message} (${formatCount(this.count, 'hidden error')} so far); a filter for HTTP must rethrow the error if ` +
        "host.getType() is not 'http'",
    );
  }
}

const maxMessages = 5;
