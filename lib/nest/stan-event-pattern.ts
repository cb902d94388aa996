import { EventPattern } from '@nestjs/microservices';

import { InvalidOptionError, MessagePatternUnsupportedError } from '../core/errors/options.js';
import type { StanSubscriptionOptions } from '../core/options/subscription.js';
import { clearExtras, getDeclarations, declarationsKey, getNestPatterns } from './metadata/handler-metadata.js';
import type { DeclaredPattern, MethodDeclarations, NestPatterns } from './metadata/handler-metadata.js';
import { rememberDecorated } from './metadata/replaced-methods.js';

/**
 * Subscribes a controller's method to a subject, or to each of several, only over this transport. Same options as the
 * extras of `@EventPattern(subject, extras)`, but typed, and it compiles on every method, whatever its arguments. A
 * method may have it more than once, also beside `@EventPattern`: each makes a subscription with its own options.
 * @param subject - the subject, or an array of them; on JetStream also a pattern, such as `orders.*.created`
 * @param options - over the server's defaults (`ServerStan`'s option `subscription`)
 * @param transport - which server of an app with several: the id given to it by `setTransportId()`; the same for all
 * decorators of one method
 * @throws InvalidOptionError (STAN_INVALID_OPTION), MessagePatternUnsupportedError (STAN_MESSAGE_PATTERN_UNSUPPORTED)
 * for decorators that Nest cannot keep on one method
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
    rememberDecorated(target, propertyKey, method);
    const below = getNestPatterns(method);
    if (below !== undefined) assertCompatible(below, transport, handlerName);
    const declared = [subject].flat().map((pattern) => ({ pattern, options, transport }));
    const patterns = [...(below === undefined ? [] : getExistingPatterns(below)), ...declared];
    clearExtras(method);
    const declarations: MethodDeclarations = { handlerName, patterns };
    // Nest keeps one transport for all patterns. A pattern of `@EventPattern` is for every server, and must stay so.
    const shared = patterns.every((pattern) => pattern.transport === transport) ? transport : undefined;
    const decorate = EventPattern<unknown>(
      patterns.map(({ pattern }) => pattern),
      shared as symbol,
      { [declarationsKey]: declarations },
    );
    // Nest types its decorator by the method's arguments; ours is for any method.
    decorate(target, propertyKey, descriptor);
  };
}

/**
 * The compiler refuses other members, but JavaScript does not, and a decorator below may have made the method an
 * accessor.
 */
function getMethod(descriptor: PropertyDescriptor | undefined, owner: string): object {
  const method: unknown = descriptor?.value;
  if (typeof method === 'function') return method;
  const expected = 'a method, without a decorator below that binds it; Nest calls handlers on their controller anyway';
  throw new InvalidOptionError('method', expected, method, { owner });
}

function assertCompatible(below: NestPatterns, transport: symbol, owner: string): void {
  if (below.isMessageHandler)
    throw new MessagePatternUnsupportedError('@MessagePattern', `${owner}: ${String(below.patterns[0])}`);
  if (below.transport === undefined || below.transport === transport) return;
  throw new InvalidOptionError(
    'transport',
    'one transport for all decorators of a method, since Nest keeps only one; give the other pattern a method of its own',
    below.transport,
    { owner },
  );
}

/** The patterns that are on the method already. Those of an `@EventPattern` keep their own options. */
function getExistingPatterns({ patterns, transport, extras }: NestPatterns): readonly DeclaredPattern[] {
  const ours = getDeclarations(extras)?.patterns ?? [];
  if (patterns.every((pattern) => ours.some((declared) => declared.pattern === pattern))) return ours;
  // Only string keys: what is under our symbol is no option.
  const options: StanSubscriptionOptions = Object.fromEntries(Object.entries(extras));
  return [...ours, ...patterns.map((pattern) => ({ pattern, options, transport }))];
}

/**
 * The id of this transport: other transports of a hybrid app ignore handlers with it. A registered symbol, so that it
 * is the same if an app loads the package twice.
 * @publicApi
 */
export const STAN_TRANSPORT: unique symbol = Symbol.for('nestjs-stan.transport') as never;
