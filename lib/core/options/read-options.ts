import { nearestName } from '../errors/nearest-name.js';
import { InvalidOptionError, knownOption } from '../errors/options.js';
import type { InvalidOptionDetails } from '../errors/options.js';
import { parseSetting } from './parse-settings.js';
import { getOptionNames, getRules, isObject } from './rules.js';

/**
 * A group of options, declared as a class. Each property has its docstring, its validation rule (a decorator, without
 * which the option is unknown) and its default (the initializer).
 */
export type OptionClass<Options> = new () => Options;

/** A group's options with defaults applied, except the `Computed` ones, whose default depends on other options. */
export type WithDefaults<Options, Computed extends keyof Options> = Required<Omit<Options, Computed>> &
  Pick<Options, Computed>;

/** Returns a group's default values. */
export function getDefaults<Options extends object>(group: OptionClass<Options>): Required<Options>;

export function getDefaults<Options extends object, Computed extends keyof Options>(
  group: OptionClass<Options>,
): WithDefaults<Options, Computed>;

export function getDefaults<Options extends object, Computed extends keyof Options>(
  group: OptionClass<Options>,
): WithDefaults<Options, Computed> {
  return { ...new group() } as unknown as WithDefaults<Options, Computed>;
}

/** The owner and path of a group of options, for error messages. */
export interface OptionLocation {
  readonly owner?: string | undefined;
  /** The group's own name, such as `reconnect`; `undefined` for the outermost group. */
  readonly path?: string | undefined;
  /** Finds the correct path of an option that is unknown at this path. */
  readonly findElsewhere?: ((name: string, path: string | undefined) => string | undefined) | undefined;
  /** Creates the error for an invalid option. Default: an `InvalidOptionError`. */
  readonly createError?: (createOptionError: OptionViolation) => InvalidOptionError;
}

export interface OptionViolation {
  readonly option: string;
  readonly expected: string;
  readonly received: unknown;
  readonly details: InvalidOptionDetails;
}

export function optionName({ path }: OptionLocation, name: string): string {
  return path === undefined ? name : `${path}.${name}`;
}

/**
 * Validates a group of options, and returns a copy of those that are not `undefined`. Rejects a non-object, an unknown
 * name or an invalid value. Use only the copy: it has the numbers and booleans that were given as strings.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function readOptionGroup<Options extends object>(
  group: OptionClass<Options>,
  input: unknown,
  location: OptionLocation = {},
): Partial<Options> {
  assertKnownOptions([group], input, location);
  return readKnownOptions(group, input, location);
}

/** Like {@link readOptionGroup}, for one of several groups that share an object: names of the others are left alone. */
export function readKnownOptions<Options extends object>(
  group: OptionClass<Options>,
  input: object,
  location: OptionLocation = {},
): Partial<Options> {
  const defaults = new group() as Record<string, unknown>;
  const given: Record<string, unknown> = {};
  for (const name of getOptionNames(group)) {
    // Read by name, so that getters and prototypes (a configuration class) work as plain objects do.
    const value = (input as Record<string, unknown>)[name];
    if (value !== undefined) given[name] = value;
  }
  for (const { option, expected, isRequired, accepts } of getRules(group)) {
    const received = option in given ? given[option] : defaults[option];
    if (received === undefined && !isRequired) continue;
    const value = parseSetting(received, accepts);
    if (!accepts(value)) throw createOptionError(location, optionName(location, option), { expected, received });
    if (option in given) given[option] = value;
  }
  // Each property was validated above.
  return given as Partial<Options>;
}

/**
 * Rejects a non-object, and any name that is in none of the groups. The error suggests the nearest known name.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertKnownOptions(
  groups: readonly (new () => object)[],
  input: unknown,
  location: OptionLocation,
): asserts input is object {
  assertKnownNames(groups.flatMap(getOptionNames), input, location);
}

/**
 * {@link assertKnownOptions} for names that no group declares.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertKnownNames(
  known: readonly string[],
  input: unknown,
  location: OptionLocation,
): asserts input is object {
  if (!isObject(input))
    throw createOptionError(location, location.path ?? 'options', { expected: 'an object', received: input });
  for (const [name, value] of Object.entries(input)) {
    if (known.includes(name)) continue;
    // An unknown string option may be a password, so show only the names in its group.
    const received: unknown = typeof value === 'string' ? input : value;
    const nearest = location.findElsewhere?.(name, location.path) ?? nearestName(name, known);
    throw createOptionError(location, optionName(location, name), { expected: knownOption, received, nearest });
  }
}

/**
 * For options that are spread or destructured, which would silently ignore a non-object. A falsy value counts as unset,
 * as in `token && { token }`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertObjectIfSet(value: unknown, owner: string, option = 'options'): void {
  if (Boolean(value) && !isObject(value)) throw new InvalidOptionError(option, 'an object', value, { owner });
}

interface Finding {
  readonly expected: string;
  readonly received: unknown;
  readonly nearest?: string | undefined;
}

function createOptionError(
  { owner, createError: refuse }: OptionLocation,
  option: string,
  finding: Finding,
): InvalidOptionError {
  const { expected, received, nearest } = finding;
  const details = { nearest, owner };
  if (refuse !== undefined) return refuse({ option, expected, received, details });
  return new InvalidOptionError(option, expected, received, details);
}

/** A group of options with all defaults applied. `Changed` has the options that resolving converts or adds. */
export type Resolved<Options, Changed = unknown> = Readonly<Omit<Required<Options>, keyof Changed>> & Readonly<Changed>;

/** {@link Resolved}, with `undefined` for every option that `false` switches off. */
export type ResolvedSwitches<Options> = {
  readonly [Name in keyof Options]-?: false extends Options[Name]
    ? Exclude<Options[Name], boolean | undefined> | undefined
    : Exclude<Options[Name], undefined>;
};

/**
 * Rejects a `maxDelayMs` below the initial delay.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertMaxDelay(
  maxDelayMs: number | undefined,
  initial: { readonly name: string; readonly value: number },
  location: OptionLocation,
): void {
  if (maxDelayMs === undefined || maxDelayMs >= initial.value) return;
  const expected = `at least ${initial.name} (${initial.value})`;
  throw new InvalidOptionError(optionName(location, 'maxDelayMs'), expected, maxDelayMs, { owner: location.owner });
}
