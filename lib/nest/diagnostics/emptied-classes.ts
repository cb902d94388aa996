import type { MessageHandler } from '@nestjs/microservices';

import classPackages from '../../core/payload/class-packages.cjs';
import { payloadType } from '../internals/calls/quick-validation.js';
import type { NotedParts, Parameter } from '../internals/calls/shorter-call.js';

/** Notes on a handler the classes of which a pipe removes each property that class-validator does not know. */
export function noteWhitelisted(handler: object, { pipes, params }: NotedParts): void {
  const whitelisted = asArray<Parameter>(params).filter(
    ({ type, pipes: own }) => type === payloadType && asArray<Pipe>(pipes).concat(own).some(isWhitelisting),
  );
  Object.defineProperty(handler, whitelistedKey, { value: whitelisted.map(({ metatype }) => metatype) });
}

/** The names of those that have no decorator of class-validator: the handler would get `{}`, and the event would be done. */
export function findEmptiedClasses(handler: MessageHandler): string[] {
  const classes = asArray<unknown>((handler as { [whitelistedKey]?: unknown })[whitelistedKey]);
  return classes.filter(isOwnClass).flatMap((type) => (hasRules(type) ? [] : [type.name]));
}

/** The part of Nest's ValidationPipe that is used here. */
interface Pipe {
  readonly validatorOptions?: { readonly whitelist?: boolean; readonly forbidNonWhitelisted?: boolean };
}

/** Shared between copies of this package: the first one watches how Nest registers handlers. */
const whitelistedKey = Symbol.for('nestjs-stan.whitelisted');

function isWhitelisting({ validatorOptions }: Pipe): boolean {
  return validatorOptions?.whitelist === true && validatorOptions.forbidNonWhitelisted !== true;
}

function asArray<T>(value: unknown): readonly T[] {
  return Array.isArray(value) ? (value as readonly T[]) : [];
}

/** Nest's pipe leaves values of these types as they are. */
const builtIn: readonly unknown[] = [String, Boolean, Number, Array, Object, Buffer, Date];

function isOwnClass(type: unknown): type is new () => object {
  return typeof type === 'function' && !builtIn.includes(type);
}

function hasRules(type: new () => object): boolean {
  try {
    const { getMetadataStorage } = classPackages.classValidator((cause) => new Error('not installed', { cause }));
    return getMetadataStorage().getTargetValidationMetadatas(type, '', true, false).length > 0;
  } catch {
    // The app has given its pipe another package.
    return true;
  }
}
