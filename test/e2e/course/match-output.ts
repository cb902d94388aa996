const anything = '…';

/** In `shown`, `…` matches any text. Trailing whitespace is ignored. */
export function lineMatches(shown: string, line: string): boolean {
  const pattern = shown.trimEnd().split(anything).map(escapeForRegExp).join('.*');
  return new RegExp(`^${pattern}$`).test(line.trimEnd());
}

/** Compares the whole output. A line of only `…` matches any number of lines. */
export function outputMatches(shown: readonly string[], lines: readonly string[]): boolean {
  const [first, ...rest] = shown;
  if (first === undefined) return lines.length === 0;
  if (first === anything)
    return lines.some((_, index) => outputMatches(rest, lines.slice(index))) || outputMatches(rest, []);
  return lines[0] !== undefined && lineMatches(first, lines[0]) && outputMatches(rest, lines.slice(1));
}

function escapeForRegExp(text: string): string {
  return text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
}
