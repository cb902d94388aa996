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
