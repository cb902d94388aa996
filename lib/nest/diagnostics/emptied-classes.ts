import type { MessageHandler } from '@nestjs/microservices';

import classPackages from '../../core/payload/class-packages.cjs';
import { getPayloadParameters } from '../patches/direct-call.js';

/**
 * The payload classes of a handler that a whitelisting ValidationPipe strips of every property, because they have no
 * class-validator decorator. The handler would receive `{}`, and the event would be acked.
 */
export function findEmptiedClasses(handler: MessageHandler): string[] {
  return getPayloadParameters(handler).flatMap(({ metatype, pipes }) =>
    pipes.some(isWhitelisting) && isCustomClass(metatype) && !hasRules(metatype) ? [metatype.name] : [],
  );
}

/** The part of Nest's ValidationPipe that is used here. */
interface Pipe {
  readonly validatorOptions?: { readonly whitelist?: boolean; readonly forbidNonWhitelisted?: boolean };
}

function isWhitelisting({ validatorOptions }: Pipe): boolean {
  return validatorOptions?.whitelist === true && validatorOptions.forbidNonWhitelisted !== true;
}

/** ValidationPipe does not validate values of these types. */
const builtIn: readonly unknown[] = [String, Boolean, Number, Array, Object, Buffer, Date];

function isCustomClass(type: unknown): type is new () => object {
  return typeof type === 'function' && !builtIn.includes(type);
}

function hasRules(type: new () => object): boolean {
  try {
    const { getMetadataStorage } = classPackages.classValidator((cause) => new Error('not installed', { cause }));
    return getMetadataStorage().getTargetValidationMetadatas(type, '', true, false).length > 0;
  } catch {
    // The pipe was given another `validatorPackage`.
    return true;
  }
}
