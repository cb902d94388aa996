import { errorText } from '../core/errors/describe.js';
import { isClass, isStandardSchema } from '../core/payload/checkers.js';
import type { PayloadClass, PayloadSchema } from '../core/payload/schemas.js';
import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import { date } from './validator-schemas.js';

/** A JSON Schema, draft 7. @publicApi */
export type JsonSchema = boolean | { readonly [keyword: string]: unknown };

/** Named schemas that others refer to. */
export type Definitions = Map<string, JsonSchema>;

const target = 'draft-07';

/** Converts classes to schemas. Loaded only if a contract contains a class. */
export interface ClassSchemas {
  toSchema(type: PayloadClass): JsonSchema;
  /** The schema of a class that another schema refers to. */
  named(name: string): JsonSchema | undefined;
}

/**
 * The JSON Schema of a schema's input type; `undefined` for a compile-time type.
 * @throws AsyncApiError if the schema's library cannot produce one
 */
export function toJsonSchema(
  schema: PayloadSchema,
  name: string,
  classes: ClassSchemas | undefined,
): JsonSchema | undefined {
  if (isStandardSchema(schema)) return standardJsonSchema(schema, name);
  if (!isClass(schema)) return undefined;
  const found = classes?.toSchema(schema);
  if (found === undefined) throw new AsyncApiError(`${name}: class ${schema.name} has no JSON Schema`);
  return found;
}

/** How to get JSON Schema support from each library. */
const remedies: ReadonlyMap<string, string> = new Map([
  ['valibot', 'wrap it in toStandardJsonSchema() from @valibot/to-json-schema'],
  ['zod', 'use zod 4.2 or later, not zod/v3 or zod/mini'],
]);

function standardJsonSchema(schema: Extract<PayloadSchema, { '~standard': unknown }>, name: string): JsonSchema {
  const { jsonSchema, vendor } = schema['~standard'];
  if (jsonSchema === undefined) {
    const remedy = remedies.get(vendor);
    const help = remedy === undefined ? '' : `: ${remedy}`;
    throw new AsyncApiError(`${name}: this schema of ${vendor} cannot be written as JSON Schema${help}`);
  }
  try {
    const options =
      vendor === 'zod' ? { target, libraryOptions: { unrepresentable: describeCoercedDate } } : { target };
    return jsonSchema.input(options);
  } catch (cause) {
    const reason = errorText(cause);
    throw new AsyncApiError(`${name}: ${vendor} cannot write it as JSON Schema: ${reason}`, { cause });
  }
}

/** zod has no JSON Schema for `z.coerce.date()`. For any other type, `undefined` lets zod throw. */
function describeCoercedDate({ zodSchema }: { readonly zodSchema: ZodType }): JsonSchema | undefined {
  const isCoerced = zodSchema.def?.type === 'date' && zodSchema.def.coerce === true;
  return isCoerced ? { anyOf: [...date.anyOf, { type: 'number' }] } : undefined;
}

interface ZodType {
  readonly def?: { readonly type: string; readonly coerce?: boolean };
}

/**
 * Embeds a standalone schema in a document: its definitions move to `#/components/schemas`, and `#` becomes the
 * schema's own name.
 */
export function embed(schema: JsonSchema, name: string, definitions: Definitions): JsonSchema {
  if (typeof schema === 'boolean') return schema;
  const { $defs, definitions: older, ...rest } = omitDialect(schema);
  const local = { ...asRecord(older), ...asRecord($defs) };
  const qualify = (key: string): string => `${name}.${key.replaceAll(/[^A-Za-z0-9._-]/g, '.')}`;
  const rename = (ref: string): string => {
    if (ref === '#') return pointerTo(name);
    const key = /^#\/(?:\$defs|definitions)\/(.+)$/.exec(ref)?.[1];
    return key === undefined ? ref : pointerTo(qualify(decodePointer(key)));
  };
  for (const [key, value] of Object.entries(local))
    definitions.set(qualify(key), rewriteRefs(value, rename) as JsonSchema);
  return rewriteRefs(rest, rename) as JsonSchema;
}

