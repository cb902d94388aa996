import { isStanContext, transactionParameter } from '../stan-context.js';
import { ConversionGuard } from './conversion-guard.js';
import { patchMethod } from './patch-method.js';
import { recordErrors } from './pipe-errors.js';
import { isRequestContext } from './request-exceptions.js';
import { isValidationPipe } from './validation-pipe.js';
import type { Pipe } from './validation-pipe.js';

/**
 * Wraps the pipes of handlers, to record their errors and to keep them from converting a contract's result twice.
 * @param consumer - the PipesConsumer of a microservice that runs on this transport
 */
export function patchPipes(consumer: object | undefined, warn: (text: string) => void): boolean {
  const guard = new ConversionGuard(warn);
  const wrappers = new WeakMap<Pipe, Pipe>();
  const getWrapper = (pipe: Pipe): Pipe => {
    const wrapper = wrappers.get(pipe) ?? { transform: guard.wrap(pipe, recordErrors(pipe)) };
    wrappers.set(pipe, wrapper);
    return wrapper;
  };
  return patchMethod<(this: unknown, value: unknown, metadata: unknown, pipes: Pipe[], ...rest: unknown[]) => unknown>(
    consumer,
    'apply',
    (apply) =>
      function (value, metadata, pipes, ...rest) {
        const applied = isInjected(value, metadata) ? pipes.filter((pipe) => !isValidationPipe(pipe)) : pipes;
        return apply.call(this, value, metadata, applied.map(getWrapper), ...rest);
      },
  );
}

/**
 * The context and the transaction are not input. With `validateCustomDecorators`, a ValidationPipe would copy them and
 * strip their properties.
 */
function isInjected(value: unknown, metadata: unknown): boolean {
  const { data } = metadata as { readonly data?: unknown };
  return data === transactionParameter || isStanContext(value) || isRequestContext(value);
}
