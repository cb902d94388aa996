import type { MetadataStorage } from 'class-validator';
import { readInitializers } from '../core/payload/declarations.js';
import type { PayloadClass } from '../core/payload/schemas.js';
import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import { getTransformerStorage } from '../core/util/transformer-storage.js';
import type { ClassSchemas, JsonSchema } from './json-schema.js';
import { pointerTo } from './json-schema.js';
import type { ValidatorMetadata } from './validator-schemas.js';
import { getDeclaredType, validatorSchemas } from './validator-schemas.js';

/**
 * Converts classes with class-validator decorators.
 * @throws AsyncApiError if class-validator-jsonschema is not installed
 */
export async function loadClassSchemas(): Promise<ClassSchemas> {
  const converter = await loadConverter();
  // Loaded lazily, since a service without classes in its contracts need not install it.
  const validator = await import('class-validator');
  const storage = validator.getMetadataStorage();
  const transformer = getTransformerStorage();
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
  /** Whether the same property also has a validator with one of these names. */
  const hasValidator = ({ target, propertyName }: ValidatorMetadata, ...wanted: string[]): boolean =>
    storage
      .getTargetValidationMetadatas(target, '', false, false)
      .some((other) => other.propertyName === propertyName && wanted.includes(other.name ?? ''));
  // The keywords of the last validator win, so this would replace a stricter limit.
  const isNotEmpty = (metadata: ValidatorMetadata): JsonSchema =>
    hasValidator(metadata, 'minLength', 'isLength') ? {} : { minLength: 1 };
  const nestedValidation = (metadata: ValidatorMetadata): JsonSchema => {
    const declared = getDeclaredType(metadata);
    const type = getNestedType(metadata.target, metadata.propertyName) ?? declared;
    if (typeof type !== 'function' || builtIns.includes(type)) return {};
    const schema = { $ref: pointerTo(registerClass(type as PayloadClass)) };
    // `@ValidateNested()` checks the items of an array even without `each`.
    const isList = declared === Array || hasValidator(metadata, 'isArray');
    return isList && !metadata.each ? { type: 'array', items: schema } : schema;
  };
  const options = {
    refPointerPrefix: pointerTo(''),
    classValidatorMetadataStorage: storage,
    ...(transformer !== undefined && { classTransformerMetadataStorage: transformer }),
    // The built-in converter of nested classes refers to them by name, and names may clash.
    additionalConverters: { ...validatorSchemas, isNotEmpty, nestedValidation },
  };
  const toSchema = (type: PayloadClass): JsonSchema => {
    const schema = converter.targetConstructorToSchema(type, options) as JsonSchema;
    return allowAbsentValues(unwrapSingleObjects(schema, type), type, storage);
  };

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

/** The class in the `@Type()` of a property. `Object` if the function chooses the class by the payload. */
function getNestedType(type: PayloadClass, property: string): unknown {
  const typeFunction = getTransformerStorage()?.findTypeMetadata(type, property)?.typeFunction;
  const withoutPayload = {
    property,
    get object(): never {
      throw new TypeError('a document has no payload');
    },
  };
  try {
    return typeFunction?.(withoutPayload);
  } catch {
    return Object;
  }
}

/** The converter takes `@ValidateNested({ each: true })` for a list, but class-validator accepts it on an object too. */
function unwrapSingleObjects(schema: JsonSchema, type: PayloadClass): JsonSchema {
  if (typeof schema === 'boolean' || typeof schema['properties'] !== 'object') return schema;
  const properties = Object.entries(schema['properties'] as Record<string, { items?: object }>).map(
    ([name, property]) => {
      const { items } = property;
      if (items === undefined || !('$ref' in items)) return [name, property];
      const declared: unknown = Reflect.getMetadata('design:type', type.prototype as object, name);
      const isSingle = declared !== undefined && declared === getNestedType(type, name);
      return [name, isSingle ? items : property];
    },
  );
  return { ...schema, properties: Object.fromEntries(properties) as unknown };
}

/** These decorators do not check a missing property. */
const acceptMissing = ['nestedValidation', 'whitelistValidation'];

/**
 * The converter knows no null, and requires every property that has no condition. A property with `@IsOptional()` or
 * `@ValidateIf()` may be null, and one with an initializer may be missing.
 */
function allowAbsentValues(schema: JsonSchema, type: PayloadClass, storage: MetadataStorage): JsonSchema {
  if (typeof schema === 'boolean' || typeof schema['properties'] !== 'object') return schema;
  const validators = storage.getTargetValidationMetadatas(type, '', false, false);
  const getKinds = (name: string): string[] =>
    validators.filter(({ propertyName }) => propertyName === name).map((validator) => validator.type);
  const properties = Object.entries(schema['properties'] as Record<string, object>).map(([name, property]) => [
    name,
    getKinds(name).includes('conditionalValidation') ? { anyOf: [property, { type: 'null' }] } : property,
  ]);
  const defaults = readInitializers(type);
  const { required: listed = [], ...rest } = schema;
  const required = (listed as string[]).filter((name) => {
    // A name without validators comes from `@JSONSchema()` or `@Expose()`.
    const kinds = getKinds(name);
    return defaults[name] === undefined && (kinds.length === 0 || kinds.some((kind) => !acceptMissing.includes(kind)));
  });
  return { ...rest, properties: Object.fromEntries(properties) as unknown, ...(required.length > 0 && { required }) };
}
