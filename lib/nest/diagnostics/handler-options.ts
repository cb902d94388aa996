import type { SubscribableHandler } from '../handlers/handlers.js';

/** Warns about subscription options that are valid but probably a mistake. */
export function checkHandlerOptions({ name, options }: SubscribableHandler, warn: (text: string) => void): void {
  if (options.maxDeliveries !== undefined && options.deadLetter === undefined)
    warn(
      `${name}: maxDeliveries ${options.maxDeliveries} without deadLetter: an event that reaches the limit stays ` +
        'pending on the server and keeps its slot in maxInFlight; set deadLetter: { subject }',
    );
}
