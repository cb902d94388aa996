import { EventPattern } from '@nestjs/microservices';

import { InvalidOptionError, MessagePatternUnsupportedError } from '../core/errors/options.js';
import { assertObjectIfSet } from '../core/options/read-options.js';
import type { StanSubscriptionOptions } from '../core/options/subscription.js';
import { clearExtras, getDeclarations, declarationsKey, getNestPatterns } from './metadata/handler-metadata.js';
import type { DeclaredPattern, MethodDeclarations, NestPatterns } from './metadata/handler-metadata.js';
import { rememberDecorated } from './metadata/replaced-methods.js';

/**
 * Subscribes a controller's method to one or more subjects, on this transport only. It takes the same options as the
 * extras of `@EventPattern(subject, extras)`, but typed, and it compiles on a method with any parameters. It can be
 * repeated, and combined with `@EventPattern`: each decorator creates a subscription with its own options.
 * @param subject - a subject or an array of subjects; on JetStream also a wildcard pattern, such as `orders.*.created`
 * @param options - override the server's defaults (the option `subscription` of `ServerStan`)
 * @param transport - selects one of several servers in an app, by the id from its `setTransportId()`; must be the same
 * for all decorators of a method
 * @throws InvalidOptionError (STAN_INVALID_OPTION), MessagePatternUnsupportedError (STAN_MESSAGE_PATTERN_UNSUPPORTED)
 * for decorators that Nest cannot combine on one method
 * @example
 * `@StanEventPattern('ticket:created', { concurrency: 5 }) async created(@Payload() t: Ticket) { await save(t); }`
 * @publicApi
 */
export function StanEventPattern(
  subject: string | readonly string[],
  options: StanSubscriptionOptions = {},
  transport: symbol = STAN_TRANSPORT,
): MethodDecorator {
  return (target, propertyKey, descriptor) => {
    const handlerName = `${target.constructor.name}.${String(propertyKey)}`;
    const method = getMethod(descriptor, handlerName);
    assertObjectIfSet(options, handlerName);
    rememberDecorated(target, propertyKey, method);
    const below = getNestPatterns(method);
    if (below !== undefined) assertCompatible(below, transport, handlerName);
    const declared = [subject].flat().map((pattern) => ({ pattern, options, transport }));
    const patterns = [...(below === undefined ? [] : getExistingPatterns(below)), ...declared];
    clearExtras(method);
    const declarations: MethodDeclarations = { handlerName, patterns };
    // Nest stores one transport for all patterns. A plain `@EventPattern` applies to every server, and must keep doing
    // so.
    const shared = patterns.every((pattern) => pattern.transport === transport) ? transport : undefined;
    const decorate = EventPattern<unknown>(
      patterns.map(({ pattern }) => pattern),
      shared as symbol,
      { [declarationsKey]: declarations },
    );
    // Nest's decorator type constrains the method's parameters; ours accepts any method.
    decorate(target, propertyKey, descriptor);
  };
}

/**
 * TypeScript rejects other members, but JavaScript does not, and a lower decorator may have turned the method into an
 * accessor.
 */
export function getMethod(descriptor: PropertyDescriptor | undefined, owner: string): object {
  const method: unknown = descriptor?.value;
  if (typeof method === 'function') return method;
  const expected = 'a method, without a decorator below that binds it; Nest calls handlers on their controller anyway';
  throw new InvalidOptionError('method', expected, method, { owner });
}

function assertCompatible(below: NestPatterns, transport: symbol, owner: string): void {
  if (below.isMessageHandler)
    throw new MessagePatternUnsupportedError('@MessagePattern', `${owner}: ${String(below.patterns[0])}`);
  if (below.transport === undefined || below.transport === transport) return;
  throw new InvalidOptionError('transport', 'one transport for all decorators of a method', below.transport, {
    owner,
    conflict:
      'differs between the decorators of the method, and Nest keeps only one; ' +
      'give the other pattern a method of its own',
  });
}

/** The patterns that are already on the method. Those of an `@EventPattern` keep their own options. */
function getExistingPatterns({ patterns, transport, extras }: NestPatterns): readonly DeclaredPattern[] {
  const ours = getDeclarations(extras)?.patterns ?? [];
  if (patterns.every((pattern) => ours.some((declared) => declared.pattern === pattern))) return ours;
  // String keys only: our symbol key is not an option.
  const options: StanSubscriptionOptions = Object.fromEntries(Object.entries(extras));
  return [...ours, ...patterns.map((pattern) => ({ pattern, options, transport }))];
}

/**
 * The id of this transport; other transports of a hybrid app ignore handlers that have it. It is a registered symbol,
 * so it stays the same if an app loads the package twice.
 * @publicApi
 */
export const STAN_TRANSPORT: unique symbol = Symbol.for('nestjs-stan.transport') as never;
