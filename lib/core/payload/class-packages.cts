// CommonJS, and in the package a file of its own: webpack follows no `require()` in an ES module.

type ToError = (cause: unknown) => Error;

/** As much of class-transformer as is used. */
interface ClassTransformer {
  plainToInstance(type: new (...values: never[]) => object, value: unknown): unknown;
}

/**
 * The packages that check a payload by its class. They are loaded when a contract uses a class, since class-validator's 320
 * files would slow down every start. Each `require()` is in a `try`, or an app without the package could not be bundled.
 */
const classPackages = {
  /** A class with decorators has loaded the same one; if there are two copies, they share what the decorators have noted. */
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
};

export = classPackages;
