import { describeValue } from '../errors/describe.js';
import { nearestName } from '../errors/nearest-name.js';
import { isObject } from '../options/rules.js';
import type { StanEmitOptions } from '../payload/headers.js';
import { WarningFilter } from '../util/warning-filter.js';

/** Typed so that a new option which is missing here fails to compile. */
const isOption: Record<keyof StanEmitOptions, true> = {
  id: true,
  key: true,
  headers: true,
  delayMs: true,
  at: true,
  ttlMs: true,
};
const names = Object.keys(isOption);
const known: ReadonlySet<string> = new Set(names);

/**
 * Returns a check that warns once per unknown option. It does not throw, because some programs pass their own objects
 * with unrelated properties. It returns the options, or `undefined` for a non-object: strings and arrays have a method `at`.
 */
export function createUnknownOptionCheck(warn: (text: string) => void): EmitOptionsCheck {
  const warnings = new WarningFilter(100);
  return (options) => {
    if (options === undefined) return undefined;
    if (!isObject(options)) {
      if (warnings.allows())
        warn(`the options of an event are an object, such as { id: '17' }: ${describeValue(options)} is ignored`);
      return undefined;
    }
    for (const name in options) {
      if (known.has(name) || (options as Readonly<Record<string, unknown>>)[name] === undefined) continue;
      if (warnings.allows(name))
        warn(`events have no option ${describeValue(name)}, so it is ignored: ${hintFor(name)}`);
    }
    return options;
  };
}

export type EmitOptionsCheck = (options: unknown) => StanEmitOptions | undefined;

function hintFor(name: string): string {
  const nearest = nearestName(name, names);
  return nearest === undefined ? `there are ${names.join(', ')}` : `did you mean "${nearest}"?`;
}
