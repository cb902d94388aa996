// CommonJS, and a separate file in the package: webpack does not follow `require()` in an ES module.

type ToError = (cause: unknown) => Error;

/** The part of class-transformer that is used. */
interface ClassTransformer {
  /** The older name of `plainToInstance()`, which 0.4.0 lacks. */
  plainToClass(type: new (...values: never[]) => object, value: unknown): unknown;
}

/**
 * Lazy loaders for the DTO packages, since class-validator's 320 files would slow down every start. Each `require()` is
 * inside a `try`, so that an app without the package can still be bundled.
 */
const classPackages = {
  /** The DTO has already loaded this package. Two copies of it share their decorator metadata. */
  classValidator(notInstalled: ToError): typeof import('class-validator') {
    try {
      return require('class-validator') as typeof import('class-validator');
    } catch (cause) {
      throw notInstalled(cause);
    }
  },

  classTransformer(notInstalled: ToError): ClassTransformer {
    try {
      return require('class-transformer') as ClassTransformer;
    } catch (cause) {
      throw notInstalled(cause);
    }
  },

  /** class-transformer exports it only from this file. A bundler may take its `esm5` build, which has its own storage. */
  transformerStorage(): unknown {
    try {
      const file: unknown =
        require('class-transformer') === require('class-transformer/cjs')
          ? require('class-transformer/cjs/storage')
          : require('class-transformer/esm5/storage');
      return (file as { readonly defaultMetadataStorage?: unknown }).defaultMetadataStorage;
    } catch {
      return undefined;
    }
  },
};

export = classPackages;
