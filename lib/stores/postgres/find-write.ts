/**
 * Finds the first statement in an SQL text that writes rows or begins a transaction. A write inside a function or a procedure
 * does not show in the text.
 */
export function findWrite(text: string): Write | undefined {
  for (const statement of text.replace(tokenPattern, blankOut).split(';')) {
    if (beginPattern.test(statement)) return { command: 'BEGIN', table: undefined };
    const match = (/^\s*with\b/i.test(statement) ? nestedWritePattern : writePattern).exec(statement);
    const [, command, table] = match ?? [];
    if (command !== undefined) return { command: command.toUpperCase(), table: table?.slice(0, maxTableLength) };
  }
  return undefined;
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
  String.raw`^\s*(insert|update|delete|merge|truncate)\b\s*(?:(?:into|from|table)\b\s*)?${table}?`,
  'iu',
);

/** In or after a WITH query. None of these keywords is reserved, so a column may have such a name. */
const nestedWritePattern = new RegExp(
  String.raw`[()]\s*(insert(?=\s+into\b)|merge(?=\s+into\b)|delete(?=\s+from\b)|update(?=(?:\s+\S+){1,4}\s+set\b))` +
    String.raw`\s+(?:(?:into|from)\b\s*)?${table}`,
  'iu',
);

/** A schema and a table of 63 bytes each, with quotes. */
const maxTableLength = 131;
