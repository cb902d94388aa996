/**
 * What `JSON.parse(JSON.stringify(data))` returns, in half the time, if the data is made of plain objects, arrays and dates.
 * Such data has no `toJSON()` of the app, no excluded property, and nothing that JSON would lose. Undefined for any other data.
 */
export function copyPlainJson(data: unknown): unknown {
  try {
    return copy(data, 0);
  } catch {
    // A getter has thrown. `toJsonText()` reports it with its path.
    return undefined;
  }
}

/** Ends a cycle. */
const maxDepth = 100;

function copy(value: unknown, depth: number): unknown {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value;
  // JSON has no -0.
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : undefined;
  if (typeof value !== 'object' || depth === maxDepth) return undefined;
  const { constructor: type, toJSON, then } = value as Readonly<Record<string, unknown>>;
  if (then !== undefined) return undefined;
  if (toJSON === Date.prototype.toJSON && !Number.isNaN((value as Date).getTime())) return (value as Date).toJSON();
  if (toJSON !== undefined) return undefined;
  if (Array.isArray(value)) return type === Array ? copyList(value, depth + 1) : undefined;
  return type === Object ? copyObject(value as Readonly<Record<string, unknown>>, depth + 1) : undefined;
}

function copyList(list: readonly unknown[], depth: number): unknown {
  const copied: unknown[] = [];
  for (const item of list) {
    const json = copy(item, depth);
    if (json === undefined) return undefined;
    copied.push(json);
  }
  return copied;
}

function copyObject(object: Readonly<Record<string, unknown>>, depth: number): unknown {
  const copied: Record<string, unknown> = {};
  let isEmpty = true;
  // Several times as fast as `Object.keys()`.
  for (const key in object) {
    if (!Object.prototype.hasOwnProperty.call(object, key)) continue;
    const value = object[key];
    if (value === undefined) continue;
    const json = copy(value, depth);
    if (json === undefined || key === '__proto__') return undefined;
    copied[key] = json;
    isEmpty = false;
  }
  return isEmpty && !isLiteral(object) ? undefined : copied;
}

/** Another empty object may inherit its constructor from `Object`, and have contents that JSON loses. */
function isLiteral(object: object): boolean {
  return Object.getPrototypeOf(object) === Object.prototype && !(Symbol.toStringTag in object);
}
