/**
 * Finds the TypeScript blocks of a page. A fence may have more than three backticks: Prettier lengthens it if the code
 * contains three, as a garbled block does.
 * @param {string} markdown
 * @returns {{ code: string, line: number }[]} `line` is the first line of the code, counted from 1
 */
export function findTypeScriptBlocks(markdown) {
  return [...markdown.matchAll(/^( *`{3,})(?:ts|typescript)\b[^\n]*\n([\s\S]*?)^\1/gm)].map((match) => ({
    code: match[2],
    line: markdown.slice(0, match.index).split('\n').length + 1,
  }));
}
