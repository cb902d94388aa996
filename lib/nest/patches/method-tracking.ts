import type { HandlerDelivery } from '../../core/delivery/delivery.js';
import { isDoneWithin } from '../../core/clock.js';
import { hasBrand } from '../../core/errors/base.js';
import { UnfinishedHandlerError } from '../../core/errors/delivery.js';
import { sharedBetweenCopies } from './shared-between-copies.js';

/**
 * Watches what Nest's call of a handler does not tell the transport: when the method has ended, although an interceptor has
 * answered before, and what pipes have refused. For good, since Nest assembles the call of a request-scoped controller anew
 * for each event. If Nest's objects are not as expected, nothing is watched.
 */
export function watchRuns({ interceptorsConsumer, pipesConsumer, applicationConfig }: RunCreator): void {
  if (interceptorsConsumer?.intercept !== undefined && markWatched(interceptorsConsumer)) {
    const { intercept } = interceptorsConsumer;
    interceptorsConsumer.intercept = (interceptors, args, instance, callback, next, ...rest) => {
      const [, context] = args;
      const canAnswerEarly = isFilled(interceptors) || isFilled(applicationConfig?.getGlobalPreRequestHooks?.());
      const watched = canAnswerEarly && isRunContext(context) ? () => methodOf(context).run(next, context) : next;
      return Reflect.apply(intercept, interceptorsConsumer, [interceptors, args, instance, callback, watched, ...rest]);
    };
  }
  if (pipesConsumer?.apply !== undefined && markWatched(pipesConsumer)) {
    const { apply } = pipesConsumer;
    pipesConsumer.apply = (value, metadata, pipes, ...rest) => {
      // Pipes of Nest say by their factory what they refuse, which costs no promise.
      const areWatched = pipes.every(watchFactory);
      const result = Reflect.apply(apply, pipesConsumer, [value, metadata, pipes, ...rest]);
      if (!areWatched) result.then(undefined, (error: unknown) => note(refusals, error));
      return result;
    };
  }
}

/**
 * Ends like `answer`, or without one at once, but not before the method has ended: nothing can stop it, and its event must not
 * run beside itself. A method that hangs is let go after `limitMs`. In a transaction the run has failed then, since what the
 * method still writes must not count.
 */
export function untilMethodEnds(
  context: RunContext,
  limitMs: number,
  answer: Promise<void> | undefined,
): Promise<void> | undefined {
  if (answer === undefined) return whenMethodEnds(context, limitMs);
  return answer.then(
    () => whenMethodEnds(context, limitMs),
    (error: unknown) => failOnceMethodEnds(context, limitMs, error),
  );
}

/** Rejects with the error when the method has ended; see {@link untilMethodEnds}. */
export async function failOnceMethodEnds(context: RunContext, limitMs: number, error: unknown): Promise<never> {
  await whenMethodEnds(context, limitMs, error);
  throw error;
}

function whenMethodEnds(context: RunContext, limitMs: number, error?: unknown): Promise<void> | undefined {
  const end = context[methodKey]?.whenEnded();
  return end === undefined ? undefined : letGoAfter(limitMs, end, context, error);
}

async function letGoAfter(limitMs: number, end: Promise<void>, context: RunContext, cause: unknown): Promise<void> {
  const isInTransaction = context.getArgByIndex(1) !== undefined;
  if ((await isDoneWithin(limitMs, end)) || !isInTransaction) return;
  const { subject, sequence } = context.getArgByIndex(0).message;
  throw new UnfinishedHandlerError(subject, sequence, limitMs, { cause });
}

/** Runs a method of which an interceptor may answer before it has ended. */
export function watchMethod(context: RunContext, run: () => Promise<unknown>): Promise<unknown> {
  return methodOf(context).run(run, context);
}

/** Whether a ValidationPipe has made this error, whatever its `exceptionFactory` makes. */
export function isFailedValidation(error: unknown): boolean {
  return isNoted(failedValidations, error);
}

/** Whether a pipe has thrown this error. */
export function isThrownByPipe(error: unknown): boolean {
  return isNoted(refusals, error);
}

