import { types } from 'node:util';
import { isNativeError } from 'node:util/types';
import { errorDetail } from './exception-detail.js';

/** What was thrown, in a form that can be stored: never long. */
export interface ErrorDescription {
  readonly name: string;
  readonly message: string;
  readonly stack?: string;
}

/** What describes a failure is cut here, so that the letter fits beside its event. */
const maxLengths = { name: 200, message: 8_192, stack: 16_384 } as const;

/** Says what a handler has thrown, whatever it is. Never throws, and is never long. */
export function describeError(error: unknown): ErrorDescription {
  const message = errorText(error, maxLengths.message);
  if (!isError(error)) return { name: typeof error, message };
  const name = truncate(propertyText(error, 'name') ?? 'Error', maxLengths.name);
  const stack = ownText(error, 'stack');
  return stack === undefined ? { name, message } : { name, message, stack: truncate(stack, maxLengths.stack) };
}

/**
 * The text of what was thrown, for a log line or the message of another error. An error without words of its own, as
 * `fetch()` and hosts with several addresses throw it, has the text of the errors that it holds. Never throws.
 */
export function errorText(error: unknown, maxLength = 2_000): string {
  ignoreRejection(error);
  return truncate(isError(error) ? (errorDetail(error) ?? getMessage(error)) : toText(error), maxLength);
}

/** The same in a few words, for a letter that would not fit otherwise. */
export function shortDescription({ name, message }: ErrorDescription): ErrorDescription {
  return { name: truncate(name, 80), message: truncate(message, 160) };
}

/**
 * Tells errors from other values that were thrown: one of another realm (a vm, Jest) is an instance of that realm's class.
 * Never throws.
 */
export function isError(error: unknown): error is Error {
  try {
    return error instanceof Error || isNativeError(error);
  } catch {
    // A proxy that was revoked.
    return false;
  }
}

/** Of every request that fails, `fetch()` says the same. */
const fetchFailed = 'fetch failed';

/** How deep the reason is searched: `fetch()` holds an error that holds one for each address of a host. */
const maxReasonDepth = 3;

/**
 * The text of an error. If it says nothing, the reason is in the errors that it holds: for a host with several addresses, such
 * as localhost, Node leaves the text empty.
 */
function getMessage(error: Error, depth = 0): string {
  const own = propertyText(error, 'message') ?? '';
  if ((own !== '' && own !== fetchFailed) || depth === maxReasonDepth) return own;
  const reasons = getNestedErrors(error).map((held) => getMessage(held, depth + 1));
  const reason = [...new Set(reasons)].filter((text) => text !== '').join('; ');
  return own === '' || reason === '' ? own + reason : `${own}: ${reason}`;
}

function getNestedErrors(error: Error): Error[] {
  try {
    const { errors, cause } = error as { readonly errors?: unknown; readonly cause?: unknown };
    return [...(Array.isArray(errors) ? (errors as unknown[]) : []), cause].filter(isError);
  } catch {
    // A getter that throws.
    return [];
  }
}

/** Declared as strings, but anybody may overwrite them, even with a getter that throws. */
function propertyText(error: Error, property: 'name' | 'message'): string | undefined {
  try {
    const value: unknown = error[property];
    return value === undefined ? undefined : toText(value);
  } catch {
    return `(reading its ${property} failed)`;
  }
}

function ownText(error: Error, property: 'stack'): string | undefined {
  try {
    const value: unknown = error[property];
    return typeof value === 'string' ? value : undefined;
  } catch {
    return undefined;
  }
}

function truncate(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length)}… (${text.length} characters)`;
}

/** A function, a symbol and nothing have no JSON, which the declared type does not say. */
const toJson: (value: unknown) => string | undefined = JSON.stringify;

function toText(value: unknown): string {
  if (typeof value === 'string') return value;
  if (types.isPromise(value)) return describeValue(value);
  try {
    return toJson(value) ?? describeValue(value);
  } catch {
    return describeValue(value);
  }
}

const maxShownLength = 80;

/** Hides user, password and token of a server URL, so that it can stand in a message or a log line. */
export function redactServerUrl(url: string): string {
  return url.replace(/^([a-z][a-z0-9+.-]*:\/\/)?.*@/i, (_match, scheme: string | undefined) => `${scheme ?? ''}***@`);
}

/**
 * Says in a few words what a value is, for error messages: never long, never a secret from a URL, never throwing.
 * An object is described by its keys alone, since its values may be credentials.
 */
export function describeValue(value: unknown): string {
  try {
    return describe(value);
  } catch {
    // A getter, a proxy or a conversion of the value's own has thrown.
    return `a value of type ${typeof value} that cannot be described`;
  }
}

/**
 * Handles the rejection of a promise that nothing else awaits, such as a thrown promise: unhandled, it would end the
 * process.
 */
export function ignoreRejection(value: unknown): void {
  if (!types.isPromise(value)) return;
  try {
    // Its own `then` and `catch` may be anything; the prototype's is not.
    void Promise.prototype.then.call(value, undefined, () => undefined);
  } catch {
    // Its `constructor` is a getter that throws: there is no other way to a promise's outcome.
  }
}

function describe(value: unknown): string {
  if (types.isPromise(value)) {
    ignoreRejection(value);
    return 'a promise';
  }
  if (typeof value === 'string') return describeString(value);
  if (typeof value === 'bigint') return `${String(value)}n`;
  if (typeof value === 'function') return `function ${value.name || '(anonymous)'}`;
  if (typeof value === 'symbol') return value.toString();
  if (typeof value !== 'object' || value === null) return String(value);
  return describeObject(value);
}

function describeString(value: string): string {
  const shown = value.includes('://') ? redactServerUrl(value) : value;
  return shorten(JSON.stringify(shown));
}

function describeObject(value: object): string {
  if (Array.isArray(value)) return `an array of ${value.length}`;
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? 'an invalid Date' : value.toISOString();
  if (value instanceof Error) return shorten(`${value.name}: ${value.message}`);
  return shorten(`{ ${Object.keys(value).join(', ')} }`);
}

function shorten(text: string, maxLength = maxShownLength): string {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength)}…`;
}

/** Names in a message that a person reads: the first ones, and the number of the rest. */
export function listed(names: Iterable<string>): string {
  const all = [...new Set(names)];
  const rest = all.length - maxNames;
  return rest > 0 ? `${all.slice(0, maxNames).join(', ')} and ${rest} more` : all.join(', ');
}

const maxNames = 20;