/**
 * Adds the version field to a schema, so that no event matches two versions. From version 2 on, the publisher adds the
 * version number next to the schema's own properties; in version 1 it omits the field.
 */
export function withVersion(schema: JsonSchema, field: string, version: number): JsonSchema {
  const root = detachRecursion(schema);
  return addVersion(root, root, field, version);
}

/** Only the payload itself has a version, so a schema that contains itself refers to a copy without one. */
function detachRecursion(schema: JsonSchema): JsonSchema {
  if (typeof schema === 'boolean' || !listRefs(schema).includes('#')) return schema;
  const detached = rewriteRefs(omitDialect(schema), (ref) => (ref === '#' ? '#/definitions/nested' : ref));
  const { $defs, definitions, ...nested } = asRecord(detached);
  return { ...nested, $defs, definitions: { ...asRecord(definitions), nested } };
}

function addVersion(schema: JsonSchema, root: JsonSchema, field: string, version: number): JsonSchema {
  if (typeof schema === 'boolean') return schema;
  const changed: Record<string, unknown> = { ...schema };
  for (const key of ['anyOf', 'oneOf', 'allOf']) {
    const parts = schema[key];
    if (Array.isArray(parts)) changed[key] = parts.map((part) => addVersion(part as JsonSchema, root, field, version));
  }
  const { $ref, properties, required } = schema;
  const definition = typeof $ref === 'string' ? resolvePointer(root, $ref) : undefined;
  if (definition !== undefined) {
    delete changed['$ref'];
    return { ...changed, ...(addVersion(definition as JsonSchema, root, field, version) as object) };
  }
  if (['anyOf', 'oneOf', 'allOf'].some((key) => Array.isArray(schema[key])) && properties === undefined) return changed;
  changed['properties'] = { ...asRecord(properties), [field]: { const: version } };
  if (version > 1) changed['required'] = [...(Array.isArray(required) ? (required as unknown[]) : []), field];
  return changed;
}

/** A longer chain of references is treated as a cycle. */
const maxRefDepth = 20;

/** Resolves a reference such as `#/components/schemas/ticket`; `undefined` if it is dangling. */
export function resolvePointer(document: unknown, ref: string, depth = 0): unknown {
  if (!ref.startsWith('#') || depth > maxRefDepth) return undefined;
  return ref
    .slice(1)
    .split('/')
    .slice(1)
    .reduce<unknown>((node, part) => {
      const name = decodePointer(part);
      if (typeof node !== 'object' || node === null) return undefined;
      // The names come from the document, so inherited properties are ignored.
      if (Object.hasOwn(node, name)) return (node as Record<string, unknown>)[name];
      const next = '$ref' in node && typeof node.$ref === 'string' ? node.$ref : undefined;
      return next === undefined ? undefined : resolvePointer(document, `${next}/${part}`, depth + 1);
    }, document);
}

function omitDialect(schema: Exclude<JsonSchema, boolean>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(schema).filter(([key]) => key !== '$schema'));
}

export function pointerTo(name: string): string {
  return `#/components/schemas/${name}`;
}

function decodePointer(part: string): string {
  return decodePercents(part).replaceAll('~1', '/').replaceAll('~0', '~');
}

function decodePercents(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    // The name was not percent-encoded, as in "100%".
    return part;
  }
}

/** The references in a schema, at any depth. They are not followed. */
export function listRefs(value: unknown): string[] {
  return Object.entries(asRecord(value)).flatMap(([key, item]) =>
    key === '$ref' && typeof item === 'string' ? [item] : listRefs(item),
  );
}

function rewriteRefs(value: unknown, rename: (ref: string) => string): unknown {
  if (Array.isArray(value)) return value.map((item) => rewriteRefs(item, rename));
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).map(([key, item]) =>
    key === '$ref' && typeof item === 'string' ? [key, rename(item)] : [key, rewriteRefs(item, rename)],
  );
  return Object.fromEntries(entries) as unknown;
}

function asRecord(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}
