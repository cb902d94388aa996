import { AsyncResource } from 'node:async_hooks';
import { isObservable } from 'rxjs';

import { untilComplete } from '../../handlers/until-complete.js';
import { interceptedCall, manualDestroy } from './intercepted-call.js';
import type { Interceptor, InterceptorsConsumer } from './intercepted-call.js';
import { payloadType, quickValidationOf } from './quick-validation.js';
import type { QuickValidation } from './quick-validation.js';
import { untilMethodEnds } from '../../patches/method-tracking.js';
import type { RunContext } from '../../patches/method-tracking.js';

/**
 * A run that does the same as the call that Nest has assembled, in the same order, with a fraction of its promises and
 * streams. Undefined if something is not as expected.
 * @param nestsCall - is called if a value for the method is a promise, which Nest awaits first
 */
export function shorterCall(
  creator: ContextCreator,
  parts: NotedParts,
  nestsCall: HandlerCall,
): DirectCall | undefined {
  const { rpcProxy, interceptorsConsumer, applicationConfig } = creator;
  const hooks = applicationConfig?.getGlobalPreRequestHooks?.() ?? [];
  if (rpcProxy?.create === undefined || hooks.length > 0 || !isWhole(parts)) return undefined;
  const { interceptors, passGuards, handling } = parts;
  // Nest's proxy applies the exception filters.
  const outcomes = new Outcomes((call) => rpcProxy.create?.(call, ...handling) as HandlerCall);
  const checks = parts.params.map((param) => checkOf(param, parts.pipes));
  if (passGuards === null && interceptors.length === 0 && checks.every((check) => check === 'none'))
    return callAtOnce(parts, outcomes, nestsCall);
  const method = callAfterPipes(parts, checks);
  const inner = interceptors.length === 0 ? method : interceptedCall(interceptorsConsumer, parts, method);
  if (inner === undefined) return undefined;
  const call = passGuards === null ? inner : callAfterGuards(passGuards, inner);
  if (interceptors.length === 0) return (data, context) => outcomes.of(call(data, context), data, context);
  return (data, context, limitMs) => untilMethodEnds(context, limitMs, outcomes.of(call(data, context), data, context));
}

/** Runs a handler to its end, as Nest's call and what waits for its outcome do. Returns undefined if it has ended; never throws. */
export type DirectCall = (data: unknown, context: RunContext, limitMs: number) => Promise<void> | undefined;

export type HandlerCall = (data: unknown, context: unknown) => unknown;

/** The part of Nest's class that is used here (@nestjs/microservices 11.0 to 12.6, context/rpc-context-creator). */
export interface ContextCreator {
  create: (...values: unknown[]) => HandlerCall;
  readonly getMetadata?: (...values: unknown[]) => { readonly argsLength?: number };
  readonly createPipesFn?: (pipes: unknown, params: unknown) => unknown;
  readonly createGuardsFn?: (guards: unknown, instance: unknown, callback: unknown, ...rest: unknown[]) => unknown;
  readonly interceptorsContextCreator?: Creator;
  readonly interceptorsConsumer?: InterceptorsConsumer;
  readonly rpcProxy?: Creator;
  readonly applicationConfig?: { readonly getGlobalPreRequestHooks?: () => readonly unknown[] };
}

export interface Creator {
  readonly create?: (...values: unknown[]) => unknown;
}

/** The parts of the call that Nest assembles for a handler. */
export interface CallParts {
  readonly instance: object;
  readonly callback: Method;
  readonly argsLength: number;
  readonly params: readonly Parameter[];
  /** Those of the app, the class and the method; a parameter may have more. */
  readonly pipes: readonly object[];
  /** Nest's function that fills in the values, or null without parameters. */
  readonly applyPipes: ((values: unknown[], data: unknown, context: unknown) => Promise<void>) | null;
  /** Nest's function that rejects unless all guards let the event pass, or null without guards. */
  readonly passGuards: ((args: readonly unknown[]) => Promise<void>) | null;
  readonly interceptors: readonly Interceptor[];
  /** The other arguments of Nest's proxy: the exception filters. */
  readonly handling: readonly unknown[];
}

export type Method = (...values: unknown[]) => unknown;

/** A parameter of a handler, and how Nest fills it. */
export interface Parameter {
  readonly index: number;
  /** A number for Nest's own decorators. Custom decorators have functions of their own, which may do anything. */
  readonly type: unknown;
  readonly extractValue: HandlerCall;
  readonly pipes: readonly object[];
  readonly metatype?: unknown;
  readonly data?: unknown;
  readonly schema?: unknown;
}

/** What was seen of the parts; a version of Nest may have others. */
export type NotedParts = { -readonly [Part in keyof CallParts]?: unknown };

function isWhole(parts: NotedParts): parts is CallParts {
  const { callback, argsLength, params, pipes, applyPipes, passGuards, interceptors, handling } = parts;
  return (
    typeof callback === 'function' &&
    typeof argsLength === 'number' &&
    [params, pipes, interceptors, handling].every(Array.isArray) &&
    [applyPipes, passGuards].every((step) => step === null || typeof step === 'function')
  );
}

/** What has to happen to the value of a parameter. Only Nest knows a pipe that is not its own. */
type Check = 'none' | 'by Nest' | QuickValidation;

