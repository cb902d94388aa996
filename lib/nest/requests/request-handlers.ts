import type { MessageHandler } from '@nestjs/microservices';

import { InvalidOptionError } from '../../core/errors/options.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { overlaps } from '../../core/options/subject-patterns.js';
import type { RegisteredHandler } from '../handlers/handler-registry.js';
import { patternText } from '../metadata/handler-metadata.js';
import { isProtocolWord, toRequestSubject } from './request-subject.js';

/**
 * Takes the request handlers out of a server's handlers, and validates them. Without `answerRequests`, or on a method
 * that also has `@StanEventPattern`, a `@MessagePattern` stays with the event handlers, whose check rejects it.
 * @throws InvalidSubjectError, InvalidOptionError
 */
export function splitHandlers(
  registered: readonly RegisteredHandler[],
  options: ResolvedServerOptions,
): { readonly eventHandlers: readonly RegisteredHandler[]; readonly requestHandlers: readonly RequestHandler[] } {
  const isForRequests = ({ isEventHandler, declaredName }: RegisteredHandler): boolean =>
    options.answerRequests && !isEventHandler && declaredName === undefined;
  const requestHandlers = registered.filter(isForRequests).map((handler) => toRequestHandler(handler, options));
  for (const [index, { name, subject }] of requestHandlers.entries()) {
    const other = requestHandlers.slice(0, index).find((earlier) => overlaps(earlier.subject, subject));
    if (other === undefined) continue;
    const expected = `one that does not overlap "${other.subject}" of ${other.name}, since either could reply`;
    throw new InvalidOptionError('pattern', expected, subject, { owner: name });
  }
  return { eventHandlers: registered.filter((handler) => !isForRequests(handler)), requestHandlers };
}

export interface RequestHandler {
  readonly name: string;
  readonly subject: string;
  readonly queue: string;
  readonly callback: MessageHandler;
}

function toRequestHandler(
  handler: RegisteredHandler,
  { service, subscription }: ResolvedServerOptions,
): RequestHandler {
  const { pattern, callback, name = `@MessagePattern(${patternText(pattern)})` } = handler;
  const { queueGroup } = subscription;
  const queue = handler.options['queue'] ?? service ?? (typeof queueGroup === 'string' ? queueGroup : 'nestjs-stan');
  if (!isProtocolWord(queue))
    throw new InvalidOptionError('queue', 'a name of printable ASCII without spaces', queue, { owner: name });
  return { name, subject: toRequestSubject(pattern, name), queue, callback };
}
