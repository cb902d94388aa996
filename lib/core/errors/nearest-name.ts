import { distance } from 'fastest-levenshtein';

/** The minimum length for a substring match. */
const minPartLength = 4;

/**
 * Suggests the known name with the smallest case-insensitive edit distance, or else one that matches as a substring.
 * `undefined` if none is close, since a wrong suggestion misleads.
 */
export function nearestName(name: string, known: readonly string[]): string | undefined {
  const folded = name.toLowerCase();
  const candidates = known.map((candidate) => {
    const other = candidate.toLowerCase();
    return { candidate, other, edits: distance(folded, other) };
  });
  candidates.sort((a, b) => a.edits - b.edits);
  const [nearest] = candidates;
  if (nearest !== undefined && nearest.edits <= maxEdits(name)) return nearest.candidate;
  return candidates.find(({ other }) => isSubstring(folded, other) || isSubstring(other, folded))?.candidate;
}

/** Two edits in four characters can be a transposition; in three they make another word. */
function maxEdits({ length }: string): number {
  if (length < minPartLength) return 1;
  return Math.max(2, Math.floor(length * 0.3));
}

function isSubstring(short: string, long: string): boolean {
  return short.length >= minPartLength && long.includes(short);
}
