import { maxInt32, maxTimerMs, maxWholeSecondsMs } from './bounds.js';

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
