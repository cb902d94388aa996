import type { MessageHandler } from '@nestjs/microservices';
import { untilComplete } from '../nest/handlers/until-complete.js';
import { isStanContext } from '../nest/stan-context.js';
import type { StanContext } from '../nest/stan-context.js';
import type { ServerStan } from '../nest/server-stan.js';

/** Told how one run of a handler ended, and why an event came to none. */
export interface HandlerWatcher {
  handled(data: unknown, context: StanContext): void;
  failed(data: unknown, context: StanContext, error: unknown): void;
  /** It failed before its handler, as an event without the id that its inbox needs. */
  rejected(subject: string, sequence: number, error: unknown): void;
  /** It was put aside. */
  skipped(subject: string, sequence: number, reason: string): void;
}

/**
 * Has a server tell about every run of its handlers. To be called before Nest gives it the handlers, that is before the
 * app listens.
 */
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
      // The work of a stream or a generator is done here, so none is returned to the server.
      await untilComplete(await callback(data, context));
    } catch (error) {
      watcher.failed(data, context, error);
      throw error;
    }
    watcher.handled(data, context);
    return undefined;
  };
  // Nest keeps what it knows of a handler on the function itself.
  return Object.assign(run, callback) as MessageHandler;
}
