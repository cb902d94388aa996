import { ValidationPipe } from '@nestjs/common';
import type { ArgumentMetadata } from '@nestjs/common';

import { ignoreRejection } from '../../../core/errors/describe.js';
import { isUndecorated, plainInstanceOf } from './plain-instance.js';
import { watchFactory } from '../../patches/method-tracking.js';

/**
 * The work of Nest's ValidationPipe in fewer steps: it makes two copies of its options for each value, and removes keys that
 * an event does not have, which makes each later step slow.
 * @returns 'none' if the pipe lets the value pass as it is, 'by Nest' if the pipe is another one or does more
 */
export function quickValidationOf(
  pipe: object,
  { type, metatype, data }: ValidatedParameter,
): QuickValidation | 'none' | 'by Nest' {
  if (!isOfNest(pipe) || !pipe.isTransformEnabled || pipe.expectedType !== undefined) return 'by Nest';
  const metadata = { type: type === payloadType ? 'body' : 'custom', metatype, data } as ArgumentMetadata;
  if (metatype === undefined || metatype === null || !pipe.toValidate(metadata)) return 'none';
  if (!isClass(metatype)) return 'by Nest';
  watchFactory(pipe);
  return new QuickValidation(pipe, metatype);
}

/** Validates the values of one parameter. */
export class QuickValidation {
  private tools: Tools | undefined;
  private isCopied = false;

  constructor(
    private readonly pipe: NestsPipe,
    private readonly metatype: Class,
  ) {
    toolsOf(pipe).then((tools) => {
      this.tools = tools;
      this.isCopied = pipe.transformOptions === undefined && isUndecorated(metatype, tools.plainToInstance);
    }, ignoreRejection);
  }

  /** The value as an instance of the class; undefined if the pipe itself has to see it. */
  instanceFor(value: unknown): object | undefined {
    const { tools, pipe, metatype } = this;
    if (tools === undefined || !isPlainObject(value)) return undefined;
    const copy = this.isCopied ? plainInstanceOf(metatype, value) : undefined;
    if (copy !== undefined || !isPlainData(value)) return copy;
    return tools.plainToInstance(metatype, value, pipe.transformOptions);
  }

  errorsOf(instance: object): Errors | Promise<Errors> {
    const binary = this.pipe.findNestedBinaryValues?.(instance) ?? [];
    return binary.length > 0 ? binary : this.pipe.validate(instance, this.tools?.options);
  }

  /** Rejects with what the pipe makes of these errors. */
  refuse(errors: Errors): Promise<unknown> {
    const failing = Object.create(this.pipe, { validate: { value: () => errors } }) as NestsPipe;
    return failing.transform({}, { type: 'body', metatype: WithoutRules });
  }
}

type Errors = readonly unknown[];

class WithoutRules {
  readonly rules = 'none';
}

/** The part of Nest's class that is used here (@nestjs/common 11.0 to 12.7, pipes/validation.pipe). */
interface NestsPipe {
  readonly isTransformEnabled: boolean;
  readonly expectedType: unknown;
  readonly transformOptions: unknown;
  toValidate(metadata: ArgumentMetadata): boolean;
  loadTransformer(): Tools | Promise<Tools>;
  findNestedBinaryValues?(entity: unknown): Errors;
  validate(entity: unknown, options: unknown): Promise<Errors>;
  transform(value: unknown, metadata: ArgumentMetadata): Promise<unknown>;
}

type Class = new () => object;

interface ValidatedParameter {
  readonly type: number;
  readonly metatype: unknown;
  readonly data: unknown;
}

interface Tools {
  readonly plainToInstance: (type: Class, value: unknown, options: unknown) => object;
  /** What the pipe tells class-validator. */
  readonly options: unknown;
}

/** Nest's number of `@Payload()`. */
export const payloadType = 3;

/** Whether a pipe is Nest's own, without a method that a subclass, the app or a tracer has replaced. */
function isOfNest(pipe: object): pipe is NestsPipe {
  const { prototype } = ValidationPipe;
  return (
    Object.getPrototypeOf(pipe) === prototype &&
    Object.keys(pipe).every((key) => !(key in prototype)) &&
    String(Reflect.get(prototype, 'transform')).startsWith('async transform(')
  );
}

/** The methods and settings that the pipe uses for a value without errors. */
const knownSteps =
  'transform expectedType toValidate validateCustomDecorators toEmptyIfNil closeArrayGaps isPrimitive isBinary ' +
  'stripProtoKeys transformOptions findNestedBinaryValues validatorOptions isTransformEnabled';

/** Watches the pipe at work once. Rejects if it does something else than expected, as a later version of Nest may. */
async function toolsOf(pipe: NestsPipe): Promise<Tools> {
  const { plainToInstance } = await pipe.loadTransformer();
  const made = { stack: '' };
  class Probe {
    readonly isSeen: boolean;
    constructor() {
      Error.captureStackTrace(made, plainToInstance);
      this.isSeen = true;
    }
  }
  let options: unknown;
  const validate = (_entity: unknown, given: unknown): unknown[] => {
    options = given;
    return [];
  };
  const known: readonly PropertyKey[] = knownSteps.split(' ');
  const steps: PropertyKey[] = [];
  const watched = new Proxy(pipe, {
    get: (target, key) => {
      if (key === 'validate') return validate;
      steps.push(key);
      return Reflect.get(target, key) as unknown;
    },
  });
  await watched.transform({}, { type: 'body', metatype: Probe });
  // The app may have given the pipe another class-transformer, or a function around it.
  const [, caller = ''] = made.stack.split('\n');
  if (!/\btransform \(/.test(caller) || !steps.every((step) => known.includes(step))) throw new Error('unknown pipe');
  return { plainToInstance, options };
}

/** An instance of a mixin may have the constructor of another class, for which the pipe makes up. */
function isClass(type: unknown): type is Class {
  return typeof type === 'function' && (type.prototype as Partial<object> | undefined)?.constructor === type;
}

function isPlainObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

/** Whether a value is as JSON gives it, without the keys that the pipe removes. */
function isPlainData(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return typeof value !== 'function' && value !== undefined;
  if (Array.isArray(value)) return value.every(isPlainData) && !value.includes(undefined);
  if (!isPlainObject(value)) return false;
  for (const key in value) {
    if (key === 'constructor' || key === 'prototype' || key === '__proto__') return false;
    if (!isPlainData((value as Record<string, unknown>)[key])) return false;
  }
  return true;
}