function checkOf({ type, metatype, data, schema, pipes: own }: Parameter, pipes: readonly object[]): Check {
  const [pipe, ...others] = pipes.concat(own);
  if (typeof type !== 'number' || others.length > 0) return 'by Nest';
  if (pipe === undefined) return 'none';
  return schema === undefined ? quickValidationOf(pipe, { type, metatype, data }) : 'by Nest';
}

/** Waits for what a handler has returned, and gives what has failed to the exception filters. */
class Outcomes {
  constructor(private readonly withFilters: (call: HandlerCall) => HandlerCall) {}

  of(result: unknown, data: unknown, context: unknown): Promise<void> | undefined {
    if (!(result instanceof Promise))
      return isObservable(result) || isThenable(result)
        ? this.filtered(() => result, data, context)
        : untilComplete(result);
    return result.then(
      (value) => (isObservable(value) ? this.filtered(() => value, data, context) : untilComplete(value)),
      (error: unknown) => this.failed(error, data, context),
    );
  }

  failed(error: unknown, data: unknown, context: unknown): Promise<void> {
    return this.filtered(
      () => {
        throw error;
      },
      data,
      context,
    );
  }

  private async filtered(outcome: () => unknown, data: unknown, context: unknown): Promise<void> {
    await untilComplete(await this.withFilters(outcome)(data, context));
  }
}

/** Calls a method that nothing is around, without a promise of its own. */
function callAtOnce(parts: CallParts, outcomes: Outcomes, nestsCall: HandlerCall): DirectCall {
  const invoke = invocationOf(parts);
  return (data, context) => {
    try {
      const result = invoke(data, context);
      if (typeof result !== 'object' && typeof result !== 'function' && typeof result !== 'symbol') return undefined;
      return outcomes.of(result === awaitsValue ? nestsCall(data, context) : result, data, context);
    } catch (error) {
      return outcomes.failed(error, data, context);
    }
  };
}

/** What an invocation returns if a value for the method is a promise: then it was not called, since Nest awaits it first. */
const awaitsValue = Symbol('awaitsValue');

/**
 * Calls the method with its values. Each call has an async context of its own: as with Nest's promises, filters do not see
 * what the method enters by `AsyncLocalStorage.enterWith()`.
 */
function invocationOf({ callback, instance, params, argsLength }: CallParts): HandlerCall {
  const [first] = params;
  if (first !== undefined && params.length === 1 && argsLength === 1) {
    // Most methods take the data alone, and an array for it would cost as much as the call.
    const { type, data: property, extractValue } = first;
    // Nest's function makes an array of its arguments, which takes a twelfth of a short delivery.
    const isWhole = type === payloadType && property === undefined;
    return (data, context) => {
      const value = isWhole ? data : extractValue(data, context);
      if (isThenable(value)) return awaitsValue;
      return new AsyncResource('StanHandler', manualDestroy).runInAsyncScope(callback, instance, value);
    };
  }
  return (data, context) => {
    const values = params.length === 0 ? [data, context] : valuesOf(params, argsLength, data, context);
    if (values.some(isThenable)) return awaitsValue;
    return new AsyncResource('StanHandler', manualDestroy).runInAsyncScope(callback, instance, ...values);
  };
}

function valuesOf(params: readonly Parameter[], argsLength: number, data: unknown, context: unknown): unknown[] {
  const values = new Array<unknown>(argsLength).fill(undefined);
  for (const { index, extractValue } of params) values[index] = extractValue(data, context);
  return values;
}

type AsyncCall = (data: unknown, context: unknown) => Promise<unknown>;

function callAfterGuards(passGuards: (args: readonly unknown[]) => Promise<void>, call: HandlerCall): AsyncCall {
  return async (...args) => {
    await passGuards(args);
    return await call(...args);
  };
}

/** Calls the method when its values have passed the pipes. */
function callAfterPipes(parts: CallParts, checks: readonly Check[]): AsyncCall {
  const { callback, instance, params, argsLength, applyPipes } = parts;
  if (applyPipes === null) return async (...args) => callback.apply(instance, args);
  const byNest: AsyncCall = async (data, context) => {
    const values = new Array<unknown>(argsLength).fill(undefined);
    await applyPipes(values, data, context);
    return await callback.apply(instance, values);
  };
  const [place = -1, ...others] = checks.flatMap((check, at) => (check === 'none' ? [] : [at]));
  const validation = checks[place];
  if (others.length > 0 || typeof validation === 'string') return byNest;
  const checked = params[place]?.index ?? -1;
  return async (data, context) => {
    const values = valuesOf(params, argsLength, data, context);
    if (values.some(isThenable)) return byNest(data, context);
    if (validation !== undefined) {
      const entity = validation.instanceFor(values[checked]);
      if (entity === undefined) return byNest(data, context);
      const errors = await validation.errorsOf(entity);
      if (errors.length > 0) await validation.refuse(errors);
      values[checked] = entity;
    }
    return await callback.apply(instance, values);
  };
}

function isThenable(value: unknown): boolean {
  const mayBe = (typeof value === 'object' && value !== null) || typeof value === 'function';
  return mayBe && typeof (value as { then?: unknown }).then === 'function';
}
