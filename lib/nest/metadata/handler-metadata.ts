import { ClientProxy } from '@nestjs/microservices';
import type { MsPattern } from '@nestjs/microservices';
import { types } from 'node:util';

import { describeValue } from '../../core/errors/describe.js';
import { InvalidSubjectError } from '../../core/errors/options.js';
import type { StanSubscriptionOptions } from '../../core/options/subscription.js';

/** Reads the metadata of Nest's decorators on a method; undefined if there are none. */
export function getNestPatterns(method: object): NestPatterns | undefined {
  const read = (name: keyof typeof metadata): unknown => Reflect.getMetadata(metadata[name], method);
  const patterns = read('pattern');
  if (!Array.isArray(patterns)) return undefined;
  const extras = read('extras') as NestPatterns['extras'] | undefined;
  return {
    patterns,
    transport: read('transport'),
    extras: extras ?? {},
    isMessageHandler: read('handlerType') === messageHandler,
  };
}

/** Nest's metadata on a method. Only that of the topmost pattern decorator is kept. */
export interface NestPatterns {
  readonly patterns: readonly unknown[];
  readonly transport: unknown;
  readonly extras: Readonly<Record<PropertyKey, unknown>>;
  readonly isMessageHandler: boolean;
}

/** Nest's metadata keys (@nestjs/microservices 11 and 12, constants). */
const metadata = {
  pattern: 'microservices:pattern',
  transport: 'microservices:transport',
  extras: 'microservices:pattern_extras',
  handlerType: 'microservices:handler_type',
} as const;

/** Nest's PatternHandler.MESSAGE. */
const messageHandler = 1;

/** Removes the options of a lower decorator, so that they do not mix with those of the next one. */
export function clearExtras(method: object): void {
  Reflect.defineMetadata(metadata.extras, {}, method);
}

/** The declarations that `@StanEventPattern` has added to a method's extras. */
export function getDeclarations(extras: Readonly<Record<PropertyKey, unknown>>): MethodDeclarations | undefined {
  return extras[declarationsKey] as MethodDeclarations | undefined;
}

/**
 * Returns the subject for a pattern. An object is normalized as in Nest's transports, for example to
 * `{"event":"placed"}`. A RegExp, a symbol or a class instance without fields is rejected, since Nest would throw or
 * produce a subject that matches no event.
 * @throws InvalidSubjectError (STAN_INVALID_SUBJECT)
 */
export function assertPattern(pattern: unknown, owner?: string): string {
  if (typeof pattern === 'string') return pattern;
  if (typeof pattern === 'number') return String(pattern);
  if (isObjectPattern(pattern)) return normalizePattern(pattern);
  const whose = owner === undefined ? '' : ` of ${owner}`;
  throw new InvalidSubjectError(
    patternText(pattern),
    `a pattern${whose} has to be the subject itself, a string such as "orders:created"`,
  );
}

/** Nest's own conversion of patterns, which its servers and clients share. */
function normalizePattern(pattern: object): string {
  return ClientProxy.prototype['normalizePattern'](pattern as MsPattern);
}

function isObjectPattern(pattern: unknown): pattern is object {
  if (typeof pattern !== 'object' || pattern === null || Array.isArray(pattern) || types.isPromise(pattern))
    return false;
  return Object.keys(pattern).length > 0;
}

/** Formats a pattern for an error message. */
export function patternText(pattern: unknown): string {
  return typeof pattern === 'string' ? `'${pattern}'` : describeValue(pattern);
}

/** One pattern that a decorator has put on a method, with its own options. */
export interface DeclaredPattern {
  readonly pattern: unknown;
  readonly options: StanSubscriptionOptions;
  /** The transport id of its server; `undefined` for every server of the app. */
  readonly transport: unknown;
}

/**
 * The declarations of all decorators of a method. Nest itself keeps only one set of options and one transport for all
 * patterns.
 */
export interface MethodDeclarations {
  /** `Class.method`, of the class that has the decorators. */
  readonly handlerName: string;
  readonly patterns: readonly DeclaredPattern[];
}

/**
 * The key under which `@StanEventPattern` adds its declarations to the extras of Nest's decorator. A symbol key is not
 * validated as an option, and a registered symbol is shared with other copies of this package.
 */
export const declarationsKey: unique symbol = Symbol.for('nestjs-stan.declarations') as never;

/** The key under which `@StanCron` adds its schedule to a handler's options. */
export const cronKey: unique symbol = Symbol.for('nestjs-stan.cron') as never;

/** The key under which the `@MessagePattern` of a contract adds its rules to the extras of Nest's decorator. */
export const requestRulesKey: unique symbol = Symbol.for('nestjs-stan.requestRules') as never;

/** The metadata key with which `@StanTransaction()` marks its method. */
export const takesTransactionKey = Symbol.for('nestjs-stan.takesTransaction');
