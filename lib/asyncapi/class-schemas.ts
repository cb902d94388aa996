import type { MetadataStorage } from 'class-validator';
import type { PayloadClass } from '../core/payload/schemas.js';
import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import type { ClassSchemas, JsonSchema } from './json-schema.js';
import { pointerTo } from './json-schema.js';

/**
 * The schemas of classes with class-validator's decorators. `@IsOptional()` takes null, which the converter leaves out.
 * @throws AsyncApiError if class-validator-jsonschema is not installed
 */
export async function loadClassSchemas(): Promise<ClassSchemas> {
  const converter = await loadConverter();
  // Loaded here and not with the entry point: a service without classes in its contracts does without it.
  const { getMetadataStorage } = await import('class-validator');
  const storage = getMetadataStorage();
  const transformer = await loadTransformerStorage();
  const names = new Map<PayloadClass, string>();
  const named = new Map<string, JsonSchema>();

  /** The name under which a class is described; a second class that is called the same gets a number. */
  const registerClass = (type: PayloadClass): string => {
    const known = names.get(type);
    if (known !== undefined) return known;
    let name = type.name;
    for (let next = 2; named.has(name); next += 1) name = `${type.name}.${next}`;
    names.set(type, name);
    // Before its schema is made: it may refer to itself.
    named.set(name, true);
    named.set(name, toSchema(type));
    return name;
  };
  const nestedValidation = ({ target, propertyName }: PropertyMetadata): JsonSchema => {
    const type =
      transformer?.findTypeMetadata(target, propertyName)?.typeFunction() ??
      (Reflect.getMetadata('design:type', target.prototype as object, propertyName) as unknown);
    if (typeof type !== 'function' || builtIns.includes(type)) return {};
    return { $ref: pointerTo(registerClass(type as PayloadClass)) };
  };
  const options = {
    refPointerPrefix: pointerTo(''),
    classValidatorMetadataStorage: storage,
    ...(transformer !== undefined && { classTransformerMetadataStorage: transformer }),
    // The converter's own refers to classes by their names, of which there may be several.
    additionalConverters: { nestedValidation },
  };
  const toSchema = (type: PayloadClass): JsonSchema =>
    withNull(converter.targetConstructorToSchema(type, options) as JsonSchema, getOptionalProperties(storage, type));

  return {
    toSchema,
    // A decorator `@JSONSchema()` may refer to any class by its name.
    named: (name) =>
      named.get(name) ?? (converter.validationMetadatasToSchemas(options)[name] as JsonSchema | undefined),
  };
}

/** As much of class-validator-jsonschema as is used. */
interface Converter {
  validationMetadatasToSchemas(options: object): Readonly<Record<string, object>>;
  /** One class, with what it inherits: a class without decorators of its own is not among the others. */
  targetConstructorToSchema(type: PayloadClass, options: object): object;
}

/** A property as class-validator and class-transformer name it. */
interface PropertyMetadata {
  readonly target: PayloadClass;
  readonly propertyName: string;
}

/** As much of class-transformer's storage as is used. */
interface TransformerStorage {
  findTypeMetadata(target: PayloadClass, propertyName: string): { readonly typeFunction: () => unknown } | undefined;
}

/** What a property is for the compiler if it has no class of its own. */
const builtIns: readonly unknown[] = [Object, Array, String, Number, Boolean, Map, Set];

async function loadConverter(): Promise<Converter> {
  try {
    return await import('class-validator-jsonschema');
  } catch (cause) {
    const message = 'documents of classes need class-validator-jsonschema: npm i -D class-validator-jsonschema';
    throw new AsyncApiError(message, { cause });
  }
}

/** The classes of nested properties, as `@Type()` tells them; class-transformer exports it from this file alone. */
async function loadTransformerStorage(): Promise<TransformerStorage | undefined> {
  const file = 'class-transformer/cjs/storage.js';
  const loaded = (await import(file).catch(() => ({}))) as {
    readonly defaultMetadataStorage?: TransformerStorage;
  };
  return loaded.defaultMetadataStorage;
}

/** The properties of a class with `@IsOptional()`, inherited ones included. */
function getOptionalProperties(storage: MetadataStorage, type: PayloadClass): ReadonlySet<string> {
  const optional = storage
    .getTargetValidationMetadatas(type, '', false, false)
    .filter(({ name }) => name === 'isOptional');
  return new Set(optional.map(({ propertyName }) => propertyName));
}

function withNull(schema: JsonSchema, optional: ReadonlySet<string>): JsonSchema {
  if (typeof schema === 'boolean' || typeof schema['properties'] !== 'object') return schema;
  const properties = Object.entries(schema['properties'] as Record<string, object>).map(([name, property]) => [
    name,
    optional.has(name) ? { anyOf: [property, { type: 'null' }] } : property,
  ]);
  return { ...schema, properties: Object.fromEntries(properties) as unknown };
}
