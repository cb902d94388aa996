import { AdminError } from '../../core/errors/admin.js';
import { isObject } from '../../core/options/rules.js';
import type { EventView } from '../shared/event-view.js';
import {
  isExactNumber,
  isTooDeepToPrint,
  listFields,
  listValues,
  parseExactly,
  stringifyExactly,
} from '../shared/exact-json.js';
import { findSyntaxError, removeWhitespace } from '../shared/json-text.js';
import { readPayload } from '../shared/payload.js';
import { redacted } from '../shared/secret-values.js';

/**
 * Creates the payload to replay from an edit of its redacted text. Hidden values that the edit has left alone are restored.
 * @throws AdminError (STAN_REJECTED) if the edit is invalid, changes nothing, or makes a hidden value ambiguous
 */
export function applyEdit(stored: Buffer, text: string, view: EventView): Buffer {
  const shownBytes = view.data(stored);
  if (shownBytes === undefined) reject('the payload is hidden, so it cannot be edited');
  const [original, shown] = [readPayload(stored), readPayload(shownBytes)];
  if (original.kind === 'binary' || shown.kind === 'binary')
    reject('the payload is not UTF-8 text, so it cannot be edited');
  const isJson = original.kind === 'json' && shown.kind === 'json';
  // Text has no fields by which the parts that were not shown could be restored. Cut JSON is invalid.
  if (!isJson && !shownBytes.equals(stored)) reject(describeIncomplete('redact has changed it'));
  if (!isJson && view.payload(stored).truncated) reject(describeIncomplete('limits.payloadBytes has cut it'));
  const edited = isJson ? compactJson(text) : text;
  if (edited === (isJson ? removeWhitespace(shown.text).toString() : shown.text))
    reject('nothing was changed; replay it without editing');
  if (!isJson || shownBytes.equals(stored)) return Buffer.from(edited);

  const value = parseExactly(edited);
  if ([value, original.value].some(isTooDeepToPrint)) reject('the payload is nested too deeply to be edited');
  const restored: Path[] = [];
  const state = { restored, markers: findMarkers(original.value, shown.value) };
  const result = Buffer.from(stringifyExactly(merge(value, shown.value, original.value, [], state)));
  // A value may be hidden because of another field, as in `{ "name": "Cookie", "value": … }`.
  const after = readPayload(view.data(result) ?? Buffer.alloc(0));
  for (const path of restored)
    if (after.kind === 'json' && !isEqual(getAt(after.value, path), getAt(shown.value, path)))
      reject(`the edit would reveal the hidden value of ${describePath(path)}; replace that value too`);
  return result;
}

/**
 * Removes the indentation of an edited payload. Numbers keep their digits.
 * @throws AdminError (STAN_REJECTED) with the position of the first error
 */
export function compactJson(text: string): string {
  const error = findSyntaxError(text);
  if (error === undefined) return removeWhitespace(text).toString();
  const where = `line ${error.line}, column ${error.column} (position ${error.position})`;
  return reject(`the edited payload is not valid JSON, unlike the original: see ${where}`);
}

type Path = readonly string[];

interface MergeState {
  /** Receives the paths at which the merge takes a stored value. */
  readonly restored: Path[];
  readonly markers: ReadonlySet<string>;
}

/** A three-way merge. */
function merge(edited: unknown, shown: unknown, stored: unknown, path: Path, state: MergeState): unknown {
  if (isEqual(edited, shown)) {
    if (!isEqual(shown, stored)) state.restored.push(path);
    return stored;
  }
  const mergeAt = (name: string): unknown =>
    merge(getAt(edited, [name]), getAt(shown, [name]), getAt(stored, [name]), [...path, name], state);
  if (isRecord(edited) && isRecord(shown) && isRecord(stored)) {
    // The option `redact` may leave a field out.
    const names = new Set([...Object.keys(edited), ...Object.keys(stored)]);
    return Object.fromEntries([...names].map((name) => [name, mergeAt(name)]));
  }
  const isList = Array.isArray(edited) && Array.isArray(shown) && Array.isArray(stored) && !isEqual(shown, stored);
  if (isList && keepsPositions(edited, shown) && shown.length === stored.length)
    return edited.map((_item, index) => mergeAt(String(index)));
  if (isList && edited.length > 0 && hasOmissions(shown, stored))
    reject(`redact leaves out parts of ${describePath(path)}, so this edit would lose them; ${useStoredBytes}`);
  const marker = listWords(edited).find((word) => state.markers.has(word));
  if (marker === undefined) return edited;
  return reject(
    isList
      ? `the items of ${describePath(path)} have hidden values, so keep their number and order, or replace those`
      : `${describePath(path)} was changed or moved, but still contains ${marker.slice(0, 80)}; leave it as it was, or replace all of it`,
  );
}

/** A moved item would get the hidden values of another. */
function keepsPositions(edited: readonly unknown[], shown: readonly unknown[]): boolean {
  const before = new Set(shown.map((item) => stringifyExactly(item)));
  const hasMoved = (item: unknown, index: number): boolean =>
    !isEqual(item, shown[index]) && before.has(stringifyExactly(item));
  return edited.length === shown.length && !edited.some(hasMoved);
}

/** Whether a hook has left out a field or an item, so that no marker stands for it. */
function hasOmissions(shown: unknown, stored: unknown): boolean {
  if (!Array.isArray(shown) && !isRecord(shown)) return shown === undefined;
  return listFields(stored).some(([name, field]) => hasOmissions(getAt(shown, [name]), field));
}

/** What redaction has written in place of hidden values: `[redacted]`, or a hook's own marker, such as `***`. */
function findMarkers(stored: unknown, shown: unknown): Set<string> {
  return new Set(listWords(shown)).difference(new Set(listWords(stored))).add(redacted);
}

/** The words and runs of one symbol in the strings of a value. */
function listWords(json: unknown): string[] {
  const strings = listValues(json).filter((value) => typeof value === 'string');
  return strings.flatMap((text) => text.match(/\[redacted\]|[\p{L}\p{N}]+|(\S)\1{0,99}/gu) ?? []);
}

function describeIncomplete(reason: string): string {
  return `the payload is not shown as JSON, and ${reason}, so an edit would lose data; ${useStoredBytes}`;
}

const useStoredBytes = 'use "edit", or the command dead-letters replay --edit';

function getAt(value: unknown, path: Path): unknown {
  return path.reduce<unknown>(
    (parent, name) => (Object.hasOwn(Object(parent) as object, name) ? Reflect.get(Object(parent), name) : undefined),
    value,
  );
}

const isRecord = (value: unknown): value is object => isObject(value) && !Array.isArray(value) && !isExactNumber(value);

const isEqual = (one: unknown, other: unknown): boolean => stringifyExactly(one) === stringifyExactly(other);

const describePath = (path: Path): string => (path.length === 0 ? 'the payload' : `"${path.join('.').slice(0, 200)}"`);

function reject(reason: string): never {
  throw new AdminError('STAN_REJECTED', `${reason}; nothing was sent`);
}
