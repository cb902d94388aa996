/**
 * Finds what an SQL text does to write rows: its writes, calls of procedures, and each BEGIN that is not READ ONLY. A write inside
 * a function does not show in the text.
 */
export function* findWrites(text: string): Generator<Write> {
  for (const statement of text.replace(tokenPattern, blankOut).split(';')) {
    if (beginPattern.test(statement) && !/\bread\s+only\b/i.test(statement))
      yield { command: 'BEGIN', table: undefined };
    const pattern = /^\s*(with\b|copy\s*\()/i.test(statement) ? nestedWritePattern : writePattern;
    for (const [, keyword = '', first] of statement.matchAll(pattern)) {
      const command = keyword.toUpperCase();
      const others = command === 'TRUNCATE' ? Array.from(statement.matchAll(nextTablePattern), ([, name]) => name) : [];
      for (const name of [first, ...others]) yield { command, table: name?.slice(0, maxTableLength) };
    }
  }
}

/** The command of a statement that shows no write, but may run code that writes, as `SELECT book()` does. */
export function findCaller(text: string): string | undefined {
  const [, command] = /^[\s(]*(select|with|do|execute)\b/i.exec(text.replace(tokenPattern, blankOut)) ?? [];
  return findWrites(text).next().done === true ? command?.toUpperCase() : undefined;
}

/** Whether a name in `names` is that table. A name without a schema matches in every schema. */
export function isListed(table: string, names: readonly string[]): boolean {
  const qualified = table.replace(/"([^"]*)"|[^"]+/g, (part, quoted?: string) => quoted ?? part.toLowerCase());
  return names.some((name) => `.${qualified}`.endsWith(`.${name}`));
}

/** Has no values, although MikroORM and hand-written SQL put them into the text. */
interface Write {
  readonly command: string;
  readonly table: string | undefined;
}

export const beginPattern = /^\s*(begin|start\s+transaction)\b/i;

/** A quoted name stays, but cannot look like a keyword or the end of a statement. */
function blankOut(token: string): string {
  return token.startsWith('"') ? token.replace(/[^\p{L}\p{N}"-]/gu, '_') : ' ';
}

/** Comments, strings and quoted names. */
const tokenPattern =
  /--[^\n]*|\/\*.*?\*\/|\be'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"|(?<![\w$])(\$(?:[a-z_]\w*)?\$).*?\1/gis;

const table = String.raw`(?:only\s+)?([\p{L}\p{N}_$".-]+)`;

const writePattern = new RegExp(
  String.raw`^\s*(insert|update|delete|merge|truncate|call|copy(?=.*\bfrom\b))\b\s*(?:(?:into|from|table)\b\s*)?${table}?`,
  'gisu',
);

const nextTablePattern = new RegExp(String.raw`,\s*${table}`, 'giu');

/** In or after a WITH query. None of these keywords is reserved, so a column may have such a name. */
const nestedWritePattern = new RegExp(
  String.raw`[()]\s*(insert(?=\s+into\b)|merge(?=\s+into\b)|delete(?=\s+from\b)|update(?=(?:\s+\S+){1,4}\s+set\b))` +
    String.raw`\s+(?:(?:into|from)\b\s*)?${table}`,
  'giu',
);

/** A schema and a table of 63 bytes each, with quotes. */
const maxTableLength = 131;
