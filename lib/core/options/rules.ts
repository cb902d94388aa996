import { nearestName } from '../errors/nearest-name.js';
import { InvalidOptionError } from '../errors/options.js';
import type { InvalidOptionDetails } from '../errors/options.js';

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
 * name or an invalid value.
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
  const candidate = new group() as Record<string, unknown>;
  const given: Record<string, unknown> = {};
  for (const name of getOptionNames(group)) {
    // Read by name, so that getters and prototypes (a configuration class) work as plain objects do.
    const value = (input as Record<string, unknown>)[name];
    if (value === undefined) continue;
    candidate[name] = value;
    given[name] = value;
  }
  assertValidValues(group, candidate, location);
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
    throw createOptionError(location, optionName(location, name), { expected: 'a known option', received, nearest });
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

function assertValidValues(
  group: new () => object,
  candidate: Readonly<Record<string, unknown>>,
  location: OptionLocation,
): void {
  for (const { option, expected, isRequired, accepts } of getRules(group)) {
    const value = candidate[option];
    const mustCheck = isRequired || value !== undefined;
    if (mustCheck && !accepts(value))
      throw createOptionError(location, optionName(location, option), { expected, received: value });
  }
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

/** The names of a group's options, in the order in which they are declared. */
export function getOptionNames(group: new () => object): string[] {
  return [...new Set(getRules(group).map(({ option }) => option))];
}

/** The option names of these groups and their nested groups, by path. */
export function namesByPath(groups: readonly (new () => object)[], path = ''): [path: string, names: string[]][] {
  const held = groups
    .flatMap(getRules)
    .flatMap(({ option, group }) => (group === undefined ? [] : [{ option, group }]));
  const within = held.flatMap(({ option, group }) => namesByPath([group], path === '' ? option : `${path}.${option}`));
  return [[path, groups.flatMap(getOptionNames)], ...within];
}

/** A rule for one option. */
export interface OptionRule {
  readonly option: string;
  /** In words that complete "expected …". */
  readonly expected: string;
  /** Whether the rule also applies to an option that was not given. */
  readonly isRequired: boolean;
  readonly accepts: (value: unknown) => boolean;
  /** The nested group, if the option is an object of options. */
  readonly group?: new () => object;
}

const rules = Symbol('rules');

interface GroupWithRules {
  [rules]?: readonly OptionRule[];
}

/**
 * Declares an option's validation rule. `expected` completes the sentence "expected …".
 *
 * class-validator is not used here, because it takes longer to load than this whole package.
 */
export function Expect(expected: string, accepts: (value: unknown) => boolean): PropertyDecorator {
  return addRule({ expected, accepts, isRequired: false });
}

/** Declares a required option. */
export function ExpectGiven(expected: string): PropertyDecorator {
  const accepts = (value: unknown): boolean => value !== undefined && value !== null;
  return addRule({ expected, accepts, isRequired: true });
}

function addRule(rule: Omit<OptionRule, 'option'>): PropertyDecorator {
  return (prototype: GroupWithRules, option) => {
    // Copy the list, so that a subclass does not change its parent's.
    prototype[rules] = [...(prototype[rules] ?? []), { ...rule, option: String(option) }];
  };
}

/** The rules of a group's options, in the order in which the options are declared. */
export function getRules(group: new () => object): readonly OptionRule[] {
  return (group.prototype as GroupWithRules)[rules] ?? [];
}

/** The range of a whole number; the default of `max` is the protocol's int32. */
export interface WholeNumberRange {
  readonly min: number;
  readonly max?: number;
}

export function ExpectWholeNumber({ min, max = maxInt32 }: WholeNumberRange): PropertyDecorator {
  return Expect(`a whole number from ${min} to ${max}`, (value) => isWithin(value, min, max));
}

export function ExpectAtLeast(min: number): PropertyDecorator {
  return Expect(`a whole number, ${min} or more`, (value) => Number.isInteger(value) && (value as number) >= min);
}

export function ExpectDurationMs({ min, max = maxTimerMs }: WholeNumberRange): PropertyDecorator {
  return Expect(`whole milliseconds from ${min} to ${max}`, (value) => isWithin(value, min, max));
}

export function ExpectWholeSecondsMs(): PropertyDecorator {
  return Expect(
    `whole seconds in milliseconds, from 1000 to ${maxWholeSecondsMs}`,
    (value) => isWithin(value, 1_000, maxWholeSecondsMs) && value % 1_000 === 0,
  );
}

export function ExpectFraction(): PropertyDecorator {
  return Expect('a number from 0 to 1', (value) => typeof value === 'number' && value >= 0 && value <= 1);
}

export function ExpectOneOf(values: readonly string[]): PropertyDecorator {
  return Expect(`one of ${values.map((value) => `"${value}"`).join(', ')}`, (value) =>
    values.includes(value as string),
  );
}

export function ExpectObject(): PropertyDecorator {
  return Expect('an object', isObject);
}

/** Declares a nested group of options. */
export function ExpectGroup(group: new () => object): PropertyDecorator {
  return addRule({ expected: 'an object', accepts: isObject, isRequired: false, group });
}

/** {@link ExpectGroup} for a group that `false` turns off. */
export function ExpectGroupOrFalse(group: new () => object, expected = 'an object'): PropertyDecorator {
  const accepts = (value: unknown): boolean => value === false || isObject(value);
  return addRule({ expected: `${expected} or false`, accepts, isRequired: false, group });
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isWithin(value: unknown, min: number, max: number): value is number {
  return Number.isInteger(value) && (value as number) >= min && (value as number) <= max;
}

/** The type of a flag's value. A `switch` has no value, or `=true` or `=false`. */
export type FlagKind = 'text' | 'secret' | 'file' | 'number' | 'duration' | 'size' | 'switch';

/** The flag that sets an option from the command line. */
export interface FlagDefinition {
  readonly kind: FlagKind;
  /** The flag's name and aliases. */
  readonly names: readonly [string, ...string[]];
  /** The placeholder for the value in the help text, if not the default for its kind. */
  readonly value?: string;
  /** The allowed values, in uppercase. */
  readonly oneOf?: readonly string[];
  readonly help: string;
}

export interface DeclaredFlag extends FlagDefinition {
  /** The name of the option. */
  readonly option: string;
}

const declaredFlags = Symbol('declaredFlags');

interface GroupWithFlags {
  [declaredFlags]?: readonly DeclaredFlag[];
}

/** Lets a flag of the `nestjs-stan server` command set this option. */
export function Flag(definition: FlagDefinition): PropertyDecorator {
  return (prototype: GroupWithFlags, option) => {
    // Copy the list, so that a subclass does not change its parent's.
    prototype[declaredFlags] = [...(prototype[declaredFlags] ?? []), { ...definition, option: String(option) }];
  };
}

/** The flags of a group's options, in the order in which they are declared. */
export function getFlags(group: new () => object): readonly DeclaredFlag[] {
  return (group.prototype as GroupWithFlags)[declaredFlags] ?? [];
}

/** The longest time a Node.js timer can wait (about 24.8 days); a longer one would fire at once. */
export const maxTimerMs = 2_147_483_647;

/** The largest int32: counts and whole seconds travel as int32 in the STAN protocol. */
export const maxInt32 = 2_147_483_647;

/** The longest whole number of seconds, in milliseconds, that fits a Node.js timer. */
export const maxWholeSecondsMs = 2_147_483_000;

/** The longest duration, in milliseconds, that a server can store: it counts int64 nanoseconds. */
export const maxInt64DurationMs = 9_000_000_000_000;

/**
 * The maximum subject length in bytes. The server disconnects a client whose protocol line exceeds 4096 bytes, and the
 * line also holds a prefix, a reply inbox and sizes.
 */
export const maxSubjectBytes = 2_048;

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
