/** A pipe of Nest. Only a ValidationPipe has the optional members. */
export interface Pipe {
  /** The option that replaces the parameter's class. */
  readonly expectedType?: unknown;
  /** The option `transform`. */
  readonly isTransformEnabled?: boolean;
  toValidate?(metadata: object): boolean;
  transform(value: unknown, metadata: { readonly metatype?: unknown }, ...rest: unknown[]): unknown;
}

/** Not `instanceof`: the app may run on another copy of Nest. */
export function isValidationPipe(pipe: object): boolean {
  return 'toValidate' in pipe && 'exceptionFactory' in pipe;
}

/** Whether `pipe` is a ValidationPipe that may convert a parameter of this type. */
export function mayConvert(pipe: Partial<Pipe>, metatype: unknown, isCustomDecorator: boolean): boolean {
  if (!isValidationPipe(pipe)) return false;
  const type = pipe.expectedType ?? metatype;
  if (typeof type !== 'function' || type === Object) return false;
  // The `toValidate()` of a pipe that the app has written or changed proves nothing, so assume that it converts.
  if (!('isTransformEnabled' in pipe) || overrides(pipe, 'transform') || overrides(pipe, 'toValidate')) return true;
  return pipe.toValidate?.({ metatype: type, type: isCustomDecorator ? 'custom' : 'body' }) !== false;
}

/** Whether a subclass or the instance has replaced an inherited method. */
export function overrides(pipe: object, method: keyof Pipe): boolean {
  let definitions = 0;
  for (let owner: object | null = pipe; owner !== null; owner = Reflect.getPrototypeOf(owner))
    if (Object.hasOwn(owner, method)) definitions += 1;
  return definitions > 1;
}
