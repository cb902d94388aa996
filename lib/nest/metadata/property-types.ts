import type { PayloadClass } from '../../core/payload/schemas.js';
import classPackages from '../../core/util/class-packages.cjs';
import { getTransformerStorage } from '../../core/util/transformer-storage.js';

/** The declared type of a property, and the classes in its `@Type()`. */
export function listPropertyClasses(type: PayloadClass, property: string): unknown[] {
  return [getDeclaredType(type, property), ...(listTypeClasses(type, property) ?? [])];
}

/** The path of a validated property that only `enableImplicitConversion` would turn into an instance. */
export function findImplicitProperty(type: PayloadClass): string | undefined {
  return implicitProperties.getOrInsertComputed(type, () => searchImplicit(type, new Set()));
}

/** Cached, since a pipe is checked for each event. */
const implicitProperties = new WeakMap<PayloadClass, string | undefined>();

const jsonTypes: readonly unknown[] = [String, Number, Boolean, Object];

function searchImplicit(type: PayloadClass, seen: Set<unknown>): string | undefined {
  seen.add(type);
  for (const [name, validators] of Map.groupBy(listValidators(type), ({ propertyName }) => propertyName)) {
    const [declared, classes] = [getDeclaredType(type, name), listTypeClasses(type, name)];
    const isJson = jsonTypes.includes(declared) || (declared === Array && validators.some(({ each }) => each));
    if (classes === undefined && typeof declared === 'function' && !isJson) return name;
    for (const nested of classes ?? []) {
      const isNew = typeof nested === 'function' && !seen.has(nested);
      const path = isNew ? searchImplicit(nested as PayloadClass, seen) : undefined;
      if (path !== undefined) return `${name}.${path}`;
    }
  }
  return undefined;
}

/** @throws if class-validator is not installed */
export function listValidators(type: PayloadClass): { readonly propertyName: string; readonly each: boolean }[] {
  const { getMetadataStorage } = classPackages.classValidator((cause) => new Error('not installed', { cause }));
  return getMetadataStorage().getTargetValidationMetadatas(type, '', true, false);
}

function getDeclaredType(type: PayloadClass, property: string): unknown {
  return Reflect.getMetadata('design:type', type.prototype as object, property);
}

/** Undefined if the property has no `@Type()`. */
function listTypeClasses(type: PayloadClass, property: string): unknown[] | undefined {
  const metadata = getTransformerStorage()?.findTypeMetadata(type, property);
  if (metadata === undefined) return undefined;
  const subTypes = metadata.options?.discriminator?.subTypes.map(({ value }) => value) ?? [];
  try {
    return [metadata.typeFunction?.({ object: {}, property }) ?? metadata.reflectedType, ...subTypes];
  } catch {
    // The function chooses a class by the payload.
    return subTypes;
  }
}
