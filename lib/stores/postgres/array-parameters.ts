/** The placeholder for a value of `toArrayLiteral()`. The adapters' libraries disagree on how to send an array, so it is text. */
export function arrayParameter(number: number, type: 'bigint' | 'text'): string {
  // Without the subquery Postgres parses the text again for every row. The outer cast lets `ANY` take it as an array.
  return `CAST((SELECT CAST(CAST($${number} AS text) AS ${type}[])) AS ${type}[])`;
}

/** `undefined` becomes NULL. */
export function toArrayLiteral(values: readonly (string | number | undefined)[]): string {
  const items = values.map((value) => (value === undefined ? 'NULL' : `"${escapeItem(String(value))}"`));
  return `{${items.join(',')}}`;
}

/** Few items need it, and `includes()` scans a payload much faster than the pattern does. */
function escapeItem(text: string): string {
  return text.includes('"') || text.includes('\\') ? text.replace(/["\\]/g, '\\$&') : text;
}
