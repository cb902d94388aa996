import { describeValue } from '../errors/describe.js';
import { nearestName } from '../errors/nearest-name.js';
import { isObject } from '../options/rules.js';
import type { StanEmitOptions } from '../payload/headers.js';

/** All options of an event: one that is declared and missing here does not compile. */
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

/** Names may come from data. */
const maxWarnings = 100;

/**
 * Returns a check that warns once of each option that does nothing. It refuses none: programs pass whole objects of their own,
 * whose other properties say nothing about the event.
 */
export function createUnknownOptionCheck(warn: (text: string) => void): (options: unknown) => void {
  const warned = new Set<string>();
  const warnOnce = (name: string, text: () => string): void => {
    if (warned.has(name) || warned.size >= maxWarnings) return;
    warned.add(name);
    warn(text());
  };
  return (options) => {
    if (!isObject(options)) {
      const received = describeValue(options);
      warnOnce('', () => `the options of an event are an object, such as { id: '17' }: ${received} is ignored`);
      return;
    }
    for (const name in options) {
      if (known.has(name) || (options as Readonly<Record<string, unknown>>)[name] === undefined) continue;
      warnOnce(name, () => `events have no option ${describeValue(name)}, so it is ignored: ${hintFor(name)}`);
    }
  };
}

function hintFor(name: string): string {
  const nearest = nearestName(name, names);
  return nearest === undefined ? `there are ${names.join(', ')}` : `did you mean "${nearest}"?`;
}
