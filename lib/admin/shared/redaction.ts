import { unescape } from 'node:querystring';
import type { StanAdminRedaction } from '../api/options.js';
import { listFields, toText } from './exact-json.js';
import { HiddenValues } from './hidden-values.js';
import { Redactor } from './redactor.js';
import { parseValue, redacted } from './secret-values.js';

type Headers = Readonly<Record<string, string>>;

/** The option `redact`: the caller's hooks, and after them the dashboard's `Redactor`. */
export class Redaction {
  readonly hidesPayloads: boolean;
  private readonly redactor: Redactor | undefined;

  constructor(private readonly hooks: StanAdminRedaction) {
    this.hidesPayloads = hooks.hidesPayloads === true;
    this.redactor = hooks.secretNames === undefined ? undefined : new Redactor(hooks.secretNames);
  }

  /** The payload to show, and the values that were removed from it and from `headers`. `undefined` if it is hidden. */
  payload(stored: Buffer, headers?: Headers): { readonly shown: Buffer; readonly values: HiddenValues } | undefined {
    const hooked = this.hooks.payload(stored);
    if (hooked === undefined) return undefined;
    const removed = hooked.equals(stored)
      ? []
      : findRemoved(parseValue(stored.toString()), parseValue(hooked.toString()));
    const shown = this.redactor?.redactPayload(hooked, removed) ?? hooked;
    if (headers !== undefined) this.headers(headers, removed);
    return { shown, values: new HiddenValues(removed, shown, this.redactor?.isSecret) };
  }

  headers(stored: Headers, removed: unknown[] = []): Headers {
    // A hook may change its argument.
    const hooked = this.hooks.headers({ ...stored });
    for (const value of findRemoved(stored, hooked)) removed.push(value);
    return this.redactor?.redactHeaders(hooked, removed) ?? hooked;
  }

  error(text: string): string {
    return this.redactor?.redactText(text) ?? text;
  }
}

/** A hook returns only its result, so what it has removed is found by comparison. */
function findRemoved(stored: unknown, shown: unknown): unknown[] {
  const removed: unknown[][] = [];
  const pairs = [[stored, shown]];
  for (const [before, after] of pairs) {
    if (toText(before) !== undefined && toText(before) === toText(after)) continue;
    if (typeof before === 'string' && typeof after === 'string')
      removed.push(
        findReplaced(before, after) ?? findReplaced(unescape(before), unescape(after)) ?? findMissing(before, after),
      );
    else if (typeof after !== 'object' || after === null || toText(before) !== undefined) removed.push([before]);
    else for (const [name, field] of listFields(before)) pairs.push([field, Reflect.get(after, name)]);
  }
  return removed.flat();
}

/** The parts of `stored` that the markers in `shown` stand for; `undefined` if the two do not line up. */
function findReplaced(stored: string, shown: string): string[] | undefined {
  const [first = '', ...others] = shown.split(redacted);
  if (others.length === 0 || !stored.startsWith(first)) return undefined;
  let from = first.length;
  const parts: string[] = [];
  for (const [index, next] of others.entries()) {
    const to = index === others.length - 1 ? stored.length - next.length : stored.indexOf(next, from);
    if (to < from || !stored.startsWith(next, to)) return undefined;
    parts.push(stored.slice(from, to));
    from = to + next.length;
  }
  return parts;
}

/** For a hook with markers of its own: the phrases of `stored` that `shown` lacks, such as the cells of a CSV column. */
function findMissing(stored: string, shown: string): string[] {
  const kept = new Set(shown.match(words));
  const rest = stored.replace(words, (word) => (kept.has(word) ? '\n' : word));
  return rest === stored ? [stored] : rest.split(separators);
}

const words = /[^\s,;|"'=&<>]+/g;
const separators = /[\t\r\n,;|"'=&<>]+/;
