import { isDeepStrictEqual } from 'node:util';

import type { PayloadIssue } from '../errors/publish.js';
import { getOutputName, hasTwoWayTransform } from './class-output.js';
import { getAt, isRecord } from './differences.js';
import type { Path } from './differences.js';
import { hasToJson, toJsonValue } from './json-limits.js';
import type { CheckResult, Declarations } from './schemas.js';

/** An own property that a `toJSON()` has left out, or has changed while it has a two-way `@Transform`. */
export type ToJsonChange = Hidden | Transformed;

interface Hidden {
  readonly kind: 'hidden';
  readonly path: Path;
  /** Whether it belongs to an object inside the one with the `toJSON()`, which may write only a summary of it. */
  readonly isNested: boolean;
  /** The object that has the property, if that is a getter. */
  readonly getterOwner: object | undefined;
}

interface Transformed {
  readonly kind: 'transformed';
  readonly path: Path;
  /** The JSON of the property's own value. */
  readonly own: unknown;
  readonly sent: unknown;
}

/** Compares data with its JSON. Reads no getter of an entity, since that of a relation may throw. */
export function findToJsonChanges(
  given: unknown,
  json: unknown,
  path: string[] = [],
  found: ToJsonChange[] = [],
): ToJsonChange[] {
  if (typeof json !== 'object' || json === null || typeof given !== 'object' || given === null) return found;
  if (hasToJson(given)) {
    if (isRecord(json)) compareProperties(given, json, [...path], found);
    return found;
  }
  for (const key of Object.keys(json)) {
    const child = (json as Record<string, unknown>)[key];
    if (typeof child !== 'object') continue;
    path.push(key);
    findToJsonChanges((given as Record<string, unknown>)[key], child, path, found);
    path.pop();
  }
  return found;
}

/** The properties with a two-way `@Transform` that differ in the JSON, as after `instanceToPlain()`. */
export function findTransformed(source: unknown, json: unknown): ToJsonChange[] {
  const found: ToJsonChange[] = [];
  if (typeof source === 'object' && source !== null && isRecord(json)) compareProperties(source, json, [], found);
  return found.filter(({ kind }) => kind === 'transformed');
}

/** The issues of a check, with those that `toJSON()` has caused reworded; or, if it has passed, the harmful changes. */
export function listToJsonIssues(
  declarations: Declarations,
  result: CheckResult,
  json: unknown,
  changes: readonly ToJsonChange[],
): PayloadIssue[] {
  const isUnset = (change: ToJsonChange): boolean => change.kind === 'hidden' && isUnsetGetter(change);
  if (result.issues !== undefined) {
    const byPath = new Map(changes.map((change) => [change.path.join('.'), change]));
    return result.issues.map((issue) => {
      const change = byPath.get(issue.path);
      if (change === undefined || isUnset(change)) return issue;
      return { path: issue.path, message: `${issue.message} (${explanations[change.kind]})` };
    });
  }
  return changes
    .filter((change) => {
      const { path } = change;
      if (change.kind === 'transformed') return isConvertedTwice(change, result.value);
      const name = change.isNested ? undefined : declarations.getSentName(result.value, path);
      return name !== undefined && getAt(json, [...path.slice(0, -1), name]) === undefined && !isUnset(change);
    })
    .map(({ kind, path }) => ({ path: path.join('.'), message: explanations[kind] }));
}

const explanations: Readonly<Record<ToJsonChange['kind'], string>> = {
  hidden: 'is declared, but toJSON() leaves it out; send a plain object',
  transformed:
    'is changed by toJSON() or instanceToPlain(), and a receiver would apply its @Transform again; give that ' +
    '{ toClassOnly: true }, or { toPlainOnly: true } if it is meant for output',
};

/** `instanceToPlain()` also converts the instances inside its argument. */
function compareProperties(
  given: object,
  json: object,
  ownerPath: Path,
  found: ToJsonChange[],
  isNested = false,
): void {
  if (ArrayBuffer.isView(given)) return;
  for (const [key, property] of Object.entries(Object.getOwnPropertyDescriptors(given))) {
    const [path, value] = [[...ownerPath, key], property.value as unknown];
    const sent = getAt(json, [getOutputName(given, key)]) ?? getAt(json, [key]);
    if (sent === undefined) {
      const getterOwner = 'get' in property ? given : undefined;
      if (value !== undefined || getterOwner !== undefined) found.push({ kind: 'hidden', path, isNested, getterOwner });
      continue;
    }
    if ('value' in property && value !== sent && hasTwoWayTransform(given, key)) {
      const change = { kind: 'transformed', path, own: toJsonValue(value), sent: toJsonValue(sent) } as const;
      if (!isDeepStrictEqual(change.own, change.sent)) found.push(change);
    }
    if (typeof value === 'object' && value !== null && typeof sent === 'object' && sent !== null && value !== sent)
      compareProperties(value, sent, path, found, true);
  }
}

/** A transform does no harm if its second run changes nothing, as with `trim()`, or undoes the first. */
function isConvertedTwice({ path, own, sent }: Transformed, result: unknown): boolean {
  if (!hasTwoWayTransformAt(result, path)) return false;
  const received = toJsonValue(getAt(result, path));
  return !isDeepStrictEqual(received, sent) && !isDeepStrictEqual(received, own);
}

export function hasTwoWayTransformAt(data: unknown, path: Path): boolean {
  return hasTwoWayTransform(getAt(data, path.slice(0, -1)), path.at(-1) ?? '');
}

/** A nested path of Mongoose has a getter for each field, also for those without a value. */
function isUnsetGetter({ getterOwner, path }: Hidden): boolean {
  try {
    return getterOwner !== undefined && getAt(getterOwner, path.slice(-1)) === undefined;
  } catch {
    return false;
  }
}
