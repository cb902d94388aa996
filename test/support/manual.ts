import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Returns a function that finds the first code span or block of a section of the manual that starts with `start`. */
export function readSnippets(page: string, heading: string): (start: string) => string {
  const text = readFileSync(join(import.meta.dirname, '../../docs', page), 'utf8');
  const section = text.split(/^## /m).find((part) => part.startsWith(heading)) ?? '';
  const snippets = [...section.matchAll(/```\w+\n(.*?)```|`([^`]+)`/gs)].map(([, block, span]) => block ?? span);
  return (start) => {
    const snippet = snippets.find((code) => code.startsWith(start));
    if (snippet === undefined) throw new Error(`"${heading}" in ${page} has no code that starts with ${start}`);
    return snippet;
  };
}
