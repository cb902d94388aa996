import { isOutageError } from '../../core/delivery/outage-errors.js';
import { patchMethod } from './patch-method.js';

/**
 * Records which errors were thrown by pipes, so that an invalid event is not retried. The pipes themselves are not
 * changed, since HTTP routes may share them.
 * @param consumer - the PipesConsumer of a microservice that runs on this transport
 */
export function patchPipes(consumer: object | undefined): boolean {
  return patchMethod<(this: unknown, value: unknown, metadata: unknown, pipes: Pipe[], ...rest: unknown[]) => unknown>(
    consumer,
    'apply',
    (apply) =>
      function (value, metadata, pipes, ...rest) {
        return apply.call(this, value, metadata, pipes.map(recordErrors), ...rest);
      },
  );
}

/**
 * Where an error came from; undefined if no pipe threw it. `validation` is anything from Nest's ValidationPipe or a
 * subclass, except an outage in a custom validator.
 */
export function getThrowingPipe(error: unknown): PipeKind | undefined {
  return isObject(error) ? thrownBy.get(error) : undefined;
}

type PipeKind = 'validation' | 'other';

interface Pipe {
  transform(...args: unknown[]): unknown;
}

const thrownBy = new WeakMap<object, PipeKind>();

function recordErrors(pipe: Pipe): Pipe {
  return {
    async transform(...args) {
      try {
        return await pipe.transform(...args);
      } catch (thrown) {
        // Not `instanceof`: the app may run on another copy of Nest.
        const isValidationPipe = 'toValidate' in pipe && 'exceptionFactory' in pipe;
        const kind = isValidationPipe && !isValidatorOutage(thrown) ? 'validation' : 'other';
        // An `exceptionFactory` may return a string, which cannot be a key of the map.
        const error = kind === 'validation' && !isObject(thrown) ? new Error(String(thrown)) : thrown;
        if (isObject(error)) thrownBy.set(error, kind);
        throw error;
      }
    },
  };
}

/** A string or an RpcException comes from `exceptionFactory`, even if it says "timeout must be a number". */
function isValidatorOutage(thrown: unknown): boolean {
  return isObject(thrown) && !('getError' in thrown) && isOutageError(thrown);
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}