/** The part of Nest's RpcContextCreator that is used here (@nestjs/microservices 11.0 to 12.7). */
export interface RunCreator {
  readonly interceptorsConsumer?: {
    intercept?: (
      interceptors: unknown,
      args: readonly unknown[],
      instance: unknown,
      callback: unknown,
      next: () => Promise<unknown>,
      ...rest: unknown[]
    ) => unknown;
  };
  readonly pipesConsumer?: {
    apply?: (value: unknown, metadata: unknown, pipes: readonly object[], ...rest: unknown[]) => Promise<unknown>;
  };
  readonly applicationConfig?: { readonly getGlobalPreRequestHooks?: () => readonly unknown[] };
}

/** On the context itself: a weak map with an entry for each event would keep the garbage collector busy. */
const methodKey = Symbol.for('nestjs-stan.watchedMethod');

/** The context of a run: a StanContext of any copy of this package. */
export interface RunContext {
  getArgByIndex(index: 0): HandlerDelivery;
  getArgByIndex(index: 1): unknown;
  [methodKey]?: WatchedMethod | undefined;
}

/** The calls of a method in one run; an interceptor may call it again. */
class WatchedMethod {
  private running = 0;
  private waiters: (() => void)[] = [];

  run(next: () => Promise<unknown>, context: RunContext): Promise<unknown> {
    this.running += 1;
    const work = next();
    work.then(
      () => this.ended(),
      (error: unknown) => {
        context.getArgByIndex(0).failedWith(error);
        this.ended();
      },
    );
    return work;
  }

  /** Undefined if it does not run. */
  whenEnded(): Promise<void> | undefined {
    return this.running === 0 ? undefined : new Promise((resolve) => this.waiters.push(resolve));
  }

  private ended(): void {
    this.running -= 1;
    if (this.running > 0) return;
    for (const wake of this.waiters.splice(0)) wake();
  }
}

const failedValidations = sharedBetweenCopies('failedValidations', () => new WeakSet<object>());
const refusals = sharedBetweenCopies('refusals', () => new WeakSet<object>());
/** Whether a pipe makes its errors by a factory. */
const factories = sharedBetweenCopies('pipeFactories', () => new WeakMap<object, boolean>());
/** The copies of 0.1 keep a run's method elsewhere, so each of the two kinds watches for itself. */
const alreadyWatched = sharedBetweenCopies('watchedConsumers/2', () => new WeakSet<object>());

function markWatched(consumer: object): boolean {
  if (alreadyWatched.has(consumer)) return false;
  alreadyWatched.add(consumer);
  return true;
}

function methodOf(context: RunContext): WatchedMethod {
  return (context[methodKey] ??= new WatchedMethod());
}

/** Notes what the factory of a pipe makes. Returns false if the pipe has none. */
export function watchFactory(pipe: object): boolean {
  const known = factories.get(pipe);
  if (known !== undefined) return known;
  const { exceptionFactory, toValidate } = pipe as Record<string, unknown>;
  const hasFactory = typeof exceptionFactory === 'function';
  factories.set(pipe, hasFactory);
  if (!hasFactory) return false;
  const noted = typeof toValidate === 'function' ? failedValidations : refusals;
  Reflect.set(pipe, 'exceptionFactory', (...values: unknown[]) => {
    const error: unknown = Reflect.apply(exceptionFactory, pipe, values);
    // Only a ValidationPipe awaits what its factory makes.
    if (error instanceof Promise) error.then((made) => note(noted, made)).catch(() => undefined);
    note(noted, error);
    return error;
  });
  return true;
}

function note(errors: WeakSet<object>, error: unknown): void {
  if (typeof error === 'object' && error !== null) errors.add(error);
}

function isNoted(errors: WeakSet<object>, error: unknown): boolean {
  return typeof error === 'object' && error !== null && errors.has(error);
}

function isFilled(list: unknown): boolean {
  return Array.isArray(list) && list.length > 0;
}

function isRunContext(context: unknown): context is RunContext {
  return hasBrand(context, 'StanContext');
}
