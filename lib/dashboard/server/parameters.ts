import * as is from '../../admin/shared/arguments.js';
import { describeValue } from '../../core/errors/describe.js';
import { nearestName } from '../../core/errors/nearest-name.js';
import { maxSubjectBytes } from '../../core/options/bounds.js';
import { parseDuration } from '../../core/options/durations.js';
import { HttpError } from './http-error.js';

/** The parameters of a request: its JSON body, or its query, in which a repeated name has an array. */
export type Input = Readonly<Record<string, unknown>>;

/** A rule of `StanAdmin`, for a parameter that may arrive as text. */
export interface Rule<Value> extends is.Rule {
  /** Converts the parameter before `accepts` checks it. */
  readonly convert?: (given: unknown) => Value | undefined;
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
  for (const [name, { expected, accepts, convert }] of Object.entries(rules)) {
    const given = input[name];
    if (given === undefined && !Object.hasOwn(required, name)) continue;
    values[name] = convert?.(given) ?? given;
    if (!accepts(values[name]))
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
  accepts: (value) => is.text.accepts(value) && value !== '' && (value as string).length <= maxSubjectBytes,
};

/** Only the size of the body limits it. */
export const payload: Rule<string> = is.text;

/** A subject or, as JetStream handlers may have, a pattern with wildcards. */
export const subject: Rule<string> = { ...is.pattern, expected: 'a subject such as "order.created"' };

const maxSubjects = 100;

export const subjects: Rule<string[]> = {
  expected: `up to ${maxSubjects} subjects without wildcards, separated by spaces`,
  accepts: (value) => Array.isArray(value) && value.length <= maxSubjects && value.every(is.subject.accepts),
  convert: (given) => (typeof given === 'string' ? given.split(' ') : undefined),
};

export const oneOf: <const Value extends string>(...values: Value[]) => Rule<Value> = is.oneOf;

export function wholeNumber(min: number, max?: number): Rule<number> {
  return { ...is.wholeNumber(min, max), convert: fromDigits };
}

/** In milliseconds. A bare number means seconds, as in the commands. */
export const duration: Rule<number> = {
  expected: 'a duration such as 30s, 5m, 1h30m or 2d',
  accepts: is.durationMs.accepts,
  convert: (given) => (typeof given === 'string' ? Math.round(parseDuration(given, 1_000) ?? 0) : undefined),
};

const maxSequences = 1_000;

export const sequences: Rule<number[]> = {
  expected: `a list of 1 to ${maxSequences} items, each ${is.sequence.expected}`,
  accepts: (value) =>
    Array.isArray(value) && value.length > 0 && value.length <= maxSequences && value.every(is.sequence.accepts),
  convert: (given) => (Array.isArray(given) ? given.map((item) => fromDigits(item) ?? (item as number)) : undefined),
};

/** In a URL, separated by spaces. */
export const sequencesInUrl: Rule<number[]> = {
  ...sequences,
  convert: (given) => sequences.convert?.(typeof given === 'string' ? given.split(' ') : given),
};

function fromDigits(given: unknown): number | undefined {
  return typeof given === 'string' && /^\d+$/.test(given) ? Number(given) : undefined;
}
