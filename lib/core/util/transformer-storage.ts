import classPackages from './class-packages.cjs';

/** The metadata of class-transformer's decorators; undefined if that package is not installed. */
export function getTransformerStorage(): TransformerStorage | undefined {
  loaded ??= { storage: classPackages.transformerStorage() as TransformerStorage | undefined };
  return loaded.storage;
}

/** Cached, since a failing `require()` searches the disk each time. */
let loaded: { readonly storage: TransformerStorage | undefined } | undefined;

/** The values of class-transformer's `TransformationType`. */
export const plainToClass = 0;
export const classToPlain = 1;

/** The class of an instance. Undefined for a plain object, so that plain data never loads class-transformer. */
export function getInstanceClass(instance: unknown): object | undefined {
  const type: unknown = (instance as object | null | undefined)?.constructor;
  return type !== Object && typeof type === 'function' && type.prototype !== undefined ? type : undefined;
}

/** The part of class-transformer's metadata storage that is used here. */
export interface TransformerStorage {
  findTypeMetadata: (target: unknown, name: string) => TypeMetadata | undefined;
  findExposeMetadata(target: unknown, name: string): { readonly options?: { readonly name?: string } } | undefined;
  getExcludedProperties(target: unknown, transformationType: number): readonly string[];
  getExposedProperties(target: unknown, transformationType: number): readonly string[];
  findTransformMetadatas(target: unknown, name: string, transformationType: number): readonly unknown[];
  getStrategy(target: unknown): string;
}

interface TypeMetadata {
  readonly options?: {
    readonly discriminator?: { readonly property: string; readonly subTypes: readonly { readonly value: unknown }[] };
    keepDiscriminatorProperty?: boolean;
  };
  readonly reflectedType: unknown;
  readonly typeFunction?: (options: {
    readonly object: Record<string, unknown>;
    readonly property: string | undefined;
  }) => unknown;
}
