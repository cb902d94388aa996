import type { Path } from './differences.js';
import type { StandardSchema } from './schemas.js';

/**
 * Whether a schema of valibot or zod names the property at a path. It serves the schemas that have no JSON Schema, and is false
 * for any other library, and below a lazy schema.
 */
export function namesProperty(schema: StandardSchema, path: Path): boolean {
  const { vendor } = schema['~standard'];
  return (vendor === 'valibot' || vendor === 'zod') && search(schema, path, vendor === 'zod' ? readZod : readValibot);
}

function search(schema: unknown, path: Path, read: (schema: Fields) => Outline): boolean {
  if (typeof schema !== 'object' || schema === null) return false;
  const [key = '', ...below] = path;
  const { branches, properties, items, others } = read(schema as Fields);
  if (branches.flat().some((branch) => search(branch, path, read))) return true;
  const isNamed = Object.hasOwn(properties ?? {}, key);
  if (below.length === 0) return isNamed;
  const children = (isNamed ? properties : items) as Fields | undefined;
  return search(children?.[key] ?? others, below, read);
}

type Fields = Readonly<Record<string, unknown>>;

interface Outline {
  /** The schemas that it wraps or combines, or lists of them. */
  readonly branches: readonly unknown[];
  /** The schemas of an object's properties, by name. */
  readonly properties: unknown;
  /** The schemas of a tuple's items. */
  readonly items: unknown;
  /** The schema of all other items or properties. */
  readonly others: unknown;
}

function readValibot({ wrapped, options, entries, items, item, value, rest }: Fields): Outline {
  return { branches: [wrapped, options], properties: entries, items, others: item ?? value ?? rest };
}

/** zod 4 documents `_zod.def` for libraries. zod 3 has `_def`, whose `shape` is a function, and whose `type` describes an item. */
function readZod(schema: Fields): Outline {
  const def = ((schema['_zod'] as Fields | undefined)?.['def'] ?? schema['_def'] ?? {}) as Fields;
  const { innerType, options, left, right, shape, items, element, valueType, rest, catchall, type } = def;
  return {
    branches: [innerType, options, left, right, def['in'], def['schema']],
    properties: typeof shape === 'function' ? Reflect.apply(shape, def, []) : shape,
    items,
    others: element ?? valueType ?? rest ?? catchall ?? (def['typeName'] === 'ZodArray' ? type : undefined),
  };
}
