import type { MessageHandler } from '@nestjs/microservices';
import type { HandlerDelivery } from '../core/delivery/run.js';
import { currentRunEmits } from '../core/publishing/run-emits.js';
import { untilHandled } from '../nest/handlers/until-handled.js';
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
  const runs = new HandlerRuns(watcher);
  const addHandler = server.addHandler.bind(server);
  server.addHandler = (pattern, callback, isEventHandler, extras) =>
    addHandler(pattern, runs.watch(callback), isEventHandler, extras);
  server.on('handled', (event) => runs.reportCommitted(toKey(event)));
  server.on('handlerError', ({ subject, sequence, error }) => runs.reportError(subject, sequence, error));
  server.on('deliverySkipped', ({ subject, sequence, reason }) => {
    if (reason === 'stale' || reason === 'duplicate') watcher.skipped(subject, sequence, reason);
  });
  server.on('parked', ({ subject, sequence }) => watcher.skipped(subject, sequence, 'parked, since it came early'));
}

/**
 * A run is reported at once, unless the server decides its outcome: in a transaction of the event store, after an abort, or
 * if it has ignored an `emit()`.
 */
class HandlerRuns {
  private readonly begun = new Set<string>();
  /** Events whose latest run has thrown, which was reported already. */
  private readonly thrown = new Set<string>();
  private readonly undecided = new Map<HandlerDelivery, { key: string; data: unknown; context: StanContext }>();

  constructor(private readonly watcher: HandlerWatcher) {}

  watch(callback: MessageHandler): MessageHandler {
    const run = async (data: unknown, context: unknown): Promise<unknown> => {
      if (!isStanContext(context)) return callback(data, context);
      const key = toKey({ subject: context.getSubject(), sequence: context.getSequence() });
      const [delivery, transaction] = context.getArgs() as unknown as [HandlerDelivery, unknown];
      this.begun.add(key);
      this.thrown.delete(key);
      // A transaction is repeated after a conflict.
      this.undecided.delete(delivery);
      try {
        // The server then has nothing left to wait for.
        await untilHandled(context, await callback(data, context));
      } catch (error) {
        if (delivery.abortedBy === undefined) {
          this.thrown.add(key);
          this.watcher.failed(data, context, error);
        } else this.undecided.set(delivery, { key, data, context });
        throw error;
      }
      const waitsForEmits = currentRunEmits.getStore()?.isEmpty === false;
      if (transaction === undefined && delivery.abortedBy === undefined && !waitsForEmits)
        this.watcher.handled(data, context);
      else this.undecided.set(delivery, { key, data, context });
      return undefined;
    };
    // Nest stores a handler's metadata on the function itself.
    return Object.assign(run, callback) as MessageHandler;
  }

  /** The event may have several handlers. Those whose transaction has committed have acked it. */
  reportCommitted(key: string): void {
    for (const [delivery, run] of this.undecided) {
      if (run.key !== key || !delivery.isSettled()) continue;
      this.undecided.delete(delivery);
      this.watcher.handled(run.data, run.context);
    }
  }

  /** Reports a failure before the handler ran, or of its commit or its emits. */
  reportError(subject: string, sequence: number, error: unknown): void {
    const key = toKey({ subject, sequence });
    if (!this.begun.has(key)) this.watcher.rejected(subject, sequence, error);
    if (this.thrown.delete(key)) return;
    const [delivery, run] = [...this.undecided].find(([, candidate]) => candidate.key === key) ?? [];
    if (delivery === undefined || run === undefined) return;
    this.undecided.delete(delivery);
    this.watcher.failed(run.data, run.context, error);
  }
}

function toKey({ subject, sequence }: { readonly subject: string; readonly sequence: number }): string {
  return `${subject} ${sequence}`;
}
