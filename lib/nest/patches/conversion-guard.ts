import { describeValue, listed } from '../../core/errors/describe.js';
import { findChangedProperties } from '../../core/payload/payload-changes.js';
import { changesIfConvertedAgain } from '../../core/payload/trial-conversion.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import { isValidationPipe, overrides } from './validation-pipe.js';
import type { Pipe } from './validation-pipe.js';

/**
 * Keeps a ValidationPipe from converting a contract's result if {@link changesIfConvertedAgain} predicts a change. If the
 * pipe changes a value all the same, the guard only warns, since the app may rely on that result.
 */
export class ConversionGuard {
  private readonly warnings = new WarningFilter();

  constructor(private readonly warn: (text: string) => void) {}

  /** @param transform - calls `pipe` */
  wrap(pipe: Pipe, transform: Pipe['transform']): Pipe['transform'] {
    if (!isValidationPipe(pipe)) return transform;
    // A subclass may change a value on purpose.
    const warnsOfChanges = !overrides(pipe, 'transform') && pipe.isTransformEnabled === true;
    return async (value, metadata, ...rest) => {
      const skipsConversion = changesIfConvertedAgain(value, pipe.expectedType ?? metadata.metatype);
      // A pipe with `expectedType` ignores the metatype, so it must not run at all.
      if (skipsConversion && pipe.expectedType !== undefined) return value;
      // Without a class, the pipe passes the value on, and a subclass still runs its own code.
      const result = await transform(value, skipsConversion ? { ...metadata, metatype: Object } : metadata, ...rest);
      if (warnsOfChanges) this.warnOfChanges(pipe, value, result);
      return result;
    };
  }

  private warnOfChanges({ expectedType }: Pipe, value: unknown, result: unknown): void {
    const properties = findChangedProperties(value, result);
    if (properties.length === 0) return;
    const type = Reflect.getPrototypeOf(value as object)?.constructor ?? Object;
    if (!this.warnings.allows(type)) return;
    const remedy =
      expectedType === undefined
        ? `declare the parameter as Readonly<${type === Object ? '…' : type.name}>, which the pipe does not convert`
        : "remove the pipe's expectedType";
    this.warn(
      `a ValidationPipe has converted a contract's ${type.name} again, and changed ` +
        `${listed(properties.map(describeValue))}; unless that is intended, ${remedy}`,
    );
  }
}
