import type { MetadataStorage } from 'class-validator';
import type { PayloadClass } from '../core/payload/schemas.js';
import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import type { ClassSchemas, JsonSchema } from './json-schema.js';
import { pointerTo } from './json-schema.js';

/**
 * Converts classes with class-validator decorators. Adds null to `@IsOptional()` properties, which the converter omits.
 * @throws AsyncApiError if class-validator-jsonschema is not installed
 */
export async function loadClassSchemas(): Promise<ClassSchemas> {
  const converter = await loadConverter();
  // Loaded lazily, since a service without classes in its contracts need not install it.
  const validator = await import('class-validator');
  const storage = validator.getMetadataStorage();
  // Earlier versions record `@IsOptional()` exactly like `@ValidateIf()`.
  if (!('IS_OPTIONAL' in validator))
    process.emitWarning(
      'the AsyncAPI document does not allow null for @IsOptional() properties; that needs class-validator 0.14.2 or later',
    );
  const transformer = await loadTransformerStorage();
  const names = new Map<PayloadClass, string>();
  const named = new Map<string, JsonSchema>();

  /** Returns the schema name of a class. A second class with the same name gets a numeric suffix. */
  const registerClass = (type: PayloadClass): string => {
    const known = names.get(type);
    if (known !== undefined) return known;
    let name = type.name;
    for (let next = 2; named.has(name); next += 1) name = `${type.name}.${next}`;
    names.set(type, name);
    // Reserves the name first, since the class may refer to itself.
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
    // The built-in converter refers to classes by name, and names may clash.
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

/** The part of class-validator-jsonschema that is used here. */
interface Converter {
  validationMetadatasToSchemas(options: object): Readonly<Record<string, object>>;
  /** Includes inherited properties. The other method omits a class that has no decorators of its own. */
  targetConstructorToSchema(type: PayloadClass, options: object): object;
}

/** A property as class-validator and class-transformer name it. */
interface PropertyMetadata {
  readonly target: PayloadClass;
  readonly propertyName: string;
}

/** The part of class-transformer's metadata storage that is used here. */
interface TransformerStorage {
  findTypeMetadata(target: PayloadClass, propertyName: string): { readonly typeFunction: () => unknown } | undefined;
}

/** The `design:type` of a property that has no class of its own. */
const builtIns: readonly unknown[] = [Object, Array, String, Number, Boolean, Map, Set];

async function loadConverter(): Promise<Converter> {
  try {
    return await import('class-validator-jsonschema');
  } catch (cause) {
    const message = 'documents of classes need class-validator-jsonschema: npm i -D class-validator-jsonschema';
    throw new AsyncApiError(message, { cause });
  }
}

/** Holds the `@Type()` of nested properties. class-transformer exports it only from this file. */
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
