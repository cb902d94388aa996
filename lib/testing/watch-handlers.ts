import type { MessageHandler } from '@nestjs/microservices';
import { untilComplete } from '../nest/handlers/until-complete.js';
import { isStanContext } from '../nest/stan-context.js';
import type { StanContext } from '../nest/stan-context.js';
import type { ServerStan } from '../nest/server-stan.js';

/** Receives the outcome of each handler run, and the reason when an event does not reach its handler. */
export interface HandlerWatcher {
  handled(data: unknown, context: StanContext): void;
  failed(data: unknown, context: StanContext, error: unknown): void;
  /** The event failed before its handler ran, for example because it lacks the id that `inbox` needs. */
  rejected(subject: string, sequence: number, error: unknown): void;
  /** The event was stale, a duplicate, or parked. */
  skipped(subject: string, sequence: number, reason: string): void;
}

/** Reports every handler run of a server. Call it before the app listens, when Nest registers the handlers. */
export function watchHandlers(server: ServerStan, watcher: HandlerWatcher): void {
  const begun = new Set<string>();
  const toKey = (subject: string, sequence: number): string => `${subject} ${sequence}`;
  const addHandler = server.addHandler.bind(server);
  const onBegin = (context: StanContext): void => void begun.add(toKey(context.getSubject(), context.getSequence()));
  server.addHandler = (pattern, callback, isEventHandler, extras) =>
    addHandler(pattern, watched(callback, watcher, onBegin), isEventHandler, extras);
  server.on('handlerError', ({ subject, sequence, error }) => {
    if (!begun.has(toKey(subject, sequence))) watcher.rejected(subject, sequence, error);
  });
  server.on('deliverySkipped', ({ subject, sequence, reason }) => {
    if (reason === 'stale' || reason === 'duplicate') watcher.skipped(subject, sequence, reason);
  });
  server.on('parked', ({ subject, sequence }) => watcher.skipped(subject, sequence, 'parked, since it came early'));
}

function watched(
  callback: MessageHandler,
  watcher: HandlerWatcher,
  onBegin: (context: StanContext) => void,
): MessageHandler {
  const run = async (data: unknown, context: unknown): Promise<unknown> => {
    if (!isStanContext(context)) return callback(data, context);
    onBegin(context);
    try {
      // Streams and generators are consumed here, so the server receives no result.
      await untilComplete(await callback(data, context));
    } catch (error) {
      watcher.failed(data, context, error);
      throw error;
    }
    watcher.handled(data, context);
    return undefined;
  };
  // Nest stores a handler's metadata on the function itself.
  return Object.assign(run, callback) as MessageHandler;
}
