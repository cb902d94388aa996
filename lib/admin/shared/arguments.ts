import { InvalidOptionError } from '../../core/errors/options.js';
import { maxDurationMs } from '../../core/options/bounds.js';
import { parseSetting } from '../../core/options/parse-settings.js';
import { assertKnownNames } from '../../core/options/read-options.js';
import { isObject } from '../../core/options/rules.js';
import { handledSubjectProblem, subjectProblem } from '../../core/options/subscription.js';
import type { PageQuery } from '../api/common.js';

/** What an argument must be. Arguments often come straight from an HTTP request, whatever their declared types. */
export interface Rule {
  readonly expected: string;
  readonly accepts: (value: unknown) => boolean;
  readonly isRequired?: boolean;
}

/** @throws InvalidOptionError for the first field that breaks its rule */
export function assertArguments(method: string, given: unknown, rules: Readonly<Record<string, Rule>>): void {
  const owner = `StanAdmin${method === '' ? '' : `.${method}()`}`;
  if (!isObject(given)) throw new InvalidOptionError('argument', 'an object', given, { owner });
  for (const [name, { expected, accepts, isRequired = false }] of Object.entries(rules)) {
    const value = (given as Readonly<Record<string, unknown>>)[name];
    if (value === undefined ? isRequired : !accepts(value))
      throw new InvalidOptionError(name, expected, value, { owner });
  }
}

/**
 * For the options of the constructor. Returns those that have a rule, with numbers and booleans read from strings.
 * @throws InvalidOptionError for the first field that breaks its rule
 */
export function readSettings<Options extends object>(given: Options, rules: Readonly<Record<string, Rule>>): Options {
  assertArguments('', given, {});
  const entries = Object.entries(rules).map(([name, { accepts }]) => [
    name,
    parseSetting(Reflect.get(given, name), accepts),
  ]);
  const settings = Object.fromEntries(entries) as Options;
  assertArguments('', settings, rules);
  return settings;
}

/**
 * For methods that change something. Also rejects unknown keys, since an ignored filter would widen the action.
 * @param itemKeys - if the request names one thing: the other fields of its item in a list, which may be passed as it is
 */
export function assertRequest(
  method: string,
  given: object,
  rules: Readonly<Record<string, Rule>>,
  itemKeys: readonly string[] = [],
): void {
  assertArguments(method, given, rules);
  const set = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  assertKnownNames([...Object.keys(rules), ...itemKeys], set, { owner: `StanAdmin.${method}()` });
}

export const required = (rule: Rule): Rule => ({ ...rule, isRequired: true });

export const text: Rule = {
  expected: 'a string in well-formed Unicode without NUL',
  accepts: (value) => typeof value === 'string' && value.isWellFormed() && !value.includes('\0'),
};
export const subject: Rule = { expected: 'a legal subject', accepts: (value) => subjectProblem(value) === undefined };
export const pattern: Rule = {
  expected: 'a legal subject or pattern',
  accepts: (value) => handledSubjectProblem(value, true) === undefined,
};
export const flag: Rule = { expected: 'true or false', accepts: (value) => typeof value === 'boolean' };
export const callback: Rule = { expected: 'a function', accepts: (value) => typeof value === 'function' };

export function wholeNumber(min: number, max = Number.MAX_SAFE_INTEGER): Rule {
  return {
    expected: `a whole number from ${min}${max === Number.MAX_SAFE_INTEGER ? '' : ` to ${max}`}`,
    accepts: (value) => Number.isInteger(value) && (value as number) >= min && (value as number) <= max,
  };
}

export const sequence = wholeNumber(1);
export const durationMs = wholeNumber(1, maxDurationMs);

export function oneOf(...values: readonly string[]): Rule {
  return { expected: `one of ${values.join(', ')}`, accepts: (value) => values.includes(value as string) };
}

export function listOf({ expected, accepts }: Rule): Rule {
  return {
    expected: `an array, each item ${expected}`,
    accepts: (value) => Array.isArray(value) && value.every(accepts),
  };
}

export const paging = {
  limit: wholeNumber(1),
  cursor: {
    expected: 'the field "next" of the previous page',
    accepts: (value) => typeof value === 'string' && /^\d{1,15}$/.test(value),
  },
} satisfies Record<keyof PageQuery, Rule>;

export const defaultLimit = 50;

/** For a list whose cursor is an offset: how many items to read, including one that shows whether there are more. */
export function countNeeded({ limit = defaultLimit, cursor = '0' }: PageQuery): number {
  return Math.min(Number(cursor) + limit + 1, 2 ** 31 - 1);
}

export function slicePage<Item>(
  all: readonly Item[],
  { limit = defaultLimit, cursor = '0' }: PageQuery,
): { readonly items: Item[]; readonly next?: string } {
  const end = Number(cursor) + limit;
  return { items: all.slice(Number(cursor), end), ...(all.length > end && { next: String(end) }) };
}
