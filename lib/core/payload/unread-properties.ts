import { copyData, getAt, isPlainObject } from './differences.js';
import type { Path } from './differences.js';
import type { PayloadChecker } from './schemas.js';

/**
 * Runs a schema again, and returns the paths that it neither reads nor passes on. It cannot have renamed those.
 * The schema sees the same values as before, through getters.
 */
export async function findUnread(check: PayloadChecker, json: unknown, paths: readonly Path[]): Promise<Path[]> {
  const copy = copyData(json);
  const reads = new Map<unknown, ReadonlySet<string>>();
  const watched = paths.map((path) => {
    const owner = getAt(copy, path.slice(0, -1)) as object;
    return { path, read: reads.getOrInsertComputed(owner, () => recordReads(owner)) };
  });
  const result = await check(copy);
  if (result.issues !== undefined) return [];
  try {
    // Reads every object that the schema has passed on to its result.
    structuredClone(result.value);
  } catch {
    // The result has a function, for example.
  }
  return watched
    .filter(({ path, read }) => {
      // An instance that was built without reading anything keeps its input in a private field.
      const isWrapped = read.size === 0 && !isPlainObject(getAt(result.value, path.slice(0, -1)));
      return !isWrapped && !read.has(path.at(-1) ?? '');
    })
    .map(({ path }) => path);
}

/** Returns a set to which each read of a property adds its key. */
function recordReads(owner: object): ReadonlySet<string> {
  const read = new Set<string>();
  for (const [key, initial] of Object.entries(owner)) {
    let value: unknown = initial;
    Object.defineProperty(owner, key, {
      get() {
        read.add(key);
        return value;
      },
      set(next: unknown) {
        value = next;
      },
    });
  }
  return read;
}
