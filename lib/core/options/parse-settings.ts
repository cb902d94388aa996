import { homedir } from 'node:os';

// Tolerant parsers for settings from the environment, files and flags: one for each kind of setting.

/** Strips whitespace, a byte order mark, CRLF, and the quotes that `docker run --env-file` passes on. */
export function parseText(text: string): string {
  return withoutQuotes(text.trim()).trim();
}

/** Strips only a byte order mark and the line ending, since whitespace and quotes may be part of a secret. */
export function parseSecret(text: string): string {
  return text.replace(/^\uFEFF|[\r\n]+$/g, '');
}

/** Expands `~`, which no shell does in an env file or after `--creds=`. */
export function parsePath(text: string): string {
  return parseText(text).replace(/^~(?=$|[/\\])/, () => homedir());
}

/** Splits a comma-separated list, skipping empty entries as the official clients do. */
export function parseList(list: string | readonly string[]): string[] {
  const entries = typeof list === 'string' ? list.split(',') : list;
  // The quotes may be around the whole list.
  return entries.map((entry) => entry.replace(/^["'\s]+|["'\s]+$/g, '')).filter((entry) => entry !== '');
}

/** Splits a list of URLs only where that is certain to be right: at a comma before a scheme. */
export function splitBeforeSchemes(urls: string): string[] {
  return urls.split(/,(?=\s*[a-z]+:\/\/)/i);
}

/** Like {@link parseList}, for HTTP URLs, in whose passwords a comma is legal. */
export function parseHttpUrlList(text: string): string[] {
  return splitBeforeSchemes(parseList(text).join(',')).flatMap((part) => {
    const entries = parseList(part);
    return isSplitInCredentials(entries) ? [part] : entries;
  });
}

/** Parses a case-insensitive keyword to lowercase. */
export function parseKeyword(text: string): string {
  return parseText(text).toLowerCase();
}

/**
 * Reads numbers and booleans that arrive as strings, as they do from the environment and from `ConfigService`, also
 * within a list or an object. Returns the value as it is if the option accepts it, or accepts no conversion of it.
 */
export function parseSetting(value: unknown, accepts: (value: unknown) => boolean): unknown {
  if (accepts(value)) return value;
  const conversions = listConversions(value);
  // If the option takes numbers, '0' is a number: `maxDeliveries: '0'` must not switch the limit off.
  if (typeof value === 'string' && !takesNumbers(accepts)) conversions.push(parseBoolean(value) ?? value);
  return conversions.find(accepts) ?? value;
}

function takesNumbers(accepts: (value: unknown) => boolean): boolean {
  return [1, 60_000].some((sample) => accepts(sample) || accepts([sample]));
}

function listConversions(value: unknown): unknown[] {
  if (Array.isArray(value)) return [value.map(parseLiteral)];
  if (typeof value === 'string') {
    const list = parseList(value).map(parseLiteral);
    const isNumberList = list.length > 0 && list.every((item) => typeof item === 'number');
    return isNumberList ? [parseLiteral(value), list] : [parseLiteral(value)];
  }
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype) return [];
  return [Object.fromEntries(Object.entries(value).map(([name, field]) => [name, parseLiteral(field)]))];
}

function parseLiteral(value: unknown): unknown {
  if (typeof value !== 'string') return value;
  const text = parseText(value);
  // Not `Number()` alone, which reads an empty string as 0.
  return /^-?(\d+(_\d+)*(\.\d+)?|\.\d+)$/.test(text) ? Number(text.replaceAll('_', '')) : (parseBoolean(text) ?? value);
}

/** Accepts the booleans of Go's flag package, plus yes/no and on/off, in any letter case; `undefined` for anything else. */
export function parseBoolean(text: string): boolean | undefined {
  const word = parseKeyword(text);
  if (['1', 't', 'true', 'y', 'yes', 'on'].includes(word)) return true;
  if (['0', 'f', 'false', 'n', 'no', 'off'].includes(word)) return false;
  return undefined;
}

function withoutQuotes(text: string): string {
  const [, double, single] = /^(?:"([^"]*)"|'([^']*)')$/.exec(text) ?? [];
  return double ?? single ?? text;
}

/**
 * Whether a list of URLs was cut at a comma inside a password or token, as in `nats://app:12,34@host`. The first part
 * would be taken for a server, and printed as one. Only `token@a,token@b` legitimately has such an entry.
 */
export function isSplitInCredentials(entries: readonly string[]): boolean {
  const hasTokenOnly = (entry = ''): boolean => /^(?:[a-z]+:\/\/)?[^:]*@[^@]*$/i.test(entry);
  return entries.some(
    (entry, index) => index > 0 && !entry.includes('://') && hasTokenOnly(entry) && !hasTokenOnly(entries[index - 1]),
  );
}
