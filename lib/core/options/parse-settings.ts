import { homedir } from 'node:os';

// Settings as people type and files keep them. Each kind of setting has its one reader here.

/**
 * A text without what does not belong to it: blanks, a byte order mark, the line ends of Windows, and the quotes that
 * `docker run --env-file` passes on.
 */
export function parseText(text: string): string {
  return withoutQuotes(text.trim()).trim();
}

/** The text of a user or a password without the line end of its file. Blanks and quotes may belong to it. */
export function parseSecret(text: string): string {
  return text.replace(/^\uFEFF|[\r\n]+$/g, '');
}

/** The path of a file. `~` is the home folder, which no shell puts into a variable's file or behind `--creds=`. */
export function parsePath(text: string): string {
  return parseText(text).replace(/^~(?=$|[/\\])/, () => homedir());
}

/** The entries of a list that is joined by commas. Empty places are skipped, as the servers' own clients do. */
export function parseList(list: string | readonly string[]): string[] {
  const entries = typeof list === 'string' ? list.split(',') : list;
  // The quotes may be around the whole list.
  return entries.map((entry) => entry.replace(/^["'\s]+|["'\s]+$/g, '')).filter((entry) => entry !== '');
}

/** A word of a fixed set, which is in lower case. */
export function parseKeyword(text: string): string {
  return parseText(text).toLowerCase();
}

function withoutQuotes(text: string): string {
  const [, double, single] = /^(?:"([^"]*)"|'([^']*)')$/.exec(text) ?? [];
  return double ?? single ?? text;
}
