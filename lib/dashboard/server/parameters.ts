import { describeValue } from '../../core/errors/describe.js';
import { nearestName } from '../../core/errors/nearest-name.js';
import { maxDurationMs, maxSubjectBytes } from '../../core/options/bounds.js';
import { parseDuration } from '../../core/options/durations.js';
import { handledSubjectProblem } from '../../core/options/subscription.js';
import { HttpError } from './http-error.js';

/** The parameters of a request: its JSON body, or its query, in which a repeated name has an array. */
export type Input = Readonly<Record<string, unknown>>;

/** The rule for one parameter. */
export interface Rule<Value> {
  /** Completes "expected …". */
  readonly expected: string;
  /** Returns `undefined` for an invalid value. */
  readonly parse: (value: unknown) => Value | undefined;
}

export type Rules = Readonly<Record<string, Rule<unknown>>>;
export type Values<Of extends Rules> = {
  -readonly [Name in keyof Of]: Of[Name] extends Rule<infer Value> ? Value : never;
};

/**
 * Validates the parameters of a request. Unknown names are rejected, since an ignored filter could widen an action.
 * @throws HttpError (400) that names the parameter
 */
export function readParameters<Required extends Rules, Optional extends Rules>(
  input: Input,
  required: Required,
  optional: Optional,
): Values<Required> & Partial<Values<Optional>> {
  const rules: Rules = { ...required, ...optional };
  const unknown = Object.keys(input).find((name) => !Object.hasOwn(rules, name));
  if (unknown !== undefined) {
    const nearest = nearestName(unknown.slice(0, 100), Object.keys(rules));
    const hint = nearest === undefined ? '' : `; did you mean "${nearest}"?`;
    throw invalidParameter(`unknown parameter ${describeValue(unknown)}${hint}`);
  }
  const values: Record<string, unknown> = {};
  for (const [name, { expected, parse }] of Object.entries(rules)) {
    const given = input[name];
    if (given === undefined && !Object.hasOwn(required, name)) continue;
    values[name] = parse(given);
    if (values[name] === undefined)
      throw invalidParameter(`parameter "${name}": expected ${expected}, got ${describeValue(given)}`);
  }
  return values as Values<Required> & Partial<Values<Optional>>;
}

export function invalidParameter(message: string): HttpError {
  return new HttpError(400, 'STAN_INVALID_PARAMETER', message);
}

/** Reads the query of a URL. The adapters' own parsers differ, and an app can replace them. */
export function readQuery(url: string): Input {
  const query = new URLSearchParams(/\?(.*)/s.exec(url)?.[1]);
  return Object.fromEntries(
    [...new Set(query.keys())].map((name) => {
      const values = query.getAll(name);
      return [name, values.length === 1 ? values[0] : values];
    }),
  );
}

export const text: Rule<string> = {
  expected: `a text of 1 to ${maxSubjectBytes} characters`,
  parse: (value) =>
    typeof value === 'string' && value !== '' && value.length <= maxSubjectBytes && !value.includes('\0')
      ? value
      : undefined,
};

/** A subject or, as JetStream handlers may have, a pattern with wildcards. */
export const subject: Rule<string> = {
  expected: 'a subject such as "order.created"',
  parse: (value) => (typeof value === 'string' && handledSubjectProblem(value, true) === undefined ? value : undefined),
};

export function wholeNumber(min: number, max: number = Number.MAX_SAFE_INTEGER): Rule<number> {
  return {
    expected: `a whole number from ${min}${max === Number.MAX_SAFE_INTEGER ? '' : ` to ${max}`}`,
    parse(value) {
      const number = typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value;
      return typeof number === 'number' && Number.isInteger(number) && number >= min && number <= max
        ? number
        : undefined;
    },
  };
}

/** Parses into milliseconds. A bare number means seconds, as in the commands. */
export const duration: Rule<number> = {
  expected: 'a duration such as 30s, 5m, 1h30m or 2d',
  parse: (value) =>
    wholeNumber(1, maxDurationMs).parse(typeof value === 'string' && Math.round(parseDuration(value, 1_000) ?? 0)),
};

export function oneOf<const Value extends string>(...values: Value[]): Rule<Value> {
  return {
    expected: `one of ${values.map((value) => `"${value}"`).join(', ')}`,
    parse: (given) => values.find((value) => value === given),
  };
}

export function listOf<Value>(item: Rule<Value>, maxLength: number): Rule<Value[]> {
  return {
    expected: `a list of 1 to ${maxLength} items, each ${item.expected}`,
    parse(value) {
      if (!Array.isArray(value) || value.length === 0 || value.length > maxLength) return undefined;
      const items = value.map(item.parse);
      return items.every((parsed) => parsed !== undefined) ? items : undefined;
    },
  };
}
