/*
 * The digests that a store keeps for an entity, newest first; a stored format. It has the latest ones, which a publisher meets
 * after a restore, and the oldest, which a reused key meets first. Each store extends it in the write that advances the version.
 */

export const digestSeparator = ': ';

/** How many of the latest digests are kept besides the oldest. */
export const latestDigests = 15;

export function prependDigest(digest: string | undefined, history: string | undefined): string | undefined {
  if (digest === undefined) return history;
  const all = [digest, ...(history?.split(digestSeparator) ?? [])];
  return [...all.slice(0, latestDigests), ...all.slice(latestDigests).slice(-1)].join(digestSeparator);
}
